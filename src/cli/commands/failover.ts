/**
 * `pgkeeper failover NODE`: the way out where nobody is master and nobody will be by itself. Says first what is there, what
 * is awaited and what could be lost, asks for a typed confirmation, then lends the operator's word to that node's worker.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import type pg from 'pg';
import { formatLsn } from '../../core/formats/lsn.js';
import { pauseOf } from '../../core/model/plan.js';
import { queryWithDeadline } from '../../postgres/connect.js';
import { classifyFailure } from '../../postgres/failure.js';
import {
  operatorLock,
  operatorLockClass,
  resumeLockClass,
  resumeLockObject,
} from '../../postgres/operator-lock.js';
import { parseDuration } from '../../text/duration.js';
import {
  answered,
  type ClusterPoll,
  type NodePoll,
  pollCluster,
  workerStateOf,
} from '../cluster/cluster-poll.js';
import { type Forecast, forecastOf, pausedText } from '../cluster/forecast.js';
import { missingCommitsText } from '../cluster/missing-commits.js';
import { neverPromoted } from '../cluster/never-promoted.js';
import type { Obstacle } from '../cluster/obstacles.js';
import { type ConnectionOptions, conninfoOf } from '../connection/connection-options.js';
import { answerBoundMs, connect, withSession } from '../connection/session.js';
import { confirm } from '../terminal/confirmation.js';
import { CommandFailure, type ExitCode, exitCodes } from '../terminal/exit-codes.js';
import { print, printJson, say, wrapped } from '../terminal/output.js';
import { unknownNode } from '../terminal/unknown-node.js';

export interface FailoverOptions extends ConnectionOptions {
  readonly acceptDataLoss?: boolean;
  readonly dryRun?: boolean;
  readonly yes?: boolean;
  readonly json?: boolean;
  readonly timeout: string;
}

/** What the operator has to know before the word is given. */
interface Outlook {
  readonly target: string;
  readonly epoch: number;
  readonly last_master: string | null;
  readonly received: string;
  /** Voters that do not answer. */
  readonly gone: readonly string[];
  /** Less than a majority answers: those that do not are given up as voters. */
  readonly majority_lost: boolean;
  /** Nodes of which one or more may have acknowledged commits that are not here. */
  readonly awaited: readonly string[];
  /** Why the target may lack acknowledged commits that the election cannot give it. */
  readonly lacks_commits: string | null;
  readonly blocked_by: readonly string[];
  /** Of the target, and of the nodes that an election needs. */
  readonly obstacles: readonly Obstacle[];
  /** A master out of sight that nobody has fenced, because of a pause, and that may acknowledge commits without the others. */
  readonly unfenced: string | null;
  /** Synchronous replication is wished, and no other node answers: it ends, or is degraded. */
  readonly loses_sync: boolean;
  readonly needs_acceptance: boolean;
}

export async function runFailover(target: string, options: FailoverOptions): Promise<ExitCode> {
  const timeout = parseDuration(options.timeout);
  if (timeout.kind === 'problem') throw new CommandFailure(exitCodes.usage, `--timeout: ${timeout.message}`);
  const cluster = await withSession(conninfoOf(options), pollCluster);
  if (cluster === null) throw unknownNode(null, target);
  const node = standbyNamed(cluster, target);
  const outlook = outlookOf(cluster, node);
  if (options.json !== true) for (const line of linesOf(outlook)) say(line);
  if (options.dryRun === true) {
    if (options.json === true) printJson(outlook);
    return exitCodes.done;
  }
  refuseObstacles(outlook, options);
  if (outlook.needs_acceptance && options.acceptDataLoss !== true)
    throw new CommandFailure(
      exitCodes.refused,
      `${target} is not promoted: it could lose acknowledged commits`,
      [
        outlook.lacks_commits === null
          ? 'Bring back what is awaited: then it goes on by itself.'
          : 'Choose another node: pgkeeper explain ranks them.',
        `If ${outlook.lacks_commits === null ? 'that is gone for good' : 'no other is left'}: pgkeeper failover ${target} --accept-data-loss`,
      ],
    );
  if (options.yes !== true) await confirmStill(outlook, options);
  const session = await connect(node.voter.conninfo);
  try {
    await lendWord(session.client, {
      pausedVersion: pauseOf(cluster.registry) === null ? null : cluster.registry.version,
      target,
      acceptLoss: options.acceptDataLoss === true,
      timeoutMs: timeout.ms,
      epoch: cluster.registry.epoch,
    });
  } finally {
    await session.client.end().catch(() => undefined);
  }
  if (options.json === true) printJson({ ...outlook, master: target });
  else print(`${target} is master.`);
  return exitCodes.done;
}

