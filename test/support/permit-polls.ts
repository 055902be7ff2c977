/** Fake polls of a server whose commit gate knows permits. */
import type { PermitState } from '../../src/core/model/permit.js';
import type { NodeChanges } from './cluster-polls.js';

export const inUse = { state: 'in-use', withoutLeaseMs: 5000, graceLeftMs: 51_200 } as const;

export function withPermit(changes: Partial<PermitState> = {}, grace = '60s'): NodeChanges {
  const permit: PermitState = {
    state: 'ready',
    watcher: 7,
    withoutLeaseMs: 0,
    graceMs: 60_000,
    graceLeftMs: null,
    ...changes,
  };
  return {
    observation: { gate: { state: 'open', run: '1', permit } },
    poll: { keeperSettings: { worker_grace: grace } },
  };
}
