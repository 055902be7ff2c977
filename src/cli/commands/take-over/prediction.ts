/** Decides from an inspection whether the connected replica may take over, and describes what would happen. */

import { failureText } from '../../../cluster/connection/failure-text.js';
import { answered, type NodePoll, settingsOfNode } from '../../../cluster/polls/cluster-poll.js';
import { streamsFrom } from '../../../core/detection/suspicion.js';
import { formatLsn } from '../../../core/formats/lsn.js';
import { compareWal, logEndOf } from '../../../core/history/ranking.js';
import { replicaNamed } from '../../../core/model/replicas.js';
import { isDrill, isSignOfLife, type Observation } from '../../../core/model/types.js';
import { linkFailureOf } from '../../../postgres/voting/link-failure.js';
import { shellWord } from '../../../terminal/command-advice.js';
import { type CommandFailure, refused } from '../../../terminal/exit-codes.js';
import { mayStillRun } from '../../../text/forced-advice.js';
import { strictAfterNewStart } from '../../../text/zone-advice.js';
import type { Inspection } from './inspect.js';

/** What the operator must know before confirming. `--json` prints it. */
export interface Prediction {
  readonly replica: string;
  readonly last_master: string | null;
  readonly received: string;
  /** When the last replayed transaction was committed. Null if none was replayed since the server started. */
  readonly last_commit: string | null;
  /** True if the server is writable already, as after an interrupted run. */
  readonly promoted: boolean;
  /** The nodes and witnesses, which leave the registry. */
  readonly removed: readonly string[];
  /** The replicas that have more WAL, the one with the most first. */
  readonly ahead: readonly string[];
  /** The replicas that do not answer. */
  readonly unreachable: readonly string[];
  readonly zone_mode: 'auto' | 'strict';
  readonly drill: boolean;
  /** In a drill: the replicas that join it, because they stream from this one. */
  readonly followers?: readonly string[];
}

/** The default of wal_receiver_timeout. A WAL receiver asks a silent source for a reply after half of it. */
const silentSourceMs = 60_000;

const refusal = (message: string, ...hints: readonly string[]): CommandFailure => refused(message, hints);

const namesOf = (servers: readonly NodePoll[]): readonly string[] => [
  ...new Set(servers.map(({ voter }) => voter.name)),
];

/** A restored backup has the name of its origin. Only the start time distinguishes the two servers. */
function isConnected({ own }: Inspection, server: NodePoll): boolean {
  return answered(server)?.observation.startedAt === own.observation.startedAt;
}

/** The name of the connected server, if it is the master. Nothing is left to do then. */
export function masterAlready(inspection: Inspection): string | null {
  const name = inspection.voters.find((server) => isConnected(inspection, server))?.voter.name;
  return name === inspection.registry.master && !inspection.own.observation.inRecovery ? name : null;
}

/** Throws if the connected server must not take over. */
export function predictTakeOver(inspection: Inspection, drill = false): Prediction {
  const { own, registry, voters, replicas } = inspection;
  const ours = own.observation;
  const replica = ownName(inspection);
  const others = replicas.filter((server) => !isConnected(inspection, server));
  if (!drill) {
    for (const server of [...voters, ...others]) refuseWritable(server, ours);
    for (const server of voters) refuseLiving(server, ours);
    for (const server of replicas) refuseStreaming(server, inspection);
  }
  refuseUnfit(replica, ours);
  const lastCommitMs = own.replayedAgeMs === null ? null : Date.now() + own.clockOffsetMs - own.replayedAgeMs;
  return {
    replica,
    last_master: registry.master,
    received: formatLsn(ours.received),
    last_commit: lastCommitMs === null ? null : new Date(lastCommitMs).toISOString(),
    promoted: !ours.inRecovery,
    removed: namesOf(voters),
    ahead: ours.inRecovery && !drill ? aheadOf(ours, others) : [],
    unreachable: namesOf(others.filter((server) => memberAt(server, ours) === null)),
    zone_mode: own.zoneMode ?? settingsOfNode(own, replica).settings?.zoneMode ?? 'auto',
    drill,
    ...(drill ? { followers: followersOf(inspection, replica) } : {}),
  };
}

/** A replica that is silent now is left out: its worker returns to the first site. */
function followersOf(inspection: Inspection, upstream: string): readonly string[] {
  const direct = inspection.replicas.filter(
    (server) =>
      replicaNamed(inspection.registry, server.voter.name)?.upstream === upstream &&
      memberAt(server, inspection.own.observation)?.inRecovery === true,
  );
  return namesOf(direct).flatMap((name) => [name, ...followersOf(inspection, name)]);
}

function ownName(inspection: Inspection): string {
  const [node, replica] = [inspection.voters, inspection.replicas].map(
    (servers) => servers.find((server) => isConnected(inspection, server))?.voter.name,
  );
  if (node !== undefined)
    throw refusal(
      `${node} is a node, not a replica`,
      `If there is no master: pgkeeper failover ${shellWord(node)}`,
    );
  if (replica !== undefined) return replica;
  throw refusal(
    'the connected server is not a registered replica, or its registered conninfo does not lead to it from this host',
    'Run the command on the host of the replica that is to take over, and connect to that replica.',
  );
}

