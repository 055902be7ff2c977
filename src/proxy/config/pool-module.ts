/** Refuses a pool while a server lacks the module that keeps the pool's clients apart. */

import { gateBuildCommands } from '../../host/node/gate-build.js';
import type { GatePlan } from '../../host/node/gate-setting.js';
import { preloadSetting } from '../../process/gate-library.js';
import { refused } from '../../terminal/exit-codes.js';
import { loadModuleFix, poolModule } from '../../text/pool-module-advice.js';

const why = "Without the module, one client of a pool would get another client's settings.";

/** `lacking` are the nodes that have answered so. A node that does not answer is left to `check`. */
export function refuseNodesWithoutModule(lacking: readonly string[]): void {
  if (lacking.length > 0)
    throw refused(`a pool needs ${poolModule} on every node, and it is not loaded on ${lacking.join(', ')}`, [
      why,
      `First ${loadModuleFix(lacking, 'unknown')}`,
    ]);
}

/** For the node that `init` or `join` makes. */
export function refuseHostWithoutModule(binDirectory: string, forPools: GatePlan['forPools']): void {
  if (forPools === 'loads') return;
  const fix =
    forPools === 'unnamed'
      ? [
          `Add pg_keeper to ${preloadSetting}, which comes from the server's command line or from pgkeeper set.`,
        ]
      : [
          'To build and install it, run as root:',
          ...gateBuildCommands(binDirectory).map((line) => `  ${line}`),
        ];
  const fault = forPools === 'unnamed' ? 'this server would not load it' : 'it is not installed on this host';
  throw refused(`a pool needs ${poolModule}, and ${fault}`, [why, ...fix]);
}
