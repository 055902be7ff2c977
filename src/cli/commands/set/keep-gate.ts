/** Keeps the commit gate in a new shared_preload_libraries, because the list replaces the former one. Pure. */
import type { Changes } from '../../../postgres/registry/cluster-settings.js';
import { loadsGate, preloadSetting, withGate } from '../../../process/gate-library.js';
import { gateSetting } from '../../../settings/sources.js';
import { parseBoolean } from '../../../text/setting-values.js';

export interface Completed {
  readonly changes: Changes;
  readonly warnings: readonly string[];
}

/**
 * `states` has the gate's state on each node that answers, or undefined without the module. Only a list for
 * nodes that all have the module is completed. Otherwise the workers refuse the loss (gateProblems).
 */
export function keepingGate(changes: Changes, states: readonly (string | undefined)[]): Completed {
  const list = changes[preloadSetting];
  const isOn = parseBoolean(changes[gateSetting] ?? '') ?? states.some((state) => state !== 'off');
  if (typeof list !== 'string' || loadsGate(list) || !isOn || states.includes(undefined))
    return { changes, warnings: [] };
  return {
    changes: { ...changes, [preloadSetting]: withGate(list) },
    warnings: [
      `pg_keeper, the commit gate, was added to ${preloadSetting}; to do without it, add ${gateSetting}=off to the command`,
    ],
  };
}