/** The observation of that server, unless it is silent or belongs to another cluster or to a drill. */
function memberAt(server: NodePoll, ours: Observation): Observation | null {
  const theirs = answered(server)?.observation;
  if (theirs?.systemIdentifier !== ours.systemIdentifier) return null;
  return isDrill(theirs.registry) && !isDrill(ours.registry) ? null : theirs;
}

function refuseWritable(server: NodePoll, ours: Observation): void {
  const theirs = memberAt(server, ours);
  if (theirs === null || theirs.inRecovery) return;
  const { name } = server.voter;
  if (theirs.registry?.master === name)
    throw refusal(
      `${name} answers as master, and a take-over would make a second one`,
      'To move the master on purpose: pgkeeper make-node NAME, then pgkeeper switchover NAME',
    );
  throw refusal(
    `${name} has been promoted and accepts writes`,
    'Continue there with pgkeeper take-over or pgkeeper status, or stop that server first.',
  );
}

/** A node that runs may be elected at any moment, and one that rejects the login may be the master. */
function refuseLiving(server: NodePoll, ours: Observation): void {
  const { voter, poll } = server;
  if (voter.kind === 'witness') {
    const holder = answered(server)?.voteHolder ?? null;
    if (holder === null) return;
    throw refusal(
      `${holder} holds the vote of the witness ${voter.name}, so it is still running`,
      'The nodes may only be cut off from this site. Stop them first, or wait until the network is back.',
    );
  }
  const stop = `To give up ${voter.name}, stop its worker and its server first.`;
  if (poll.kind === 'silent' && isSignOfLife(linkFailureOf(poll.failure.kind)))
    throw refusal(`node ${voter.name} is running and may be the master: ${failureText(poll.failure)}`, stop);
  if (poll.kind === 'silent' && poll.failure.kind === 'local')
    throw refusal(
      `node ${voter.name} could not be asked, and may be the master: ${failureText(poll.failure)}`,
      'Correct that on this host, or run the command as the user of the worker.',
    );
  if (memberAt(server, ours) !== null)
    throw refusal(
      `node ${voter.name} is still running, and could become the master`,
      `It may have more data. To promote it instead: pgkeeper failover ${shellWord(voter.name)} --accept-data-loss`,
      `${mayStillRun}.`,
      stop,
    );
}

/** A replica may reach a node that this host does not reach. */
function refuseStreaming(server: NodePoll, { own, voters }: Inspection): void {
  const theirs = memberAt(server, own.observation);
  if (theirs === null || (theirs.walReceiver?.lastMessageAgeMs ?? 0) > silentSourceMs) return;
  const source = voters.find(({ voter }) => voter.kind === 'node' && streamsFrom(theirs, voter));
  if (source === undefined) return;
  throw refusal(
    `${server.voter.name} still streams from node ${source.voter.name}`,
    'If that node was lost a moment ago, the stream ends within a minute. Try again then.',
  );
}

function refuseUnfit(name: string, ours: Observation): void {
  if (ours.fenced || ours.diverged === true)
    throw refusal(
      `${name} is fenced: it waits for a rewind or a fresh copy`,
      'Take over on another replica.',
    );
  if (ours.inRecovery && ours.isDelayed === true)
    throw refusal(
      `${name} is a delayed replica, and a promotion replays all the WAL that it holds back`,
      'If you want that, run there: ALTER SYSTEM SET recovery_min_apply_delay = 0; SELECT pg_reload_conf(); then try again.',
    );
}

function aheadOf(ours: Observation, others: readonly NodePoll[]): readonly string[] {
  const ends = others.flatMap((server) => {
    const theirs = memberAt(server, ours);
    return theirs === null || theirs.fenced ? [] : [{ server, end: logEndOf(theirs) }];
  });
  const ahead = ends.filter(({ end }) => compareWal(end, logEndOf(ours)) > 0);
  return namesOf(ahead.sort((a, b) => compareWal(b.end, a.end)).map(({ server }) => server));
}

export function formatLines(prediction: Prediction): readonly string[] {
  const { replica, ahead, unreachable } = prediction;
  const commit =
    prediction.last_commit === null ? '' : `; its last replayed commit is from ${prediction.last_commit}`;
  return [
    `No node answers. The last master was ${prediction.last_master ?? 'unknown'}.`,
    prediction.promoted
      ? `${replica} is promoted already, and will become the only node.`
      : `${replica} will be promoted, and become the only node. Its WAL ends at ${prediction.received}${commit}.`,
    `Commits that did not reach ${replica} are lost, even if they were acknowledged.`,
    "So are the master's replication slots, and the contents of unlogged tables and sequences.",
    ...(ahead.length > 0 ? [`These replicas have more WAL: ${ahead.join(', ')}.`] : []),
    ...(unreachable.length > 0
      ? [`These replicas do not answer, and may have more WAL: ${unreachable.join(', ')}.`]
      : []),
    `These are removed from the registry: ${prediction.removed.join(', ')}.`,
    `${mayStillRun}.`,
    'Free votes do not prove that it is down: a master can go on committing without its worker.',
    'The nodes must not start again with their old data: they would form a second cluster.',
    ...(prediction.zone_mode === 'strict' ? [strictAfterNewStart(replica)] : []),
  ];
}
