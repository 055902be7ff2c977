/**
 * `pgkeeper failover NODE`: promotes a standby when there is no master and automatic failover is blocked.
 * Shows what is missing and what could be lost, asks for confirmation, then sends the failover request to
 * that node's worker.
 */

import { setTimeout as delay } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import type pg from 'pg';
import { type ConnectionOptions, conninfoOf } from '../../cluster/connection/connection-options.js';
import { answerTimeoutMs, connect, withSession } from '../../cluster/connection/session.js';
import { type WithMendKey, warningText, withMendKey } from '../../cluster/diagnosis/finding.js';
import { forecastOf } from '../../cluster/diagnosis/forecast/forecast.js';
import { silentMasterWarning } from '../../cluster/diagnosis/forecast/way-out.js';
import type { Prediction } from '../../cluster/diagnosis/moves/failover.js';
import { predictFailover } from '../../cluster/diagnosis/moves/failover.js';
import { failoverLosses } from '../../cluster/diagnosis/moves/losses.js';
import { masterLeaseFindings } from '../../cluster/diagnosis/subjects/master-lease.js';
import {
  answered,
  type ClusterPoll,
  type NodePoll,
  nodeOf,
  pollCluster,
  workerStateOf,
} from '../../cluster/polls/cluster-poll.js';
import { pollMoveFacts, searchTimeoutsMs } from '../../cluster/polls/move-facts.js';
import { pollAfterWorkerStart } from '../../cluster/requests/starting-workers.js';
import { isInMaintenance, pauseOf } from '../../core/model/plan.js';
import { queryWithTimeout } from '../../postgres/client/connect.js';
import { classifyFailure } from '../../postgres/client/failure.js';
import {
  operatorLock,
  operatorLockClass,
  resumeLockClass,
  resumeLockObject,
} from '../../postgres/voting/operator-lock.js';
import { confirm } from '../../terminal/confirmation.js';
import { CommandFailure, type ExitCode, exitCodes, refused } from '../../terminal/exit-codes.js';
import { print, printJson, printStderr } from '../../terminal/output.js';
import { parseTimeout } from '../../terminal/timeout-option.js';
import { unknownNode } from '../../terminal/unknown-node.js';
import { wrapped } from '../../terminal/wrapped.js';
import { regainLeaseAdvice, replaceMasterAdvice } from '../../text/lease-advice.js';
import { howTo } from '../../text/platform-advice.js';
import { parseState } from '../../text/worker-state.js';

export interface FailoverOptions extends ConnectionOptions {
  readonly acceptDataLoss?: boolean;
  readonly despiteMaintenance?: boolean;
  readonly dryRun?: boolean;
  readonly yes?: boolean;
  readonly json?: boolean;
  readonly timeout: string;
}

