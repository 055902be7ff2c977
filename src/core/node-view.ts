/**
 * What this node offers to clients, for load balancers, hooks and metrics. It only reads the keeper's state,
 * and no decision depends on it. A view holds no conninfo.
 */

import { isCutOff, isSeenCutOff } from './detection/cut-off.js';
import { lapseOfMaster } from './detection/master-lease.js';
import { mayHaveLeftRecovery } from './election/election-round.js';
import { memoize } from './formats/memoize.js';
import { isSameName, parseStandbyNames } from './formats/standby-names.js';
import { matchesNodeName } from './formats/worker-names.js';
import { heldVoters, leaseUntil, neededVotes } from './lease/lease.js';
import { isLeftAlone } from './lease/pause.js';
import { isSpared } from './lease/permit.js';
import { linkOf, masterLink, ownLink, votersOf } from './links/links.js';
import type { Master } from './model/master-state.js';
import type { PermitState } from './model/permit.js';
import { isInMaintenance, isPaused, priorityOf } from './model/plan.js';
import { isReplica as isRegisteredReplica } from './model/replicas.js';
import type { Keeper } from './model/state.js';
import { failoverTimeMs, holdNames, type Observation } from './model/types.js';
import { areCommitsInTwoZones } from './model/zones.js';
import { stateName } from './step.js';

/** The last poll of the local server. Left out: primary_conninfo and the cluster state, which hold passwords. */
export type ServerView = Omit<Observation, 'primaryConninfo' | 'registry'>;

export interface NodeView {
  readonly name: string;
  /** The state that `status` shows. */
  readonly state: string;
  /** This node holds the lease and acknowledges commits. */
  readonly isPrimary: boolean;
  /** The local server has a valid permit, so it stays master without the lease or this worker. */
  readonly hasPermit?: boolean;
  /** A pause is in force on a majority, so this master keeps running without this worker, and nobody is elected. */
  readonly isLeftAlone?: boolean;
  /** The local server must get no new writers. False with a permit, and until a new worker has polled it. */
  readonly hasSteppedDown?: boolean;
  /** The local server is a standby that is fit for reads. It need not be streaming, but it is not cut off from a master. */
  readonly isReplica: boolean;
  /** The local standby would be fit for reads, but is cut off from a master. Its readers should be disconnected. */
  readonly isCutOff?: boolean;
  /** The server is registered as a replica, and not as a node. */
  readonly isNonVoting?: boolean;
  /** How commits wait for this standby; null = they do not. */
  readonly sync: 'priority' | 'quorum' | null;
  /** How far this standby's replay trails the master's last known position; null = unknown, or no standby. */
  readonly lagBytes: number | null;
  /** Set while max_failover_lag keeps this node from being promoted. */
  readonly blockingLag?: Keeper['blockingLag'];
  /** 0 on a node that is not master. */
  readonly leaseLeftMs: number;
  readonly votes: { readonly held: number; readonly needed: number; readonly voters: number };
  /** 0 until the cluster state is known. */
  readonly epoch: number;
  /** The master in the newest known cluster state. It may be down. */
  readonly master: string | null;
  /** Set while that master goes on without its lease. */
  readonly masterLapse?: PermitState | null;
  /** How many standbys are configured to acknowledge a commit, how many do now, and out of which. */
  readonly syncSet: { readonly wished: number; readonly needed: number; readonly members: readonly string[] };
  /** Whether that set puts every commit into two zones. Null unless a node has a zone. */
  readonly isInTwoZones: boolean | null;
  /** This master's commits wait for a missing standby, because of a strict mode. */
  readonly waitsStrictly: boolean;
  /** This master's server is slow to answer logins, or its worker is starved. */
  readonly isOverloaded?: boolean;
  readonly isPaused: boolean;
  readonly priority: number;
  /** Null while the worker has no session on the local server. */
  readonly server: ServerView | null;
  /** The other voters, and how long ago each last answered; null = never. */
  readonly peers: readonly { readonly name: string; readonly lastContactMs: number | null }[];
  /** The other nodes whose server answers and whose worker runs, as of the last poll. */
  readonly workingPeers: readonly string[];
}

/**
 * A change of the synchronous set holds commits for a moment. A balancer that saw this would drop its
 * clients, so such a hold counts only when it has lasted this long. A change that cannot prove its hold is
 * abandoned earlier.
 */
const briefHoldMs = 5000;
/** A poll just after an election may have overtaken the order that opens the commit gate. */
const gateOpensMs = 500;

