/** `pgkeeper run`: the whole life of a node in one foreground process, for any supervisor. */

import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { dirname } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { dropUnfinishedServer, finishNewServer } from '../host/machine/new-server.js';
import { makeFolderFor, ownerFor, refuseUnusableFolder } from '../host/machine/owner.js';
import { isRunning, isStandby } from '../host/node/local-server.js';
import { withLivenessOnly } from '../http/liveness-only.js';
import { lineStyleOf } from '../log-lines.js';
import { createLogger } from '../logging.js';
import { probeShutdownsUntilExit } from '../postgres/client/shutdown-probe.js';
import { actingAs } from '../process/change-user.js';
import { readIdentity } from '../process/control-file.js';
import { settleDataDirectory } from '../process/copy/kept-files.js';
import { finishSwap, oldFolderOf, setAsideData } from '../process/copy/unfinished-data.js';
import { claimRun, workerRuns } from '../process/single-worker.js';
import { programsOf } from '../setup/init/preparation.js';
import { CommandFailure, type ExitCode, exitCodes } from '../terminal/exit-codes.js';
import { hintsForRun, refusedOptionVariable } from '../terminal/supervisor.js';
import { followAddresses } from './access.js';
import { bootServer, correctMode, prepareNode, stopServer } from './boot.js';
import { certificateTask } from './certificate.js';
import { fileTasks } from './changed-files.js';
import type { Run } from './context.js';
import { recordCreation } from './creation-record.js';
import { filesForStart, type StartFiles } from './given-files.js';
import { restoreLostLines } from './lost-lines.js';
import { dropVariables, type RunFlags, type RunOptions, resolveRunOptions } from './options.js';
import { authorityTask } from './own-certificate.js';
import { NodePassword } from './password.js';
import type { Peer } from './peer-list.js';
import { prepareVerification, verificationTask } from './peer-verification.js';
import { askPeers, othersOf, type PeerAnswer, runningIn } from './peers.js';
import { poolListTask } from './pool/list-task.js';
import { poolLoginTask } from './pool/login-task.js';
import { ServerLogCopy } from './server-log.js';
import { create, createOrJoin, joinAt } from './set-up.js';
import { sqlObjectsTask } from './sql-objects.js';
import { admitSuperuser } from './superuser.js';
import { reasonOf, repeatTask } from './tasks.js';
import * as volume from './volume.js';
import { VolumeLock, volumeInUse } from './volume-lock.js';
import { endOrphanedWorker, WorkerProcess } from './worker-process.js';
import { zoneTask } from './zone-task.js';

const watchMs = 2000;
/** The share of --stop-timeout that the worker has for the handover and the stop. */
const workerShare = 0.7;

export async function runNode(flags: RunFlags): Promise<ExitCode> {
  const stopping = new AbortController();
  for (const signal of ['SIGTERM', 'SIGINT'] as const)
    process.on(signal, () => stopping.abort(performance.now()));
  process.on('SIGHUP', () => undefined);
  const options = await resolveRunOptions(flags, process.env);
  dropVariables(process.env);
  const { dataDirectory, name, stopTimeoutMs } = options;
  const format = options.settings['pg_keeper.log_format'] === 'json' ? 'json' : 'text';
  const logger = createLogger(
    'info',
    name,
    () => lineStyleOf(format),
    (text) => process.stdout.write(text),
  );
  if (process.pid === 1)
    logger.warn(
      'pgkeeper run is process 1, and cannot reap the orphans of a crashed server; start it under tini, or with --init',
    );
  const owner = ownerFor(dataDirectory);
  refuseUnusableFolder(owner, dataDirectory, 'Give another directory with -D.');
  // Programs that cannot make a node are refused before the volume gets its lock file.
  if (![dataDirectory, oldFolderOf(dataDirectory)].some(existsSync)) programsOf(options.binDirectory);
  makeFolderFor(owner, dirname(dataDirectory));
  if (!(await claimRun(dataDirectory))) throw volumeInUse(dataDirectory);
  if (process.platform === 'linux')
    void (await VolumeLock.take(dataDirectory, (text) => logger.warn(text))).keep();
  probeShutdownsUntilExit();
  const run: Run = { options, logger, stop: stopping.signal };
  const listener = options.http && { ...options.http, tls: null, tokenFile: null };
  const log = new ServerLogCopy(dataDirectory);
  // A server that ran before this process is not stopped for a mistake in its options.
  let ownsServer = !isRunning(dataDirectory);
  const ended = new AbortController();
  void followAddresses(run, ended.signal);
  try {
    for (const old of setAsideData(dataDirectory))
      logger.warn(`${old} holds data that a copy has replaced; remove it when you do not need it any more`);
    for (let master: Peer | null = null; !run.stop.aborted; ) {
      const node = await withLivenessOnly(listener, 'this node is starting', () => bringUp(run, master));
      ownsServer = true;
      master = await supervise(run, node);
    }
  } catch (error) {
    if (!run.stop.aborted)
      throw error instanceof CommandFailure
        ? new CommandFailure(error.exitCode, error.message, hintsForRun(error.hints), error.failureCode)
        : error;
  } finally {
    ended.abort();
    const since = run.stop.aborted ? Number(run.stop.reason) : performance.now();
    if (ownsServer) await stopServer(dataDirectory, since + stopTimeoutMs - performance.now() - 2000);
    await log.end();
  }
  logger.info('the node has stopped');
  return exitCodes.done;
}

interface StartedNode extends StartFiles {
  readonly password: NodePassword;
}

