/**
 * The worker between `pgkeeper stop` and `pgkeeper start`. It takes no part in the cluster, so the other nodes
 * see the same as when a worker is stopped during a pause. It waits for a reason to start its server.
 */

import { once } from 'node:events';
import { setTimeout as delay } from 'node:timers/promises';
import { holdNames } from '../core/model/types.js';
import type { Logger } from '../logging.js';
import { queryWithTimeout, withClient } from '../postgres/client/connect.js';
import { readRequests } from '../postgres/reports/restart-request.js';
import { findLaterRestore, uncheckedRestoreText } from '../process/archive/later-restore.js';
import type { KnownNode } from '../process/known-nodes.js';
import { readPidFile } from '../process/pid-file.js';
import { runningPostmaster } from '../process/postmaster.js';
import type { ServerControl } from '../process/server-control.js';
import { leaveSignal } from '../process/single-worker.js';
import { isMarkedStopped, markStarting } from '../process/stop-mark.js';
import type { Settings } from '../settings/settings.js';
import { maskedMessageOf } from '../text/error-text.js';
import { type Host, stopSignals } from './worker-host.js';

const localPollMs = 200;
const othersPollMs = 1000;
const timeoutMs = 2000;
const stopTimeoutMs = 3_600_000;
/** The worker must be back soon after its server, however long that replays WAL. */
const startTimeoutMs = 5000;

interface StoppedNode {
  readonly nodeName: string;
  readonly dataDirectory: string;
  readonly control: ServerControl;
  readonly logger: Pick<Logger, 'info' | 'warn'>;
}

/** Resolves with true when the cluster starts again, and with false when a signal ends the worker. */
export function whileStopped(host: Host, settings: Settings, stopsServer: boolean): Promise<boolean> {
  const { nodeName } = settings;
  const node: StoppedNode = { ...host, nodeName, dataDirectory: settings.dataDirectory ?? '' };
  return outsideCluster(
    host,
    settings,
    { title: 'stopped', status: 'stopped by pgkeeper stop' },
    async () => {
      if (stopsServer) await stopForCluster(node);
      await untilClusterStarts(node);
    },
  );
}

/** Keeps systemd and liveness probes content during `work`. Resolves with true after it, and with false when a signal comes first. */
export async function outsideCluster(
  { service }: Host,
  { nodeName, http }: Settings,
  { title, status }: { readonly title: string; readonly status: string },
  work: () => Promise<void>,
): Promise<boolean> {
  process.title = `pg_keeper: ${nodeName} (${title})`;
  service.status(`${nodeName} (${status})`);
  service.ready();
  if (service.watchdogMs !== null) service.setWatchdog(service.watchdogMs);
  const endWatch = service.watch(() => true);
  const listening = new AbortController();
  const signalled = [...stopSignals, leaveSignal].map((name) =>
    once(process, name, { signal: listening.signal }).then(
      () => false,
      () => false,
    ),
  );
  try {
    const { withLivenessOnly } = await import('../http/liveness-only.js');
    return await withLivenessOnly(http, status, () => Promise.race([work().then(() => true), ...signalled]));
  } finally {
    listening.abort();
    endWatch();
  }
}

async function stopForCluster({ control, logger }: StoppedNode): Promise<void> {
  logger.info('stopping the local PostgreSQL server, as requested by pgkeeper stop');
  await control.prepareRejoin().catch(() => undefined);
  await control.stop('fast', stopTimeoutMs).catch((error: unknown) => logger.warn(maskedMessageOf(error)));
}

/** Resolves when the node is to take part again. Its server has been started by then, if it can start. */
async function untilClusterStarts(node: StoppedNode): Promise<void> {
  const { dataDirectory, logger } = node;
  logger.info('the cluster is stopped; waiting for pgkeeper start');
  let isCalled = false;
  const watchOthers = async (): Promise<void> => {
    for (; !isCalled; await delay(othersPollMs, undefined, { ref: false }))
      if ((await sightsOfOthers(node)).some(callsForStart)) isCalled = true;
  };
  void watchOthers();
  while (!isCalled && isMarkedStopped(dataDirectory) && !(await isUp(dataDirectory)))
    await delay(localPollMs);
  isCalled = true;
  await whileReplaced(node);
  markStarting(dataDirectory);
  await startAgain(node);
}