export async function runFailover(target: string, options: FailoverOptions): Promise<ExitCode> {
  const timeoutMs = parseTimeout(options);
  const cluster = await withSession(conninfoOf(options), (session) =>
    pollAfterWorkerStart(
      () => pollCluster(session),
      (name, seen) => name === target && workerStateOf(seen, name) === null,
    ),
  );
  if (cluster === null) throw unknownNode(null, target);
  const node = standbyNamed(cluster, target);
  const prediction = predictFailover(cluster, node);
  if (options.json !== true) for (const line of formatLines(prediction)) printStderr(line);
  if (isInMaintenance(cluster.registry, target) && !isBlockedByMaintenance(prediction))
    printStderr(`warning: ${target} is in maintenance`);
  const warnings = failoverLosses(await pollMoveFacts(cluster, searchTimeoutsMs.urgent), target).map(
    warningText,
  );
  const silent = prediction.needs_acceptance ? silentMasterWarning(cluster) : null;
  if (silent !== null) warnings.push(silent);
  for (const warning of warnings) printStderr(`warning: ${warning}`);
  const report = { ...failoverJson(prediction), ...(warnings.length === 0 ? {} : { warnings }) };
  if (options.dryRun === true) {
    if (options.json === true) printJson(report);
    return exitCodes.done;
  }
  refuseMaintenance(prediction, options);
  refuseObstacles(prediction, options);
  if (prediction.needs_acceptance && options.acceptDataLoss !== true)
    throw refused(`${target} is not promoted: it could lose acknowledged commits`, [
      prediction.lacks_commits === null
        ? 'Bring back the missing nodes, and the failover proceeds automatically.'
        : 'Choose another node: pgkeeper explain ranks them.',
      `If ${prediction.lacks_commits === null ? 'they are permanently lost' : 'no other node is left'}: pgkeeper failover ${target} --accept-data-loss`,
    ]);
  if (options.yes !== true) await confirmUnchanged(prediction, options);
  const session = await connect(node.voter.conninfo);
  try {
    await requestFailover(session.client, {
      pausedVersion: pauseOf(cluster.registry) === null ? null : cluster.registry.version,
      target,
      acceptLoss: options.acceptDataLoss === true,
      timeoutMs,
      epoch: cluster.registry.epoch,
    });
  } finally {
    await session.client.end().catch(() => undefined);
  }
  if (options.json === true) printJson({ ...report, master: target });
  else print(`${target} is master.`);
  if (isInMaintenance(cluster.registry, target))
    printStderr(
      `warning: ${target} is still in maintenance, so after a crash it is neither restarted nor elected. Run: pgkeeper maintenance ${target} off`,
    );
  return exitCodes.done;
}

export function failoverJson({ blockers, ...prediction }: Prediction): Omit<
  Prediction,
  'blockers' | 'obstacles'
> & {
  obstacles: WithMendKey<Prediction['obstacles'][number]>[];
  blocked_by: string[];
} {
  return {
    ...prediction,
    obstacles: prediction.obstacles.map(withMendKey),
    blocked_by: blockers.map(({ text }) => text),
  };
}

function isBlockedByMaintenance({ blockers }: Prediction): boolean {
  return blockers.some(({ code }) => code === 'maintenance');
}

/** Only a master can end a maintenance, so the refusal needs a way out. Scripts have used --accept-data-loss for it. */
export function refuseMaintenance(
  prediction: Prediction,
  { despiteMaintenance, acceptDataLoss }: Partial<FailoverOptions>,
): void {
  const { target } = prediction;
  if (!isBlockedByMaintenance(prediction) || despiteMaintenance === true || acceptDataLoss === true) return;
  throw refused(`${target} is not promoted: it is in maintenance`, [
    'pgkeeper explain shows why no other node can be promoted.',
    `If nobody works on its server: pgkeeper failover ${target} --despite-maintenance`,
  ]);
}

/** --accept-data-loss lets the election proceed without other nodes. It removes no obstacle on the target. */
function refuseObstacles({ target, obstacles }: Prediction, { acceptDataLoss }: FailoverOptions): void {
  const blocking = obstacles.filter(({ node }) => node === target || acceptDataLoss !== true);
  if (blocking.length > 0)
    throw refused(
      `${target} is not promoted: ${blocking.map(({ text }) => text).join('; ')}`,
      blocking.map(({ fix }) => fix),
    );
}

/**
 * Polls again after the confirmation. While the operator was deciding, another master may have acknowledged
 * commits.
 */
async function confirmUnchanged(shown: Prediction, options: FailoverOptions): Promise<void> {
  await confirm(shown.target);
  const cluster = await withSession(conninfoOf(options), pollCluster);
  const now = cluster === null ? null : predictFailover(cluster, standbyNamed(cluster, shown.target));
  if (!isDeepStrictEqual(now, shown))
    throw refused('the cluster has changed meanwhile; nothing was done', [
      'Run the command again to see the current state.',
    ]);
}