/** Leaves a server that runs, or that the worker will start. `removedBy` is the master that does not know this node. */
async function bringUp(run: Run, removedBy: Peer | null): Promise<StartedNode> {
  const { options } = run;
  const { dataDirectory } = options;
  await actingAs(ownerFor(dataDirectory), async () => {
    finishSwap(dataDirectory);
    await dropUnfinishedServer(dataDirectory);
    finishNewServer(dataDirectory);
    if (existsSync(dataDirectory) && !(await workerRuns(dataDirectory)))
      await settleDataDirectory(dataDirectory);
  });
  const contents = volume.contentsOf(options);
  if (contents === 'empty' || contents === 'copying') await createOrJoin(run, contents === 'copying');
  else refuseWrongData(options);
  if (contents === 'creating') {
    volume.refuseOtherCluster(options, await askPeers(othersOf(options), options));
    correctMode(dataDirectory);
    await create(run);
  }
  recordCreation(run);
  const restored = restoreLostLines(dataDirectory);
  if (restored !== null) run.logger.warn(restored);
  const password = new NodePassword(options, run.logger);
  const answers = (await password.choose()).filter(({ peer }) => peer !== options.self);
  volume.refuseOtherCluster(options, answers);
  const programs = { owner: ownerFor(dataDirectory), binDirectory: volume.programsForData(options) };
  const { files, refusedOption } = await filesForStart(
    { folder: dataDirectory, options, ...programs },
    run.logger,
  );
  // A new copy has the master's settings, and none of this node to fall back on.
  if (refusedOption !== null && (contents !== 'node' || isSpared(options, answers))) throw refusedOption;
  if (refusedOption !== null)
    run.logger.error(`starting with the last valid options: ${reasonOf(refusedOption)}`);
  run.stop.throwIfAborted();
  prepareNode(run, files, programs);
  password.store();
  await prepareVerification(run);
  // The creation or a kill has left that rule. This also reloads a server that runs.
  await admitSuperuser(dataDirectory, programs.owner, null);
  await bootServer(run);
  if (isStandby(dataDirectory)) await password.untilAccepted(run.stop);
  if (removedBy !== null)
    await joinAgain({ ...run, options: { ...options, passwordFile: password.file } }, removedBy);
  return { files, refusedOption, password };
}

/** The other nodes work without this one and without its mistake. Its exit then ends a rolling change at once. */
function isSpared(options: RunOptions, answers: readonly PeerAnswer[]): boolean {
  const sound = runningIn(answers).filter(({ unapplied }) => unapplied?.options === undefined);
  return (
    sound.length === answers.length &&
    volume.isMajority(sound, options) &&
    sound.some(({ isMaster }) => isMaster)
  );
}

function refuseWrongData(options: RunOptions): void {
  volume.programsForData(options);
  volume.refuseDamagedData(options);
  volume.refuseOtherAddress(options);
}

/** The node was removed, or its join was interrupted. Its data are copied again only if they can never stream. */
async function joinAgain(run: Run, master: Peer): Promise<void> {
  const { options, logger, stop } = run;
  logger.info(`${options.name} is not registered: joining again`);
  let failure = await joinAt(run, master, false);
  if (failure?.code === 'own-data-cannot-stream') {
    logger.warn(`replacing the data by a copy: ${failure.why}`);
    await stopServer(options.dataDirectory, options.stopTimeoutMs);
    failure = await joinAt(run, master, true);
  }
  if (failure === null) return;
  logger.warn(`could not join yet: ${failure.why}`);
  await delay(watchMs, null, { signal: stop });
}

/** Runs the worker until SIGTERM, which returns null, or until a master turns out not to know this node. */
async function supervise(run: Run, node: StartedNode): Promise<Peer | null> {
  const { options, logger, stop } = run;
  const variables = node.refusedOption === null ? {} : { [refusedOptionVariable]: 'on' };
  const worker = new WorkerProcess(options.dataDirectory, variables, logger);
  const ended = new AbortController();
  await endOrphanedWorker(options.dataDirectory);
  worker.start();
  const reload = (): void => void worker.reload();
  process.on('SIGHUP', reload);
  const tasks = [
    ...fileTasks(run, node),
    node.password.duty(),
    certificateTask(run),
    authorityTask(run),
    verificationTask(run, ended.signal),
    sqlObjectsTask(run),
    ...(options.zone === undefined ? [] : [zoneTask(run, options.zone)]),
    ...(options.pools.length > 0 ? [poolLoginTask(run), poolListTask(run, reload, ended.signal)] : []),
  ];
  for (const task of tasks) void repeatTask(run, task, ended.signal);
  try {
    const stopped = stop.aborted ? Promise.resolve(null) : once(stop, 'abort').then(() => null);
    const unknown = untilMasterAnswers(node.password, ended.signal).then((master) => master ?? stopped);
    return await Promise.race([stopped, unknown]);
  } finally {
    ended.abort();
    process.off('SIGHUP', reload);
    await worker.end(workerShare * options.stopTimeoutMs);
  }
}

/** Returns the master if it does not know this node. A node that is removed later stays out until its next start. */
async function untilMasterAnswers(password: NodePassword, ended: AbortSignal): Promise<Peer | null> {
  for (; !ended.aborted; await delay(watchMs)) {
    const options = password.login;
    const answers = await askPeers(options.peers, options);
    if (ended.aborted) break;
    volume.refuseOtherCluster(options, answers);
    const identifier = readIdentity(options.dataDirectory).systemIdentifier;
    const master = runningIn(answers).find((one) => one.isMaster && one.identifier === identifier);
    if (master === undefined) continue;
    return master.names.includes(options.name) ? null : master.peer;
  }
  return null;
}
