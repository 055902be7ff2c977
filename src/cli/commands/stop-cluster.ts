/**
 * `pgkeeper stop`: stops every server cleanly, with no failover and no fencing. It pauses the cluster, stops the
 * master, and then stops the other servers, which have all its WAL by then. The workers keep running.
 */

import { setTimeout as delay } from 'node:timers/promises';
import { type ConnectionOptions, conninfoOf } from '../../cluster/connection/connection-options.js';
import type { Session } from '../../cluster/connection/session.js';
import { answered, type ClusterPoll, pollWithReplicas } from '../../cluster/polls/cluster-poll.js';
import { loginOnMaster } from '../../cluster/polls/master-login.js';
import { onMaster } from '../../cluster/polls/on-master.js';
import { nextStartOf, reportNextStart } from '../../cluster/requests/next-start.js';
import { answerWithinMs, Nodes, newToken } from '../../cluster/requests/node-sessions.js';
import { pauseCluster } from '../../cluster/requests/pause.js';
import { readConfiguration } from '../../cluster/requests/pending-configuration.js';
import { pollAfterWorkerStart } from '../../cluster/requests/starting-workers.js';
import { openRequest, pauseOf } from '../../core/model/plan.js';
import { queryWithTimeout } from '../../postgres/client/connect.js';
import { classifyFailure } from '../../postgres/client/failure.js';
import { type RestartRequest, readAnswer, sendRequest } from '../../postgres/reports/restart-request.js';
import { confirm } from '../../terminal/confirmation.js';
import { CommandFailure, type ExitCode, exitCodes } from '../../terminal/exit-codes.js';
import { counted, print, printJson, printStderr } from '../../terminal/output.js';
import { parseTimeout } from '../../terminal/timeout-option.js';
import { howTo } from '../../text/platform-advice.js';

export interface StopOptions extends ConnectionOptions {
  readonly yes?: boolean;
  readonly dryRun?: boolean;
  readonly timeout: string;
  readonly json?: boolean;
}

interface StopPlan {
  /** Null if an earlier run has stopped the master. */
  readonly master: string | null;
  readonly others: readonly string[];
  readonly unreachable: readonly string[];
  readonly warnings: readonly string[];
  readonly isPaused: boolean;
  readonly nodes: Nodes;
}

const pollMs = 100;
const pauseTimeoutMs = 30_000;
const resumeTimeoutMs = 10_000;

const refused = (message: string, ...hints: readonly string[]): CommandFailure =>
  new CommandFailure(exitCodes.refused, message, hints);

export async function runStop(options: StopOptions): Promise<ExitCode> {
  const timeoutMs = parseTimeout(options);
  const dryRun = options.dryRun === true;
  const plan = await onMaster(conninfoOf(options), (session) => planStop(session).catch(asResult));
  if (plan instanceof Error) throw plan;
  const { master, others, unreachable, warnings } = plan;
  const order = [master ?? [], others].flat();
  for (const name of unreachable)
    printStderr(`warning: ${name} does not answer, so this command cannot stop it`);
  for (const text of warnings) printStderr(`warning: ${text}`);
  printStderr(`this stops ${order.join(', ')}; clients can neither write nor read until pgkeeper start`);
  if (!dryRun) {
    if (options.yes !== true) await confirm('stop');
    await carryOut(plan, timeoutMs);
  }
  if (options.json === true)
    printJson({
      state: dryRun ? 'planned' : 'stopped',
      master,
      nodes: order,
      unreachable,
      ...(warnings.length === 0 ? {} : { warnings }),
    });
  else if (dryRun) print('dry run: nothing was changed');
  else
    print(
      `stopped ${counted(order.length, 'server')}; to start them, run pgkeeper start on the host of any node`,
    );
  return exitCodes.done;
}

/** onMaster would replace a refusal on a standby by its own. */
function asResult(error: unknown): Error {
  if (error instanceof CommandFailure) return error;
  throw error;
}

async function planStop(session: Session): Promise<StopPlan> {
  const cluster = await pollAfterWorkerStart(() => pollWithReplicas(session));
  if (cluster === null)
    throw refused('no node is registered', `Stop the server itself (${howTo('stop-server')}).`);
  const { registry } = cluster;
  const request = openRequest(registry);
  if (request !== null)
    throw refused(`a ${request.kind} is under way (request ${request.id})`, 'Wait until it has ended.');
  const servers = [
    ...cluster.nodes.filter(({ voter }) => voter.kind === 'node'),
    ...(cluster.replicas ?? []),
  ];
  const running = servers.filter((node) => answered(node) !== null);
  const isMaster = running.some(
    (node) => node.voter.name === registry.master && answered(node)?.observation.inRecovery === false,
  );
  const isPaused = pauseOf(registry) === 'on';
  if (!isMaster && !isPaused)
    throw refused(
      `the master, ${registry.master}, does not answer as master, so the cluster cannot be paused for the stop`,
      'See pgkeeper status. To stop the servers anyway, stop each on its host.',
    );
  const nodes = await logins(session, cluster, running);
  const names = running.map(({ voter }) => voter.name);
  const warnings = (await Promise.all(names.map((name) => refuseUnableWorker(nodes, name)))).flat();
  const master = isMaster ? registry.master : null;
  if (master !== null) warnings.push(...(await archiveWarnings(nodes, master)));
  return {
    master,
    others: names.filter((name) => name !== master),
    unreachable: servers.map(({ voter }) => voter.name).filter((name) => !names.includes(name)),
    warnings,
    isPaused,
    nodes,
  };
}

