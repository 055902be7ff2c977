/**
 * After a backend has crashed, the postmaster recovers in place, and its worker keeps the votes. That is the
 * fastest way back for a small database. A recovery that outlasts T is replaced, if that loses no commit (I34).
 */

import { matchesNodeName } from '../formats/worker-names.js';
import { isSettled, objectionTo } from '../history/ranking.js';
import { isLeftAlone } from '../lease/pause.js';
import { ownLink } from '../links/links.js';
import { due, note, type Turn } from '../links/turn.js';
import type { Keeper, Role } from '../model/state.js';
import { failoverTimeMs } from '../model/types.js';
import { hasSuccessor, otherVoters, type PolledVoter } from './successor.js';

/** True if the master's server is to be killed. */
export function givesUpRecovery(k: Keeper, turn: Turn, role: Extract<Role, { kind: 'down' }>): boolean {
  const { failure, startingSince } = ownLink(k);
  if (!role.wasMaster || failure !== 'starting-up' || startingSince === null) return false;
  if (!due(k, turn, startingSince + failoverTimeMs(k.settings))) return false;
  const details = { fault: 'is in crash recovery', forMs: Math.round(k.now - startingSince) };
  const why = whyNotReplaced(k);
  if (why === null) note(k, turn, 'server-unusable', details);
  else if (role.keptBecause !== why) note(k, turn, 'unusable-master-kept', { ...details, why });
  role.keptBecause = why;
  return why === null;
}

/** A kill throws the recovery's progress away, so the successor must be able to take over at once. */
function whyNotReplaced(k: Keeper): string | null {
  const { registry } = k;
  if (isLeftAlone(k)) return 'the cluster is paused';
  if (registry === null || registry.syncNeeded === 0)
    return 'commits did not wait for a standby, so a failover could lose some';
  const ready = otherVoters(k).filter(({ observation }) => isSettled(observation) || observation.waitsForWal);
  const canStand = ({ voter, observation }: PolledVoter): boolean =>
    objectionTo(voter, observation, registry) === null &&
    observation.workers.some(({ name }) => matchesNodeName(name, voter.name));
  return hasSuccessor(k, registry, ready) && ready.some(canStand)
    ? null
    : 'no standby could take over safely';
}