/** Accepting a loss lets the election go on without other nodes. It does not help the target itself. */
function refuseObstacles({ target, obstacles }: Outlook, { acceptDataLoss }: FailoverOptions): void {
  const inTheWay = obstacles.filter(({ node }) => node === target || acceptDataLoss !== true);
  if (inTheWay.length > 0)
    throw new CommandFailure(
      exitCodes.refused,
      `${target} is not promoted: ${inTheWay.map(({ text }) => text).join('; ')}`,
      inTheWay.map(({ mend }) => mend),
    );
}

/** People may think for an hour. By then another master may have acknowledged commits of which they were told nothing. */
async function confirmStill(told: Outlook, options: FailoverOptions): Promise<void> {
  await confirm(told.target);
  const cluster = await withSession(conninfoOf(options), pollCluster);
  const now = cluster === null ? null : outlookOf(cluster, standbyNamed(cluster, told.target));
  if (!isDeepStrictEqual(now, told))
    throw new CommandFailure(exitCodes.refused, 'the cluster has changed meanwhile; nothing was done', [
      'Run the command again: it may have more to tell.',
    ]);
}

function standbyNamed(cluster: ClusterPoll, target: string): NodePoll {
  const node = cluster.nodes.find(({ voter }) => voter.name === target);
  if (node === undefined || node.voter.kind === 'witness') throw unknownNode(cluster.registry, target);
  const forecast = forecastOf(cluster);
  if (forecast.master_alive && forecast.master === target)
    throw new CommandFailure(
      exitCodes.refused,
      `${target} is master already, of epoch ${forecast.epoch}, and answers: nothing is to be done`,
    );
  if (forecast.master_alive)
    throw new CommandFailure(
      exitCodes.refused,
      `${forecast.master} is master of epoch ${forecast.epoch} and answers: nothing is to be given up`,
      [`To make ${target} master without loss: pgkeeper switchover ${target}`],
    );
  if (answered(node) === null)
    throw new CommandFailure(exitCodes.cannotConnect, `${target} does not answer, so it cannot take over`, [
      'Start its server and its worker, or choose another node.',
    ]);
  if (workerStateOf(cluster, target) === null)
    throw new CommandFailure(exitCodes.refused, `no worker runs beside ${target}, so nobody can promote it`, [
      'On its host: pgkeeper worker (or systemctl start pgkeeper)',
    ]);
  return node;
}

export function outlookOf(cluster: ClusterPoll, node: NodePoll): Outlook {
  const forecast: Forecast = forecastOf(cluster);
  const observation = answered(node)?.observation;
  const gone = cluster.nodes.filter(({ look }) => look.kind === 'silent').map(({ voter }) => voter.name);
  const others = cluster.nodes.filter((other) => other !== node && other.voter.kind === 'node');
  const obstacles = forecast.obstacles.filter(
    (one) => one.blocks || (one.lasting && one.node === node.voter.name),
  );
  // A voter with an obstacle answers, so it is not given up.
  const answering = new Set(obstacles.filter(({ blocks }) => blocks).map((one) => one.node)).size;
  const majorityLost = forecast.votes.reachable + answering < forecast.votes.needed;
  // A priority of 0 and a pause keep a node from standing by itself; nothing is lost by its being named.
  const harmless = [neverPromoted(cluster)?.text, pausedText];
  const lacksCommits = missingCommitsText(cluster, node.voter.name);
  const isLoss =
    majorityLost || lacksCommits !== null || forecast.blocked_by.some((block) => !harmless.includes(block));
  const unfenced = unfencedMaster(cluster, isLoss);
  return {
    target: node.voter.name,
    epoch: forecast.epoch,
    last_master: forecast.master,
    received: `${observation?.timeline ?? 0}:${formatLsn(observation?.received ?? (0n as never))}`,
    gone,
    majority_lost: majorityLost,
    awaited: forecast.commits.satisfied ? [] : forecast.commits.awaited,
    blocked_by: [...new Set([...obstacles.map(({ text }) => text), ...forecast.blocked_by])],
    obstacles,
    lacks_commits: lacksCommits,
    unfenced,
    loses_sync: cluster.registry.syncWished > 0 && others.every((other) => answered(other) === null),
    needs_acceptance: isLoss || unfenced !== null,
  };
}

/**
 * As pgkeeper.resume asks on a standby: with synchronous replication in force its commits need nodes that follow the new master. Not where
 * a loss is accepted: it may have those that are given up, or have gone on without any by a row that nobody here has got.
 */
function unfencedMaster({ registry, nodes }: ClusterPoll, isLoss: boolean): string | null {
  if (pauseOf(registry) === null || (registry.syncNeeded > 0 && !isLoss)) return null;
  return answered(nodes.find(({ voter }) => voter.name === registry.master)) === null
    ? registry.master
    : null;
}

