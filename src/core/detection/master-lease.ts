/** Reports a master that goes on without its lease (I37), because its own worker may be dead. No decision depends on it. */
import { livingMaster } from '../links/links.js';
import { note, type Turn } from '../links/turn.js';
import type { PermitState } from '../model/permit.js';
import { pauseOf } from '../model/plan.js';
import type { Keeper, Link, Standby } from '../model/state.js';
import type { Observation } from '../model/types.js';

/** Every restart of the master's worker uses the permit for a moment. */
const briefLapseMs = 2000;

export function permitInUse(observation: Observation | null | undefined): PermitState | null {
  const permit = observation?.gate?.permit;
  return permit?.state === 'in-use' ? permit : null;
}

/** The permit of that server, if it has been in use for more than a moment. */
export function lastingLapse(observation: Observation | null | undefined): PermitState | null {
  const permit = permitInUse(observation);
  return permit !== null && permit.withoutLeaseMs >= briefLapseMs ? permit : null;
}

/** The same for the master, as this worker last polled it. */
export function lapseOfMaster(k: Keeper): PermitState | null {
  const link = k.role.kind === 'master' ? k.own : livingMaster(k);
  return link?.session === 'open' ? lastingLapse(link.observation) : null;
}

export type Outlook = Pick<PermitState, 'graceLeftMs' | 'isStarved'>;

/** What happens next to such a master. functions/diagnosis.sql has these words too. */
export function outlookText({ graceLeftMs, isStarved }: Outlook, hasSuccessor = true): string {
  if (isStarved === true) return 'it stays while overloaded, because a successor would get the same load';
  if (graceLeftMs === null) return 'it stays master while they do, because no other node could take over';
  const when = `in ${Math.ceil(graceLeftMs / 1000)} s unless it gets the lease back`;
  return hasSuccessor ? `it is replaced ${when}` : `it is killed ${when}, and a failover may then be blocked`;
}

/** Notes the start of a lapse, a change of its outlook, and its end. A failover has its own events. */
export function reportMasterLease(k: Keeper, turn: Turn, role: Standby, link: Link): void {
  const { voter: master, observation } = link;
  if (role.masterLapse?.master !== master) role.masterLapse = undefined;
  const lapse = lastingLapse(observation);
  if (lapse === null) {
    // In a pause, the gate is open without a lease.
    const hasLease =
      observation?.gate?.state === 'open' &&
      permitInUse(observation) === null &&
      pauseOf(k.registry) === null;
    if (role.masterLapse === undefined || !hasLease) return;
    role.masterLapse = undefined;
    return note(k, turn, 'master-lease-back', { master });
  }
  const { withoutLeaseMs, graceLeftMs: leftMs } = lapse;
  const stays = leftMs === null;
  // This worker's first polls may be what starts worker_grace.
  if (role.masterLapse?.stays === stays || (stays && link.observedAt < link.openedAt + briefLapseMs)) return;
  role.masterLapse = { master, stays };
  note(k, turn, 'master-without-lease', {
    master,
    forMs: Math.round(withoutLeaseMs),
    leftMs,
    stays,
    outlook: outlookText(lapse),
  });
}
