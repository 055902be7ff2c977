/**
 * `pgkeeper start`: starts a cluster that `pgkeeper stop` has stopped. No server runs, so the command first has
 * the local worker start its server. The other workers poll that server, and find the request there.
 */

import { setTimeout as delay } from 'node:timers/promises';
import { type ConnectionOptions, conninfoOf } from '../../cluster/connection/connection-options.js';
import { readGivenDirectory } from '../../cluster/connection/server-owner.js';
import { ConnectionFailure, withSession } from '../../cluster/connection/session.js';
import { masterProblem, standbyProblem } from '../../cluster/diagnosis/moves/readiness.js';
import { answered, type ClusterPoll, pollWithReplicas } from '../../cluster/polls/cluster-poll.js';
import { localDirectory } from '../../cluster/polls/server-down.js';
import { newToken } from '../../cluster/requests/node-sessions.js';
import { awaitLocalWorker } from '../../cluster/requests/starting-workers.js';
import { isInMaintenance, pauseOf } from '../../core/model/plan.js';
import { sendRequest } from '../../postgres/reports/restart-request.js';
import { findLaterRestore, uncheckedRestoreText } from '../../process/archive/later-restore.js';
import { conninfoOfServer, type DataDirectory } from '../../process/data-directory.js';
import { localPlatform } from '../../process/platform.js';
import { isMarkedStopped, markStarting } from '../../process/stop-mark.js';
import { CommandFailure, type ExitCode, exitCodes, refused } from '../../terminal/exit-codes.js';
import { print, printJson, printStderr } from '../../terminal/output.js';
import { parseTimeout } from '../../terminal/timeout-option.js';
import { maskedMessageOf, messageOf } from '../../text/error-text.js';
import { howTo } from '../../text/platform-advice.js';

export interface StartOptions extends ConnectionOptions {
  readonly dataDirectory?: string;
  readonly timeout: string;
  readonly json?: boolean;
}

const pollMs = 300;
/** The master's worker ends the pause of `pgkeeper stop` as soon as it holds its votes. */
const resumeTimeoutMs = 5000;
const explainAfterMs = 5000;

export async function runStart(options: StartOptions): Promise<ExitCode> {
  const until = performance.now() + parseTimeout(options);
  const directory = directoryOf(options);
  const given = conninfoOf(options);
  const conninfo =
    directory === null || options.dataDirectory === undefined ? given : conninfoOfServer(directory, given);
  const startsHere = directory !== null && isMarkedStopped(directory.path);
  if (startsHere) await startLocalServer(directory.path);
  const cluster = await untilStarted(conninfo, startsHere, until, options.timeout);
  const { master } = cluster.registry;
  const paused = pauseOf(cluster.registry) !== null;
  if (options.json === true) printJson({ state: 'started', master, paused });
  else print(`the cluster runs; the master is ${master}`);
  if (paused) printStderr('warning: the cluster is still paused; to switch failover on, run pgkeeper resume');
  return exitCodes.done;
}

function directoryOf(options: StartOptions): DataDirectory | null {
  const { dataDirectory: given } = options;
  if (given === undefined) return localDirectory(conninfoOf(options));
  return readGivenDirectory(given);
}

async function startLocalServer(path: string): Promise<void> {
  const restore = await findLaterRestore(path).catch((error: unknown) => {
    printStderr(`warning: ${uncheckedRestoreText(maskedMessageOf(error))}`);
    return null;
  });
  if (restore !== null) throw refused(`${restore.problem}; nothing was started`, restore.hints);
  if (!(await awaitLocalWorker(path)))
    throw refused(`no worker runs for the server in ${path}`, [
      `Start the worker on each host (${howTo('start-worker', localPlatform(path))}), then run this again.`,
    ]);
  printStderr(`starting the server in ${path}`);
  markStarting(path);
}

async function untilStarted(
  conninfo: string,
  isStarting: boolean,
  until: number,
  timeout: string,
): Promise<ClusterPoll> {
  let last = { problem: '', since: performance.now(), isShown: false };
  const wait = async (problem: string): Promise<void> => {
    const now = performance.now();
    if (now > until)
      throw new CommandFailure(
        exitCodes.timeout,
        `the cluster is not complete after ${timeout}: ${problem}`,
        [
          'pgkeeper status shows each node. A server starts only while its worker runs.',
          'If the hosts have new addresses, run pgkeeper set-address NAME=ADDRESS ... on each of them.',
        ],
      );
    if (problem !== last.problem) last = { problem, since: now, isShown: false };
    if (!last.isShown && now - last.since > explainAfterMs) {
      last.isShown = true;
      printStderr(`  waiting: ${problem}`);
    }
    await delay(pollMs);
  };
  for (let hasAnswered = false; ; ) {
    try {
      return await withSession(conninfo, async (session) => {
        hasAnswered = true;
        await sendRequest(session.client, { kind: 'start', token: newToken() });
        for (let completeAt = Number.POSITIVE_INFINITY; ; ) {
          const cluster = await pollWithReplicas(session);
          if (cluster === null) throw refused('no node is registered');
          const problem = startProblem(cluster);
          if (problem === null) completeAt = Math.min(completeAt, performance.now());
          const isSettled =
            pauseOf(cluster.registry) === null || performance.now() > completeAt + resumeTimeoutMs;
          if (problem === null && isSettled) return cluster;
          await wait(problem ?? 'the cluster is paused');
        }
      });
    } catch (error) {
      if (!isPassing(error)) throw error;
      if (!isStarting && !hasAnswered) throw noServer(error);
      await wait(messageOf(error));
    }
  }
}

/** A server that starts or rejoins refuses connections for a while, and ends its sessions. */
function isPassing(error: unknown): boolean {
  if (error instanceof ConnectionFailure)
    return !['auth', 'missing-database', 'tls', 'local'].includes(error.kind);
  return !(error instanceof CommandFailure) || error.exitCode === exitCodes.failed;
}

function noServer(error: unknown): CommandFailure {
  return new CommandFailure(exitCodes.cannotConnect, messageOf(error), [
    'No server that pgkeeper stop has stopped was found here. Run this on the host of a node, as root or as the owner of the server; -D names its data directory.',
    `A server that was stopped in another way is started in that way (${howTo('start-server', localPlatform())}).`,
  ]);
}

/** What the cluster still lacks, or null. */
function startProblem(cluster: ClusterPoll): string | null {
  const { registry } = cluster;
  const master = registry.master ?? '';
  const standbys = registry.nodes.filter(
    ({ kind, name }) => kind === 'node' && name !== master && !isInMaintenance(registry, name),
  );
  const silent = (cluster.replicas ?? []).find((replica) => answered(replica) === null);
  return (
    masterProblem(cluster, master) ??
    standbys.map(({ name }) => standbyProblem(cluster, name)).find((problem) => problem !== null) ??
    (silent === undefined ? null : `${silent.voter.name} does not answer`)
  );
}
