/**
 * Why a reachable server cannot take part in an election, and how to fix that. A standby follows a new master
 * only when its replay needs more WAL (P8). A server whose vote lock is taken cannot vote. A server on
 * another history cannot replicate until it is rewound. Pure.
 */

import { formatDuration } from '../../../text/duration.js';
import { howTo } from '../../../text/platform-advice.js';
import { answerOf, type ClusterPoll, masterOf, workerStateOf } from '../../polls/cluster-poll.js';
import type { ConflictKind, ForeignSession } from '../../polls/obstacle-facts.js';
import type { Answered } from '../../polls/server-poll.js';
import type { Advice } from '../finding.js';
import { missingCommitsText } from './missing-commits.js';

export interface Obstacle extends Advice {
  readonly node: string;
  readonly cause:
    | 'apply-delay'
    | 'archive'
    | 'recovery-conflict'
    | 'replay-paused'
    | 'vote-lock'
    | 'other-history';
  /** True: the node is of no use to an election until the operator acts. False: it only slows one down. */
  readonly lasting: boolean;
}

/** A wait that ends by itself within this time slows a failover down and does not block it. */
const shortWaitMs = 30_000;

export function obstaclesOf(cluster: ClusterPoll): readonly Obstacle[] {
  const master = masterOf(cluster);
  return cluster.nodes.flatMap(({ voter: { name, kind }, poll }) => {
    if (poll.kind !== 'answered') return [];
    const ofReplay =
      kind === 'node' && poll.observation.inRecovery
        ? [
            applyDelay(name, poll, master !== null),
            archiveWait(name, poll, master !== null),
            recoveryConflict(name, poll),
            pausedReplay(name, poll, master),
          ]
        : [];
    const ofHistory = kind === 'node' ? otherHistory(cluster, name, poll) : null;
    return [voteLock(name, poll, kind === 'witness'), ofHistory, ...ofReplay].filter(
      (obstacle) => obstacle !== null,
    );
  });
}

/** The obstacles that keep standbys from streaming from the present master. */
export function replayObstacles(cluster: ClusterPoll): readonly Obstacle[] {
  const master = answerOf(cluster, cluster.registry.master);
  const isStreaming = (node: string) => master?.observation.replication.some(({ name }) => name === node);
  return obstaclesOf(cluster).filter((one) => isOfReplay(one) && !isStreaming(one.node));
}

export function isOfReplay({ cause }: Obstacle): boolean {
  return cause !== 'vote-lock' && cause !== 'other-history';
}

/** ALTER SYSTEM RESET would leave a delay that postgresql.conf sets. */
export const endApplyDelay = 'ALTER SYSTEM SET recovery_min_apply_delay = 0; SELECT pg_reload_conf();';

function applyDelay(node: string, poll: Answered, isMasterAlive: boolean): Obstacle | null {
  const { applyDelayMs } = poll.obstacleFacts;
  if (applyDelayMs === 0) return null;
  // A live master may commit at any moment, and the standby then has a commit to wait for.
  const hasToWait = isMasterAlive || poll.observation.replayed < poll.observation.received;
  return {
    node,
    cause: 'apply-delay',
    lasting: hasToWait && applyDelayMs > shortWaitMs,
    text: `${node} has recovery_min_apply_delay = ${formatDuration(applyDelayMs)}, so it may take that long before it can be promoted or follow a new master`,
    fix: `on ${node}: ${endApplyDelay}`,
  };
}

/** Beside a master, the standby may only be catching up. The fix needs no master. */
function archiveWait(node: string, { obstacleFacts }: Answered, isMasterAlive: boolean): Obstacle | null {
  const pid = obstacleFacts.archiveWaitPid ?? null;
  if (pid === null) return null;
  return {
    node,
    cause: 'archive',
    lasting: !isMasterAlive,
    text: `replay on ${node} waits for the archive, in restore_command`,
    fix: `if that lasts, on ${node}, as a superuser: ALTER SYSTEM SET restore_command = ''; SELECT pg_reload_conf(); If the running call hangs, end it with pkill -KILL -P ${pid}, and the worker restarts that server`,
  };
}

const conflictTexts: Readonly<Record<ConflictKind, string>> = {
  lock: 'a table lock',
  snapshot: 'an old snapshot',
  'buffer-pin': 'a buffer pin',
  tablespace: 'a tablespace',
};