export function standbyNamed(cluster: ClusterPoll, target: string): NodePoll {
  const node = nodeOf(cluster, target);
  if (node === undefined || node.voter.kind === 'witness') throw unknownNode(cluster.registry, target);
  const forecast = forecastOf(cluster);
  const [lapse] = masterLeaseFindings(cluster, forecast);
  if (lapse !== undefined)
    throw refused(`no failover was requested: ${lapse.sentence}`, [regainLeaseAdvice(), replaceMasterAdvice]);
  if (forecast.master_alive && forecast.master === target)
    throw refused(`${target} is master already (epoch ${forecast.epoch}) and is reachable: nothing to do`);
  if (forecast.master_alive)
    throw refused(
      `${forecast.master} is master of epoch ${forecast.epoch} and is reachable: no failover is needed`,
      [`To make ${target} master without loss: pgkeeper switchover ${target}`],
    );
  if (answered(node) === null)
    throw new CommandFailure(exitCodes.cannotConnect, `${target} does not answer, so it cannot take over`, [
      'Start its server and its worker, or choose another node.',
    ]);
  if (workerStateOf(cluster, target) === null)
    throw refused(`${target} has no running worker, so it cannot be promoted`, [
      `Start the worker on its host (${howTo('start-worker')}).`,
    ]);
  return node;
}

export function formatLines(prediction: Prediction): readonly string[] {
  const { target, gone, awaited, last_master: master } = prediction;
  const [timeline, lsn] = prediction.received.split(':');
  const lines = [
    `${target} has received WAL up to timeline ${timeline}, LSN ${lsn}. Last master: ${master ?? 'unknown'}, epoch ${prediction.epoch}.`,
    gone.length === 0 ? 'All voters are reachable.' : `Unreachable: ${gone.join(', ')}.`,
    ...prediction.blockers.map(({ code, text }) =>
      code === 'paused' ? 'The cluster is paused. This failover ends the pause.' : `Blocked: ${text}.`,
    ),
    ...prediction.obstacles.map(({ fix }) => `Fix: ${fix}`),
  ];
  if (prediction.lacks_commits !== null)
    lines.push(`Warning: ${prediction.lacks_commits}. Those commits would be lost.`);
  if (prediction.unfenced !== null)
    lines.push(
      `${prediction.unfenced} was not fenced, because the cluster is paused. Make sure that it is down. Otherwise it keeps accepting writes, which would be lost.`,
    );
  if (awaited.length > 0)
    lines.push(
      `Acknowledged commits that are on ${awaited.join(' or ')} but not on ${target} would be lost. Their number is unknown.`,
    );
  if (prediction.lacks_tie_break) lines.push(...lostPartnerLines(prediction));
  else if (prediction.majority_lost)
    lines.push(
      `No majority: ${gone.join(', ')} would be removed from the cluster. Never start them with their old data while they cannot reach ${target}: they could form a majority and elect a second master.`,
    );
  if (prediction.strict_modes.includes('zone_mode'))
    lines.push(
      `No standby is left in another zone and zone_mode is strict: commits would wait until one is there, or until pgkeeper set ${prediction.strict_modes.map((mode) => `pg_keeper.${mode}=auto`).join(' ')}.`,
    );
  else if (prediction.commits_wait)
    lines.push(
      `No standby is left and sync_mode is strict: commits would wait until a standby is added, or until pgkeeper set pg_keeper.sync_mode=auto.`,
    );
  else if (prediction.loses_sync)
    lines.push(`No standby is left: new commits would be on ${target} alone, until a standby is added.`);
  return lines.map((line) => wrapped(line, '  '));
}

function lostPartnerLines({
  target,
  gone,
  awaited,
  lacks_commits,
  loses_sync,
}: Prediction): readonly string[] {
  const other = gone.join(', ');
  const otherwise = !loses_sync
    ? ' Synchronous replication is off, so the last commits can be lost in any case.'
    : awaited.length === 0 && lacks_commits === null
      ? ' Otherwise no acknowledged commit is lost.'
      : '';
  return [
    `If ${other} has gone on alone as master, as it does after a network failure, its commits since then would be lost.${otherwise}`,
    `${other} would be removed from the cluster. Never start it with its old data while it cannot reach ${target}: it could be a second master.`,
  ];
}

