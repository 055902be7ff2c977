/**
 * The server of this host is down, and an operator asks for the cluster: what the data directory tells, and the same look through
 * a node that its worker has remembered (pgkeeper.nodes). Reads only.
 */
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { maskConninfo, withKeywords } from '../../core/formats/conninfo.js';
import { targetOf } from '../../postgres/connect.js';
import { isSilence } from '../../postgres/failure.js';
import { lastValue } from '../../process/configuration-file.js';
import { readControlFile } from '../../process/control-file.js';
import { type DataDirectory, localConninfo, readDataDirectory } from '../../process/data-directory.js';
import { type KnownNode, knownNodes } from '../../process/known-nodes.js';
import { serverProcesses } from '../../process/processes.js';
import { workerRuns } from '../../process/single-worker.js';
import { textOf } from '../../process/text-of.js';
import {
  ConnectionFailure,
  connect,
  describeTarget,
  hostsOf,
  type Session,
  withSession,
} from '../connection/session.js';
import { isAddressHere } from '../connection/this-host.js';
import { CommandFailure } from '../terminal/exit-codes.js';
import { say } from '../terminal/output.js';
import { type ClusterPoll, pollCluster } from './cluster-poll.js';

export interface PollFrom {
  /** Null when no node is registered. */
  readonly cluster: ClusterPoll | null;
  /** Empty where the server asked has answered; else why not, and who sees what follows. */
  readonly notes: readonly string[];
}

/** Where these and the environment name none, it is not known which data directory a port of this host belongs to. */
const workerEnvironment = '/etc/pgkeeper.env';
const debianClusters = '/etc/postgresql';
/** For each of the other nodes; they are asked at once. */
const connectSeconds = '3';

/** From the server asked, or, where that is the one of this host and down, from another node that it knew. */
export async function pollFromAnywhere(conninfo: string): Promise<PollFrom> {
  let asked: Session;
  try {
    asked = await connect(conninfo);
  } catch (error) {
    // One that refuses to let us in is not down.
    if (!(error instanceof ConnectionFailure) || !isSilence(error.kind)) throw error;
    if (hostsOf(conninfo).length > 1 || !isThisHost(conninfo)) throw error;
    const directory = ownDirectory(conninfo);
    if (directory === null)
      throw new CommandFailure(error.exitCode, error.message, [...error.hints, unknownDirectory]);
    if (serverProcesses(directory.path).length > 0) throw error;
    return await pollFromElsewhere(directory, error);
  }
  try {
    return { cluster: await pollCluster(asked), notes: [] };
  } finally {
    await asked.client.end().catch(() => undefined);
  }
}

/** As a failure is reported (main.ts), with what follows on stdout. */
export function sayNotes(notes: readonly string[]): void {
  const [failure, ...facts] = notes;
  if (failure === undefined) return;
  for (const line of [`pgkeeper: ${failure}`, ...facts.map((fact) => `  ${fact}`), ''])
    say(maskConninfo(line));
}

async function pollFromElsewhere(directory: DataDirectory, failure: CommandFailure): Promise<PollFrom> {
  const { path, contents } = directory;
  const name =
    lastValue(contents.entries, 'pg_keeper.node_name') ?? process.env['PGKEEPER_NODE_NAME'] ?? null;
  const hasWorker = await workerRuns(path);
  const facts = [
    `It is the server${name === null ? '' : ` of ${name}`} in ${path}, and it is down: ${pastOf(directory)}.`,
    hasWorker
      ? 'Its worker runs: journalctl -u pgkeeper, and pgkeeper-start.log in that directory, say more.'
      : 'No worker runs beside it.',
  ];
  const others = knownNodes(path).filter((node) => node.name !== name);
  for (const node of await answering(others)) {
    const cluster = await lookThrough(node, name === null ? null : { name, hasWorker, isWritable: false });
    if (cluster === null) continue;
    const isOut = name !== null && !cluster.registry.nodes.some((one) => one.name === name);
    const notes = [
      failure.message,
      ...facts,
      ...(isOut ? [outOfClusterText] : []),
      `What follows is what ${node.name} (${describeTarget(node.conninfo)}) sees.`,
    ];
    return { cluster, notes };
  }
  const silent = others.map((node) => node.name).join(', ');
  throw new CommandFailure(failure.exitCode, failure.message, [
    ...facts,
    ...(silent === '' ? [] : [`The other nodes that it knew do not answer either: ${silent}.`]),
  ]);
}

const unknownDirectory =
  'Is that a server of this host? With PGDATA set to its data directory, other nodes are asked instead.';

const outOfClusterText =
  'It is no node any more: do not start it as it is. pgkeeper clone makes a new standby of it (docs/tasks.md, "A host is gone for good").';

/** In the order in which they were registered. */
async function answering(nodes: readonly KnownNode[]): Promise<readonly KnownNode[]> {
  const bounded = nodes.map((node) => ({
    ...node,
    conninfo: withKeywords(node.conninfo, { connect_timeout: connectSeconds }),
  }));
  const found = await Promise.all(
    bounded.map((node) => withSession(node.conninfo, async () => node).catch(() => null)),
  );
  return found.filter((node) => node !== null);
}

function lookThrough(
  { conninfo }: KnownNode,
  own: Parameters<typeof pollCluster>[1],
): Promise<ClusterPoll | null> {
  return withSession(conninfo, (session) => pollCluster(session, own)).catch(() => null);
}

/** How it ended, and what it would come up as. */
function pastOf({ path, contents }: DataDirectory): string {
  const isFenced = lastValue(contents.entries, 'pg_keeper.fenced') !== undefined;
  const isStandby = existsSync(join(path, 'standby.signal'));
  const start = isStandby ? `as a standby${isFenced ? ' that follows nobody yet' : ''}` : 'as a master';
  return `${endOf(path)}; started, it comes up ${start}`;
}

function endOf(path: string): string {
  try {
    const { state } = readControlFile(path);
    if (state === 'shut-down') return 'it was shut down as a master';
    if (state === 'shut-down-in-recovery') return 'it was shut down as a standby';
    if (state === 'in-production')
      return 'it ended as a master without a shutdown (crash, kill, loss of power)';
    if (state === 'archive-recovery')
      return 'it ended as a standby without a shutdown (crash, kill, loss of power)';
    return 'it ended while it was starting or stopping';
  } catch {
    return 'its control file cannot be read';
  }
}

/** The data directory of the server that a conninfo of this host leads to. Null where it is not known. */
function ownDirectory(conninfo: string): DataDirectory | null {
  const { port } = targetOf(conninfo);
  for (const place of places()) {
    const directory = readDataDirectory(place);
    if (typeof directory !== 'string' && targetOf(localConninfo(directory)).port === port) return directory;
  }
  return null;
}

function isThisHost(conninfo: string): boolean {
  const { host } = targetOf(conninfo);
  return process.platform === 'linux' && isAddressHere(host);
}

function places(): readonly string[] {
  const { PGDATA: ofServer, PGKEEPER_DATA_DIRECTORY: ofWorker } = process.env;
  const inUnit = /^PGKEEPER_DATA_DIRECTORY=["']?([^"'\n]+)/m.exec(textOf(workerEnvironment))?.[1];
  const debian = foldersIn(debianClusters).flatMap((version) => foldersIn(version));
  return [ofServer, ofWorker, inUnit, ...debian].flatMap((place) => place || []);
}

function foldersIn(folder: string): readonly string[] {
  try {
    return readdirSync(folder).map((name) => join(folder, name));
  } catch {
    return [];
  }
}