function recoveryConflict(node: string, { obstacleFacts }: Answered): Obstacle | null {
  const { conflict, conflictSessions, conflictDelayMs } = obstacleFacts;
  const sessions = conflictSessions.filter(({ isEndedByElection }) => !isEndedByElection);
  if (conflict === null || sessions.length === 0) return null;
  const isCertain = conflict === 'lock' || conflictSessions.length === 1;
  const delay = conflictDelayMs < 0 ? '-1' : formatDuration(conflictDelayMs);
  return {
    node,
    cause: 'recovery-conflict',
    lasting: conflictDelayMs < 0 || conflictDelayMs > shortWaitMs,
    text: `replay on ${node} waits for ${conflictTexts[conflict]} (max_standby_streaming_delay = ${delay}), ${isCertain ? '' : 'probably '}held by ${sessionsText(sessions)}, which the workers may not terminate`,
    fix: terminate(node, sessions),
  };
}

/**
 * PostgreSQL pauses replay when the master has a higher limit than the standby. pg_wal_replay_resume() then
 * shuts the standby down, so it is the wrong fix.
 */
function pausedReplay(node: string, standby: Answered, master: Answered | null): Obstacle | null {
  if (!standby.observation.replayPaused) return null;
  const { mayResumeReplay, limits = {} } = standby.obstacleFacts;
  const obstacle = { node, cause: 'replay-paused', lasting: !mayResumeReplay } as const;
  const tooLow = Object.entries(master?.obstacleFacts.limits ?? {}).filter(
    ([name, needed]) => (limits[name] ?? needed) < needed,
  );
  if (tooLow.length > 0) {
    const values = tooLow.map(
      ([name, needed]) => `${name} is ${limits[name]} there and ${needed} on the master`,
    );
    const statements = tooLow.map(([name, needed]) => `ALTER SYSTEM SET ${name} = ${needed};`);
    return {
      ...obstacle,
      text: `replay on ${node} is paused because ${values.join(', and ')}`,
      fix: `raise the ${tooLow.length === 1 ? 'setting' : 'settings'} and restart the standby. Before the restart, on ${node}: ${statements.join(' ')}`,
    };
  }
  return {
    ...obstacle,
    text: `replay on ${node} is paused, and ${mayResumeReplay ? 'an election has to resume it first' : "the workers' role may not resume it"} (if its log says "insufficient parameter settings", resuming shuts it down: raise that setting and restart the standby instead)`,
    fix: `on ${node}: SELECT pg_wal_replay_resume();`,
  };
}

function voteLock(
  node: string,
  { obstacleFacts: { voteLockSessions: sessions } }: Answered,
  isWitness: boolean,
): Obstacle | null {
  if (sessions.length === 0) return null;
  // On a witness, the workers' role usually may terminate no session.
  const lasting = isWitness || sessions.some(({ mayBeWorker }) => mayBeWorker !== false);
  return {
    node,
    cause: 'vote-lock',
    lasting,
    text: `${node} ${lasting ? 'cannot vote' : 'votes for a new master only after a worker has terminated sessions'}, because its vote lock (the advisory lock on the system identifier) is held or awaited by ${sessionsText(sessions)}`,
    fix: terminate(node, sessions),
  };
}

/** Only the node's own worker can stop and rewind such a server. */
function otherHistory(cluster: ClusterPoll, node: string, { observation }: Answered): Obstacle | null {
  const isOffHistory = !observation.inRecovery || missingCommitsText(cluster, node) !== null;
  if (node === cluster.registry.master || !isOffHistory || workerStateOf(cluster, node) !== null) return null;
  return {
    node,
    cause: 'other-history',
    lasting: true,
    text: `${node} ${observation.inRecovery ? "has left the master's history" : 'is writable and is not the master'}, and no worker runs there to make it follow a master`,
    fix: `start the worker of ${node} (${howTo('start-worker')}): it rewinds that server`,
  };
}

/** Names are quoted and escaped, because users choose them. */
function sessionsText(sessions: readonly ForeignSession[]): string {
  const quoted = JSON.stringify;
  return sessions
    .map(
      ({ pid, role, application, database }) =>
        `session ${pid} (role ${quoted(role)}, application ${quoted(application)}, database ${quoted(database)})`,
    )
    .join(' and ');
}

function terminate(node: string, sessions: readonly ForeignSession[]): string {
  const who = sessions.some(({ isSuperuser }) => isSuperuser) ? ', as a superuser' : '';
  return `on ${node}${who}: SELECT ${sessions.map(({ pid }) => `pg_terminate_backend(${pid})`).join(', ')};`;
}