const callsForStart = ({ knowsNode, asksForStart, isMaster, isPaused }: ServerState): boolean =>
  knowsNode && (asksForStart || (isMaster && !isPaused));

/**
 * Keeps the server down if a restored cluster has taken this one's place, also after a reboot. Two old nodes would
 * be a majority, and archive beside that cluster. A repository that cannot be read must not prevent a start.
 */
async function whileReplaced({ dataDirectory, control, logger }: StoppedNode): Promise<void> {
  const restore = await findLaterRestore(dataDirectory).catch((error: unknown) => {
    logger.warn(uncheckedRestoreText(maskedMessageOf(error)));
    return null;
  });
  if (restore === null) return;
  logger.warn(`${restore.problem}, so the server stays down. ${restore.hints.join(' ')}`);
  for (; isMarkedStopped(dataDirectory); await delay(othersPollMs))
    if (await isUp(dataDirectory))
      await control
        .stop('fast', stopTimeoutMs)
        .catch((error: unknown) => logger.warn(maskedMessageOf(error)));
}

/** Starts a server that was stopped during a pause, in the role that it had. */
export async function startAgain(node: StoppedNode): Promise<void> {
  const { dataDirectory, control, logger } = node;
  if (await isUp(dataDirectory)) return;
  logger.info('the cluster starts: starting the local PostgreSQL server');
  try {
    const server = await control.inspect();
    // An operator may have promoted another node meanwhile.
    const wasMaster = server.kind === 'stopped' && !server.standbySignal;
    if (wasMaster && (await sightsOfOthers(node)).some(({ isMaster }) => isMaster))
      control.markFenced(holdNames);
    await control.startAsItIs(startTimeoutMs);
  } catch (error) {
    logger.warn(`could not start the local PostgreSQL server: ${maskedMessageOf(error)}`);
  }
}

async function isUp(dataDirectory: string): Promise<boolean> {
  const runs = (await runningPostmaster(dataDirectory).catch(() => null)) !== null;
  return runs && readPidFile(dataDirectory).status !== 'stopping';
}

interface ServerState {
  /** False for a restored cluster that has the old password and one of the old addresses. */
  readonly knowsNode: boolean;
  readonly asksForStart: boolean;
  readonly isMaster: boolean;
  readonly isPaused: boolean;
}

const sightSql = `select not pg_is_in_recovery() as "isMaster", pause = 'on' as "isPaused",
  $1::text is null or exists (select from pgkeeper.node_info where name = $1) as "knowsNode" from pgkeeper.cluster_plan`;

function sightsOfOthers({ control, nodeName }: StoppedNode): Promise<readonly ServerState[]> {
  const nodes = control.nodes();
  // A replica is not among the nodes.
  const ownName = nodes.some(({ name }) => name === nodeName) ? nodeName : null;
  return Promise.all(nodes.flatMap((one) => (one.name === nodeName ? [] : sightOf(one, ownName))));
}

function sightOf({ conninfo }: KnownNode, ownName: string | null): Promise<ServerState> {
  const options = { applicationName: 'pgkeeper stopped', connectTimeoutMs: timeoutMs };
  return withClient(conninfo, options, async (client) => ({
    asksForStart: (await readRequests(client)).some(({ kind }) => kind === 'start'),
    ...((await queryWithTimeout(client, sightSql, [ownName], timeoutMs)).rows[0] as Omit<
      ServerState,
      'asksForStart'
    >),
  })).catch(() => ({ knowsNode: false, asksForStart: false, isMaster: false, isPaused: false }));
}