/** `now` may be later than the last step: a worker that wakes from a stall has not taken one yet. */
export function nodeView(k: Keeper, now: number): NodeView {
  const { role, registry, settings } = k;
  const own = ownLink(k);
  const local = own.session === 'open' ? own.observation : null;
  const leaseLeftMs = role.kind === 'master' && !role.usesPermit ? Math.max(0, leaseUntil(k) - now) : 0;
  const isReplica = local !== null && servesReads(k, local) && !isCutOff(k, now);
  const isPrimary =
    role.kind === 'master' && leaseLeftMs > 0 && local !== null && acknowledges(k, role, local, now);
  const hasPermit = isSpared(k);
  return {
    name: settings.name,
    state: stateName(k),
    isPrimary,
    hasPermit,
    ...(isLeftAlone(k) && { isLeftAlone: true }),
    hasSteppedDown: !isPrimary && !hasPermit && !isUnpolled(k),
    isReplica,
    isCutOff: local !== null && servesReads(k, local) && isSeenCutOff(k),
    isNonVoting: isRegisteredReplica(k),
    sync: isReplica ? syncMethod(k) : null,
    lagBytes: local?.inRecovery === true ? lagBytes(k, local) : null,
    blockingLag: k.blockingLag,
    leaseLeftMs,
    votes: { held: heldVoters(k).length, needed: neededVotes(k), voters: votersOf(k).length },
    epoch: registry?.epoch ?? 0,
    master: registry?.master ?? null,
    masterLapse: lapseOfMaster(k),
    syncSet: {
      wished: registry?.syncWished ?? 0,
      needed: registry?.syncNeeded ?? 0,
      members: registry?.syncMembers ?? [],
    },
    isInTwoZones: registry === null ? null : areCommitsInTwoZones(registry),
    waitsStrictly: role.kind === 'master' && waitsStrictly(role),
    isOverloaded: role.kind === 'master' && role.isOverloaded,
    isPaused: isPaused(k),
    priority: priorityOf(registry, settings.name, settings.priority),
    server: local === null ? null : withoutSecrets(local),
    peers: votersOf(k)
      .filter(({ name }) => name !== settings.name)
      .map(({ name }) => {
        const aliveAt = linkOf(k, name)?.lastAlive ?? Number.NEGATIVE_INFINITY;
        return { name, lastContactMs: Number.isFinite(aliveAt) ? now - aliveAt : null };
      }),
    workingPeers: votersOf(k)
      .map(({ name }) => name)
      .filter((name) => name !== settings.name && isWorking(k, name)),
  };
}

function isUnpolled({ role, own }: Keeper): boolean {
  if (own.observation !== null) return false;
  return role.kind === 'starting'
    ? role.asStandby !== true
    : role.kind === 'down' && role.server === 'unknown';
}

export function isWorking(k: Keeper, node: string): boolean {
  const link = linkOf(k, node);
  if (link?.session !== 'open' || link.observation === null) return false;
  const timeoutMs = failoverTimeMs(k.settings);
  return link.observation.workers.some(
    ({ name, silentMs }) => matchesNodeName(name, node) && silentMs < timeoutMs,
  );
}

function waitsStrictly({ strictProblem, zoneProblem }: Master): boolean {
  return strictProblem === 'commits-wait' || zoneProblem === 'zone-wait';
}

function acknowledges(k: Keeper, master: Master, local: Observation, now: number): boolean {
  if (local.inRecovery || master.holdProven || master.lapsedAt !== null) return false;
  if (local.gate?.state === 'closed' && ownLink(k).observedAt > master.since + gateOpensMs) return false;
  if (local.names !== holdNames || now - master.changeHeldAt < briefHoldMs) return true;
  // A master that waits for a standby in strict mode keeps its clients, and serves their reads.
  if (waitsStrictly(master)) return true;
  // With sync off, an election lifts the hold by resetting the setting. Only the next poll shows that.
  return k.registry?.syncWished === 0 && ownLink(k).observedAt < master.since;
}

function servesReads(k: Keeper, local: Observation): boolean {
  const { role } = k;
  if (!local.inRecovery || local.fenced || isInMaintenance(k.registry, k.settings.name)) return false;
  if (role.kind === 'replica') return local.isDelayed !== true;
  return role.kind === 'standby' || (role.kind === 'electing' && !mayHaveLeftRecovery(role));
}

/** Each role check asks for a view. */
const parseWish = memoize(parseStandbyNames);

function syncMethod(k: Keeper): NodeView['sync'] {
  const { registry, settings } = k;
  if (registry === null || registry.syncNeeded === 0 || !registry.syncMembers.includes(settings.name))
    return null;
  // A standby that is cut off does not learn that the master has dropped it from the set.
  const master = masterLink(k);
  if (master?.session !== 'open') return null;
  const parsed = parseWish(registry.syncWish);
  if (parsed.kind === 'parsed' && parsed.value.method === 'quorum') return 'quorum';
  // With FIRST k, commits wait only for the k streaming members of the highest priority.
  const awaited = (master.observation?.replication ?? [])
    .filter(({ state, priority }) => state === 'streaming' && priority > 0)
    .sort((a, b) => a.priority - b.priority)
    .slice(0, registry.syncNeeded);
  return awaited.some(({ name }) => isSameName(name, settings.name)) ? 'priority' : null;
}

/**
 * Prefers the master's pg_stat_replication, which gives both positions at one moment. The polls of two
 * servers can be a heartbeat apart.
 */
function lagBytes(k: Keeper, local: Observation): number | null {
  const master = masterLink(k);
  if (master === undefined || master === k.own || master.observation === null) return null;
  const reported =
    master.observation.replication.find(({ name }) => name === k.settings.name)?.replayLsn ?? null;
  const replayed = reported !== null && reported > local.replayed ? reported : local.replayed;
  return Math.max(0, Number(master.observation.received - replayed));
}

function withoutSecrets({ primaryConninfo: _, registry: __, ...rest }: Observation): ServerView {
  return rest;
}
