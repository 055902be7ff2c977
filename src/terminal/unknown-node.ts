/** The usage error for an unknown node name. It lists the registered nodes. */

import { replicaNamed } from '../core/model/replicas.js';
import type { Registry } from '../core/model/types.js';
import { shellWord } from './command-advice.js';
import { type CommandFailure, wrongUsage } from './exit-codes.js';

/** `registry` is null if no node is registered. */
export function unknownNode(registry: Registry | null, name: string): CommandFailure {
  if (replicaNamed(registry, name) !== undefined)
    return wrongUsage(`${name} is a replica, and a replica is never promoted`, [
      `To make it a node first: pgkeeper make-node ${shellWord(name)}`,
    ]);
  const names = (registry?.nodes ?? []).filter(({ kind }) => kind === 'node').map((node) => node.name);
  return names.length === 0
    ? wrongUsage(`no node is registered as ${name}; the registry is empty`, [
        'On the master: pgkeeper add-node NAME CONNINFO',
      ])
    : wrongUsage(`no node is registered as ${name}; there are ${names.join(', ')}`);
}