function linesOf(outlook: Outlook): readonly string[] {
  const { target, gone, awaited, last_master: master } = outlook;
  const lines = [
    `${target} has received ${outlook.received}. Last master: ${master ?? 'unknown'}, epoch ${outlook.epoch}.`,
    gone.length === 0 ? 'Every voter answers.' : `These do not answer: ${gone.join(', ')}.`,
    ...outlook.blocked_by.map((block) =>
      block === pausedText ? 'The cluster is paused: that ends with it.' : `Blocked: ${block}.`,
    ),
    ...outlook.obstacles.map(({ mend }) => `Way out: ${mend}`),
  ];
  if (outlook.lacks_commits !== null)
    lines.push(`Warning: ${outlook.lacks_commits}. Those commits would be lost.`);
  if (outlook.unfenced !== null)
    lines.push(
      `Nobody has fenced ${outlook.unfenced} in the pause. Make sure that it is down: else it goes on taking writes, which would be lost.`,
    );
  if (awaited.length > 0)
    lines.push(
      `What only ${awaited.join(' or ')} may have, and ${target} has not, would be lost: commits that were acknowledged. How many cannot be seen from here.`,
    );
  if (outlook.majority_lost)
    lines.push(
      `No majority: ${gone.join(', ')} would be taken out of the cluster. They must never start again with their old data while they cannot reach ${target}: a majority of them would be a cluster of its own.`,
    );
  if (outlook.loses_sync)
    lines.push(`No standby is left: new commits would be on ${target} alone, until there is one again.`);
  return lines.map((line) => wrapped(line, '  '));
}

const pollEveryMs = 200;

export interface Word {
  readonly target: string;
  readonly acceptLoss: boolean;
  /** Of the row that the operator was told of, where the cluster is paused. */
  readonly pausedVersion: number | null;
  readonly timeoutMs: number;
  /** Of the last master. */
  readonly epoch: number;
}

/** Holds the word until the node is master. Nothing is done any more once this session is gone. */
export async function lendWord(client: pg.Client, word: Word): Promise<void> {
  const { target, timeoutMs } = word;
  if (word.pausedVersion !== null) await overrulePause(client, word);
  const until = performance.now() + timeoutMs;
  let isGiven = false;
  for (let shown = ''; ; ) {
    const look = await pollTarget(client, word, isGiven, answerBoundMs(until));
    if (look?.master === true && look.state.startsWith('master:')) return;
    const state = look?.state ?? 'silent';
    if (state !== shown) say(`${target} is ${state}`);
    shown = state;
    isGiven = look?.given === true;
    if (look === null || performance.now() > until)
      throw new CommandFailure(
        exitCodes.timeout,
        `${target} is not master after ${Math.round(timeoutMs / 1000)} s (${state}); the word is taken back`,
        [`pgkeeper explain, and the log of the worker of ${target}, say more. Epoch before: ${word.epoch}.`],
      );
    await delay(pollEveryMs);
  }
}

/**
 * Takes what pgkeeper.resume takes on a standby; that function would send us to a former master that is back as a standby. Not on a row that
 * was replayed while the operator thought: it may have ended synchronous replication, and nobody has warned of the master then.
 */
async function overrulePause(client: pg.Client, { target, pausedVersion, timeoutMs }: Word): Promise<void> {
  const { rows } = await queryWithDeadline(
    client,
    `select pg_try_advisory_lock_shared($1, ${resumeLockObject}) from pgkeeper.cluster_state where version <= $2`,
    [resumeLockClass, pausedVersion],
    answerBoundMs(performance.now() + timeoutMs),
  );
  if (rows.length === 0)
    throw new CommandFailure(
      exitCodes.refused,
      `the registry on ${target} has changed meanwhile; nothing was done`,
      ['Run the command again: it may have more to tell.'],
    );
}

interface TargetPoll {
  readonly given: boolean;
  readonly master: boolean;
  readonly state: string;
}

/**
 * Null = silent. The lock is tried and never waited for, since a session of pgkeeper.failover_here may have it; and shared, so that two
 * who give the same word are both heard.
 */
async function pollTarget(
  client: pg.Client,
  { target, acceptLoss }: Word,
  isGiven: boolean,
  deadlineMs: number,
): Promise<TargetPoll | null> {
  const lock = acceptLoss ? operatorLock.acceptLoss : operatorLock.takeOver;
  const sql = `select ${isGiven ? 'true' : `pg_try_advisory_lock_shared(${operatorLockClass}, ${lock})`} as given,
     not pg_is_in_recovery() and (select c.master = $1 from pgkeeper.cluster_state c) as master,
     coalesce((select s.state from pgkeeper.status s where s.name = $1), 'unknown') as state`;
  try {
    const [row] = (await queryWithDeadline(client, sql, [target], deadlineMs)).rows as TargetPoll[];
    return row ?? null;
  } catch (error) {
    if (classifyFailure(error).kind === 'timeout') return null;
    throw error;
  }
}
