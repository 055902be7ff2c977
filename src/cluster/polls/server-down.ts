/**
 * Polls the cluster through another node when the requested server is down. For a local server, the data
 * directory gives its last state and the other nodes (pgkeeper.nodes). Changes nothing.
 */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { maskConninfo, withKeywords } from '../../core/formats/conninfo.js';
import { replicasOf } from '../../core/model/replicas.js';
import { parseTarget } from '../../postgres/client/connect.js';
import { isSilence } from '../../postgres/client/failure.js';
import { lastValue } from '../../process/configuration-file.js';
import { readControlHead } from '../../process/control-file.js';
import { type DataDirectory, findDataDirectory, localConninfo } from '../../process/data-directory.js';
import { type KnownNode, knownNodes } from '../../process/known-nodes.js';
import { hasFinishedStartup } from '../../process/pid-file.js';
import { localPlatform } from '../../process/platform.js';
import { hasServerProcess } from '../../process/processes.js';
import { workerRuns } from '../../process/single-worker.js';
import { isMarkedStopped } from '../../process/stop-mark.js';
import { isUpgrading } from '../../process/upgrade-journal.js';
import { CommandFailure } from '../../terminal/exit-codes.js';
import { printStderr } from '../../terminal/output.js';
import { messageOf } from '../../text/error-text.js';
import { howTo } from '../../text/platform-advice.js';
import { dataPathsInEnvironment, dataPathsOnHost } from '../connection/local-data-paths.js';
import { ConnectionFailure, describeTarget, splitHosts, withReusedSession } from '../connection/session.js';
import { isAddressHere } from '../connection/this-host.js';
import { type ClusterPoll, pollCluster, pollWithReplicas } from './cluster-poll.js';
import { findLatestLog } from './latest-log.js';

export interface PollFrom {
  /** Null when no node is registered. */
  readonly cluster: ClusterPoll | null;
  /** Empty if the requested server answered. Otherwise why it did not, and which node answered instead. */
  readonly notes: readonly string[];
}

/** The connect_timeout for the other nodes, which are tried in parallel. */
const connectSeconds = '3';

/** Polls through the requested server. If that is a local server, and down or too slow, uses another node that it knew. */
export async function pollFromAnywhere(conninfo: string): Promise<PollFrom> {
  try {
    return { cluster: await withReusedSession(conninfo, pollWithReplicas), notes: [] };
  } catch (error) {
    if (!(error instanceof ConnectionFailure)) throw error;
    // A server that cannot start is "starting up" during each attempt. One that rejects the login is not down.
    const startsOrStops = error.kind === 'starting-up' || error.kind === 'shutting-down';
    if (!startsOrStops && !isSilence(error.kind)) throw error;
    if (splitHosts(conninfo).length > 1 || !isThisHost(conninfo)) throw error;
    const directory = localDirectory(conninfo);
    if (directory === null)
      throw startsOrStops
        ? error
        : new CommandFailure(error.exitCode, error.message, [...error.hints, unknownDirectory]);
    if (!startsOrStops) {
      if (!hasServerProcess(directory.path)) return await pollFromElsewhere(directory, error);
      if (error.kind !== 'timeout' && hasFinishedStartup(directory.path)) throw error;
    }
    const others = knownNodes(directory.path).filter(({ name }) => name !== nodeNameOf(directory));
    return await pollThroughOthers(others, error);
  }
}

/** Like pollFromAnywhere. If that fails, polls through one of `others`, which an earlier poll has found. */
export async function pollWithFallback(conninfo: string, others: readonly KnownNode[]): Promise<PollFrom> {
  try {
    return await pollFromAnywhere(conninfo);
  } catch (error) {
    return await pollThroughOthers(others, error);
  }
}

/** Throws `error` if no other node answers either. */
async function pollThroughOthers(others: readonly KnownNode[], error: unknown): Promise<PollFrom> {
  for (const node of await answering(others)) {
    const cluster = await pollThrough(node, null);
    if (cluster !== null) return { cluster, notes: [messageOf(error), viewText(node)] };
  }
  throw error;
}

function nodeNameOf({ contents }: DataDirectory): string | null {
  return lastValue(contents.entries, 'pg_keeper.node_name') ?? process.env['PGKEEPER_NODE_NAME'] ?? null;
}

function viewText({ name, conninfo }: KnownNode): string {
  return `Showing the view of ${name} (${describeTarget(conninfo)}).`;
}

/** Prints the notes on stderr, in the format of an error (main.ts). */
export function printNotes(notes: readonly string[]): void {
  const [failure, ...facts] = notes;
  if (failure === undefined) return;
  for (const line of [`pgkeeper: ${failure}`, ...facts.map((fact) => `  ${fact}`), ''])
    printStderr(maskConninfo(line));
}