async function logins(
  session: Session,
  { asked }: ClusterPoll,
  running: ClusterPoll['nodes'],
): Promise<Nodes> {
  const conninfos = new Map<string, string>();
  for (const { voter } of running) {
    const there = voter.name === asked ? session : await loginOnMaster(session, voter.conninfo);
    try {
      const [error] = (await readConfiguration(there.client)).errors;
      if (error !== undefined) throw refused(`${voter.name} would not start again: ${error}`);
      conninfos.set(voter.name, there.conninfo);
    } finally {
      if (there !== session) await there.client.end().catch(() => undefined);
    }
  }
  return new Nodes(conninfos);
}

const failingArchiveSql = `select from pg_stat_archiver
  where current_setting('archive_mode') <> 'off' and last_failed_time > coalesce(last_archived_time, '-infinity')`;

async function archiveWarnings(nodes: Nodes, master: string): Promise<readonly string[]> {
  const { rows } = await nodes.on(master, (client) =>
    queryWithTimeout(client, failingArchiveSql, [], answerWithinMs),
  );
  return rows.length === 0
    ? []
    : [`${master} cannot archive, so a restore would lack its last commits; see pgkeeper check`];
}

/** Returns the worker's warnings about the next start. */
async function refuseUnableWorker(nodes: Nodes, name: string): Promise<readonly string[]> {
  const answer = await nodes.probe(name, 'probe-stop');
  if (answer === null)
    throw refused(
      `the worker of ${name} did not answer within ${answerWithinMs / 1000} s; nothing was stopped`,
      'Start that worker. If it runs, see its log.',
    );
  if (answer.verdict !== 'ready') throw refused(`${name} refuses: ${answer.detail}; nothing was stopped`);
  return reportNextStart(nextStartOf(name, answer));
}

async function carryOut({ master, others, isPaused, nodes }: StopPlan, timeoutMs: number): Promise<void> {
  if (master !== null) await stopMaster(nodes, master, isPaused, timeoutMs);
  if (others.length > 0) printStderr(`stopping ${others.join(', ')}`);
  await Promise.all(others.map((name) => stopServer(nodes, name, 'stop', timeoutMs)));
}

/** If the master keeps running after all, this ends the pause that it has begun. */
async function stopMaster(
  nodes: Nodes,
  master: string,
  wasPaused: boolean,
  timeoutMs: number,
): Promise<void> {
  const resume = async (): Promise<void> => {
    if (wasPaused) return;
    await nodes
      .on(master, (client) => queryWithTimeout(client, 'select pgkeeper.resume()', [], resumeTimeoutMs))
      .then(
        () => printStderr('the pause has been ended again'),
        () => undefined,
      );
  };
  const interrupted = (): void => void resume().then(() => process.kill(process.pid, 'SIGINT'));
  process.once('SIGINT', interrupted);
  try {
    printStderr(
      wasPaused ? 'the cluster is paused already, and stays paused after its start' : 'pausing the cluster',
    );
    const { confirmed } = await nodes.on(master, (client) =>
      pauseCluster({ client, conninfo: nodes.conninfoOf(master) }, Math.min(timeoutMs, pauseTimeoutMs)),
    );
    if (!confirmed)
      throw refused(
        `the worker of ${master} has not acted on the pause; nothing was stopped`,
        'See pgkeeper status.',
      );
    printStderr(`stopping the master ${master}`);
    await stopServer(nodes, master, wasPaused ? 'stop' : 'stop-resume', timeoutMs);
  } catch (error) {
    await resume();
    throw error;
  } finally {
    process.off('SIGINT', interrupted);
  }
}

async function stopServer(
  nodes: Nodes,
  name: string,
  kind: RestartRequest['kind'],
  timeoutMs: number,
): Promise<void> {
  const until = performance.now() + timeoutMs;
  const hints = ['Run pgkeeper stop again to stop the other servers, or pgkeeper start to start them all.'];
  const nextPoll = async (): Promise<void> => {
    if (performance.now() > until)
      throw new CommandFailure(exitCodes.timeout, `the server of ${name} has not stopped in time`, hints);
    await delay(pollMs);
  };
  const token = newToken();
  await nodes.on(name, async (client) => {
    await sendRequest(client, { kind, token });
    // The shutdown ends this session.
    for (; ; await nextPoll()) {
      const answer = await readAnswer(client, token).catch(() => 'ended' as const);
      if (answer === 'ended') return;
      if (answer !== null)
        throw new CommandFailure(exitCodes.failed, `${name} was not stopped: ${answer.detail}`, hints);
    }
  });
  // The port stays open until the shutdown checkpoint is written and sent.
  const isClosed = (error: unknown): boolean =>
    ['refused', 'unreachable'].includes(classifyFailure(error).kind);
  while (!(await nodes.on(name, async () => false).catch(isClosed))) await nextPoll();
}
