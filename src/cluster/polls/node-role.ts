/**
 * Judges the role of one server from outside. "master" follows isPrimary of core/node-view.ts. The worker's
 * lease cannot be seen by SQL, so its vote locks stand for it. Pure.
 */

import { neededOf } from '../../core/lease/lease.js';
import { holdNames } from '../../core/model/types.js';
import { areCommitsInTwoZones } from '../../core/model/zones.js';
import { isSameNode, settingsOfNode, syncOf } from './cluster-poll.js';
import type { Answered, WorkerSession } from './server-poll.js';

export interface NodeRole {
  /** unknown: the server is not in recovery, but it is not proven to be the master. */
  readonly role: 'master' | 'standby' | 'fenced' | 'unknown';
  readonly node: string | null;
  /** Why the role is unknown. */
  readonly reason: string | null;
  /** The server is the master in all but this: its commits are held. */
  readonly isHeld?: true;
}

export interface Vote {
  /** The server's start time. It tells whether two addresses lead to the same server. */
  readonly started: string;
  /** The worker that holds the vote. Null unless exactly one worker holds that lock. */
  readonly holder: WorkerSession | null;
}

export interface Votes {
  readonly asked: Vote;
  /** By voter name, read through the registered conninfos. A voter that has not answered is missing. */
  readonly voters: ReadonlyMap<string, Vote>;
  /** The master's registered address has failed, as it may from behind NAT. */
  readonly isMasterSilent: boolean;
}

export function standbyRole({ observation }: Answered): NodeRole {
  return { role: observation.fenced ? 'fenced' : 'standby', node: observation.nodeName, reason: null };
}

/** The role of a server that is not in recovery. */
export function writableRole(asked: Answered, votes: Votes): NodeRole {
  const reason = doubtAbout(asked, votes);
  const { nodeName, registry } = asked.observation;
  if (reason !== null) return { role: 'unknown', node: nodeName, reason };
  if (isHeld(asked)) return { role: 'unknown', node: nodeName, reason: 'its commits are held', isHeld: true };
  return { role: 'master', node: registry?.master ?? null, reason };
}

function doubtAbout(asked: Answered, votes: Votes): string | null {
  const { registry, nodeName } = asked.observation;
  if (registry === null || registry.master === null) return 'no node is registered';
  const { master } = registry;
  // A standby that was promoted by hand, or a copy of the master, has the same registry as the master.
  const registered = votes.voters.get(master);
  const isMaster =
    registered === undefined
      ? votes.isMasterSilent && nodeName === master && holds(votes.asked.holder, master)
      : registered.started === votes.asked.started;
  if (!isMaster) return `it is not the server that is registered as the master, ${master}`;
  const { settings } = settingsOfNode(asked, master);
  if (settings === null) return 'its settings are invalid; pgkeeper check lists them';
  const isCurrent = (worker: WorkerSession | null): boolean =>
    worker !== null && holds(worker, master) && worker.silentMs < settings.leaseTtlMs;
  if (!asked.workers.some((worker) => isCurrent(worker) && worker.state.role === 'master'))
    return 'no worker runs it as master';
  const held = registry.voters.filter(({ name }) =>
    isCurrent((name === master ? votes.asked : votes.voters.get(name))?.holder ?? null),
  ).length;
  const needed = neededOf(registry, settings.quorum);
  if (held < needed)
    return `its worker is seen to hold ${held} of ${registry.voters.length} votes, and needs ${needed}`;
  return null;
}

/** A master that waits for a standby in strict mode stays the master for clients, as at /primary. */
function isHeld(asked: Answered): boolean {
  const { registry, names } = asked.observation;
  if (registry === null || names !== holdNames) return false;
  const { settings } = settingsOfNode(asked, registry.master ?? '');
  const isZoneStrict = (asked.zoneMode ?? settings?.zoneMode) === 'strict' && registry.syncWished > 0;
  if (isZoneStrict && areCommitsInTwoZones(registry) === false) return false;
  const { syncMode } = asked.durability ?? settings ?? {};
  return syncMode !== 'strict' || syncOf(registry) !== 'degraded';
}

function holds(worker: WorkerSession | null, name: string): boolean {
  return worker !== null && isSameNode(worker, name);
}