async function pollFromElsewhere(directory: DataDirectory, failure: CommandFailure): Promise<PollFrom> {
  const { path } = directory;
  const name = nodeNameOf(directory);
  const hasWorker = await workerRuns(path);
  const log = await findLatestLog(directory);
  const facts = [
    `The server${name === null ? '' : ` of ${name}`} in ${path} is down: ${lastStateOf(directory)}.`,
    ...(isMarkedStopped(path) ? [stoppedText] : []),
    ...(isUpgrading(path)
      ? ['A major upgrade is under way. To see its progress, run pgkeeper upgrade again.']
      : []),
    ...(log === null ? [] : [`Its log is ${log}.`]),
    hasWorker
      ? `Its worker is running. See ${howTo('worker-log', localPlatform(path))}.`
      : 'Its worker is not running.',
  ];
  const others = knownNodes(path).filter((node) => node.name !== name);
  for (const node of await answering(others)) {
    const cluster = await pollThrough(node, name === null ? null : { name, hasWorker, isWritable: false });
    if (cluster === null) continue;
    const known = [...cluster.registry.nodes, ...replicasOf(cluster.registry)];
    const isRemoved = name !== null && !known.some((one) => one.name === name);
    const notes = [failure.message, ...facts, ...(isRemoved ? [removedText] : []), viewText(node)];
    return { cluster, notes };
  }
  const silent = others.map((node) => node.name).join(', ');
  throw new CommandFailure(failure.exitCode, failure.message, [
    ...facts,
    ...(silent === '' ? [] : [`The other known nodes do not answer either: ${silent}.`, movedText]),
  ]);
}

const movedText =
  'If the hosts have new addresses, run pgkeeper set-address NAME=ADDRESS ... on each of them.';

const stoppedText = 'pgkeeper stop has stopped the cluster. To start it, run pgkeeper start.';

/** Replaces the hints of a failed connection if `pgkeeper stop` is its cause. */
export function withStopHint(error: unknown, dataDirectory: string | null): unknown {
  const isStopped = dataDirectory !== null && isMarkedStopped(dataDirectory);
  return isStopped && error instanceof ConnectionFailure && isSilence(error.kind)
    ? new CommandFailure(error.exitCode, error.message, [stoppedText])
    : error;
}

const unknownDirectory =
  'If that is a local server, also set PGDATA to its data directory. pgkeeper then asks the other nodes instead.';

const removedText =
  'It was removed from the cluster: do not start it with its old data. Use pgkeeper join --force to make it a standby again (docs/remove-node.md).';

/** Returns the reachable nodes, in order of registration. */
async function answering(nodes: readonly KnownNode[]): Promise<readonly KnownNode[]> {
  const bounded = nodes.map((node) => ({
    ...node,
    conninfo: withKeywords(node.conninfo, { connect_timeout: connectSeconds }),
  }));
  const found = await Promise.all(
    bounded.map((node) => withReusedSession(node.conninfo, async () => node).catch(() => null)),
  );
  return found.filter((node) => node !== null);
}

function pollThrough(
  { conninfo }: KnownNode,
  own: Parameters<typeof pollCluster>[1],
): Promise<ClusterPoll | null> {
  return withReusedSession(conninfo, (session) => pollCluster(session, own, true)).catch(() => null);
}

/** Describes how the server stopped, and in which role it would start. */
function lastStateOf({ path, contents }: DataDirectory): string {
  const isFenced = lastValue(contents.entries, 'pg_keeper.fenced') !== undefined;
  const isStandby = existsSync(join(path, 'standby.signal'));
  const start = isStandby ? `as a standby${isFenced ? ' that is fenced' : ''}` : 'as a master';
  return `${endOf(path)}; it would start ${start}`;
}

function endOf(path: string): string {
  try {
    const { state } = readControlHead(path);
    if (state === 'shut-down') return 'it was shut down as a master';
    if (state === 'shut-down-in-recovery') return 'it was shut down as a standby';
    if (state === 'in-production')
      return 'it stopped as a master without a clean shutdown (crash, kill or power loss)';
    if (state === 'archive-recovery')
      return 'it stopped as a standby without a clean shutdown (crash, kill or power loss)';
    return 'it was interrupted during startup or shutdown';
  } catch {
    return 'its control file cannot be read';
  }
}

/** Finds the data directory of the local server that `conninfo` points to, or returns null. */
export function localDirectory(conninfo: string): DataDirectory | null {
  const { port } = parseTarget(conninfo);
  for (const path of [...dataPathsInEnvironment(), ...dataPathsOnHost()]) {
    const directory = findDataDirectory(path);
    if (directory !== null && parseTarget(localConninfo(directory)).port === port) return directory;
  }
  return null;
}

export function isThisHost(conninfo: string): boolean {
  const { host } = parseTarget(conninfo);
  return process.platform === 'linux' && isAddressHere(host);
}