const pollEveryMs = 200;

export interface FailoverRequest {
  readonly target: string;
  readonly acceptLoss: boolean;
  /** The version of the cluster state that the operator saw. Null unless the cluster is paused. */
  readonly pausedVersion: number | null;
  readonly timeoutMs: number;
  /** The epoch of the last master. */
  readonly epoch: number;
}

/**
 * Holds the failover request, an advisory lock, until the target is master. The request ends with this
 * session.
 */
export async function requestFailover(client: pg.Client, request: FailoverRequest): Promise<void> {
  const { target, timeoutMs } = request;
  if (request.pausedVersion !== null) await overrulePause(client, request);
  const until = performance.now() + timeoutMs;
  let isLocked = false;
  for (let shown = ''; ; ) {
    const poll = await pollTarget(client, request, isLocked, answerTimeoutMs(until));
    if (poll?.master === true && parseState(poll.state).role === 'master') return;
    const state = poll?.state ?? 'silent';
    if (state !== shown) printStderr(`${target} is ${state}`);
    shown = state;
    isLocked = poll?.given === true;
    if (poll === null || performance.now() > until)
      throw new CommandFailure(
        exitCodes.timeout,
        `${target} is not master after ${Math.round(timeoutMs / 1000)} s (${state}); the failover request was cancelled`,
        [
          `Run pgkeeper explain, and see the log of the worker of ${target}. Previous epoch: ${request.epoch}.`,
        ],
      );
    await delay(pollEveryMs);
  }
}

/**
 * Takes the lock that pgkeeper.resume takes on a standby. That function is not used, because it would refer
 * the operator to a former master that is now a standby. Refuses if the cluster state has changed since the
 * operator saw it: synchronous replication may have ended, and the operator was not warned about the old
 * master.
 */
async function overrulePause(
  client: pg.Client,
  { target, pausedVersion, timeoutMs }: FailoverRequest,
): Promise<void> {
  const { rows } = await queryWithTimeout(
    client,
    `select pg_try_advisory_lock_shared($1, ${resumeLockObject}) from pgkeeper.cluster_state where version <= $2`,
    [resumeLockClass, pausedVersion],
    answerTimeoutMs(performance.now() + timeoutMs),
  );
  if (rows.length === 0)
    throw refused(`the registry on ${target} has changed meanwhile; nothing was done`, [
      'Run the command again to see the current state.',
    ]);
}

interface TargetPoll {
  readonly given: boolean;
  readonly master: boolean;
  readonly state: string;
}

/**
 * Returns null on a timeout. Never waits for the lock, because a session of pgkeeper.failover_here may hold
 * it. The lock is shared, so that two operators can make the same request.
 */
async function pollTarget(
  client: pg.Client,
  { target, acceptLoss }: FailoverRequest,
  isLocked: boolean,
  timeoutMs: number,
): Promise<TargetPoll | null> {
  const lock = acceptLoss ? operatorLock.acceptLoss : operatorLock.takeOver;
  const sql = `select ${isLocked ? 'true' : `pg_try_advisory_lock_shared(${operatorLockClass}, ${lock})`} as given,
     not pg_is_in_recovery() and (select c.master = $1 from pgkeeper.cluster_state c) as master,
     coalesce((select s.state from pgkeeper.status s where s.name = $1), 'unknown') as state`;
  try {
    const [row] = (await queryWithTimeout(client, sql, [target], timeoutMs)).rows as TargetPoll[];
    return row ?? null;
  } catch (error) {
    if (classifyFailure(error).kind === 'timeout') return null;
    throw error;
  }
}
