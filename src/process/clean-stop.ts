/**
 * Stops a master cleanly for a handover. A marker file is first created in the data directory. A worker that
 * finds the server stopped with that file knows that no operator stopped it, and restarts it as a standby.
 */

import { readFileSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import type pg from 'pg';
import { queryWithTimeout, withClient } from '../postgres/client/connect.js';
import { formatDuration } from '../text/duration.js';
import { createFile } from './configuration-change.js';
import { lastValue, readConfigurationFile } from './configuration-file.js';
import { isCleanEnd, readControlFile, readControlHead } from './control-file.js';
import { forgetHandover, handoverMarkerOf } from './fence-files.js';
import { flush, replaceFile } from './files/durable.js';
import { endAllProcesses } from './kill.js';
import { readPidFile } from './pid-file.js';
import { findServerProcess, hasServerProcess, serverProcesses } from './processes.js';
import { endLogicalWalSenders, endWalSenders } from './terminate.js';

const archivePollTimeoutMs = 5000;
const archiveTimeoutMs = 60_000;
/** A silent client that connected during the stop would keep the postmaster up for authentication_timeout. */
const lastProcessTimeoutMs = 1000;
const endTimeoutMs = 10_000;
/**
 * The shutdown checkpoint waits until every logical consumer has confirmed all WAL, which some never do. After
 * this time their walsenders are terminated. The consumers get the rest from the next master.
 */
export const consumerTimeoutMs = 300;
/** pg_ctl polls only ten times a second, which would lengthen the outage. */
const pollMs = 3;

/**
 * Was the server stopped for a handover that never finished? A marker older than its last start is ignored.
 */
export function wasHandingOver(dataDirectory: string): boolean {
  try {
    const started = statSync(join(dataDirectory, 'postmaster.opts')).mtimeMs;
    return statSync(handoverMarkerOf(dataDirectory)).mtimeMs >= started;
  } catch {
    return false;
  }
}

export const startedByOthers =
  'somebody else has started the server since it was stopped; it can become master again only by an election';

/** Has a worker or its guard fenced this server? */
export function isMarkedFenced(dataDirectory: string): boolean {
  const { entries } = readConfigurationFile(join(dataDirectory, 'postgresql.auto.conf'));
  return lastValue(entries, 'pg_keeper.fenced') === 'on';
}

export const fencedMeanwhile = 'the server was fenced before it could be restarted as master';

/**
 * Removes `standby.signal` from a server whose handover was cancelled.
 *
 * Throws if somebody has started the server since the stop: other nodes have assumed that it stays a standby,
 * and it may have followed another master. The check is repeated after the removal, to catch a concurrent
 * start. Also throws if the guard fenced the server while this worker hung (I18).
 */
export function allowMasterAgain(dataDirectory: string): void {
  // Fencing removes the handover marker. If both are present, the fence is from before this handover.
  if (isMarkedFenced(dataDirectory) && !wasHandingOver(dataDirectory)) throw new Error(fencedMeanwhile);
  const signal = join(dataDirectory, 'standby.signal');
  const wasStarted = () =>
    hasServerProcess(dataDirectory) ||
    ['archive-recovery', 'shut-down-in-recovery'].includes(readControlHead(dataDirectory).state);
  if (!wasStarted()) {
    rmSync(signal, { force: true });
    if (!wasStarted()) return flush(dataDirectory);
    replaceFile(signal, '');
  }
  throw new Error(startedByOthers);
}

export interface StopRequest {
  readonly dataDirectory: string;
  /** Runs stop_command. Null unless something else manages the server. */
  readonly byCommand: (() => Promise<void>) | null;
  readonly timeoutMs: number;
  /** The pids of the logical walsenders, from checkpointNow. */
  readonly consumers: readonly number[];
}

export interface CleanStop {
  /** Where the shutdown checkpoint begins. */
  readonly end: bigint;
  /** True if nobody has started the server since the stop. */
  holds(): boolean;
  /**
   * Waits for the last server processes to exit, before the next start. With `mayArchive` the archiver gets
   * time to finish, because a standby archives nothing.
   */
  untilGone(mayArchive: boolean): Promise<void>;
}

/**
 * Does a fast shutdown: sessions end, the shutdown checkpoint is written, and walsenders send it and exit.
 * Resolves as soon as pg_control shows the shutdown. By then no session is left, none can start, and no more
 * WAL follows. The remaining processes exit by themselves.
 */
export async function stopCleanly(request: StopRequest): Promise<CleanStop> {
  const { dataDirectory, byCommand, timeoutMs, consumers } = request;
  // The marker need not survive a power failure, because the server is started when the host boots.
  forgetHandover(dataDirectory);
  createFile(handoverMarkerOf(dataDirectory));
  const until = performance.now() + timeoutMs;
  const command = byCommand?.();
  const isAlive = command === undefined ? interrupt(dataDirectory) : underCommand(dataDirectory, command);
  let consumersEndAt = performance.now() + consumerTimeoutMs;
  for (;;) {
    const alive = isAlive();
    const end = writtenEnd(dataDirectory);
    // Read twice, because the first read may have overlapped the write of pg_control.
    if (end !== null && end === writtenEnd(dataDirectory))
      return {
        end,
        holds: () => writtenEnd(dataDirectory) === end,
        untilGone: (mayArchive) => untilGone(dataDirectory, mayArchive, command),
      };
    if (!alive)
      throw new Error(
        `the server exited without a clean shutdown (pg_control state "${readControlHead(dataDirectory).state}")`,
      );
    if (performance.now() > until)
      throw new Error(`the server did not stop within shutdown_timeout (${formatDuration(timeoutMs)})`);
    if (performance.now() > consumersEndAt) {
      await endLogicalWalSenders(dataDirectory, consumers);
      consumersEndAt = performance.now() + consumerTimeoutMs;
    }
    await delay(pollMs);
  }
}

async function untilGone(dataDirectory: string, mayArchive: boolean, command?: Promise<void>): Promise<void> {
  // A walsender whose standby does not answer would wait for wal_sender_timeout.
  if (mayArchive) await endWalSenders(dataDirectory);
  for (const since = performance.now(); mayArchive; await delay(20)) {
    const left = serverProcesses(dataDirectory);
    const isArchiving = left.some(({ title }) => /^postgres: .*\barchiver\b/.test(title));
    if (
      left.length === 0 ||
      performance.now() - since > (isArchiving ? archiveTimeoutMs : lastProcessTimeoutMs)
    )
      break;
  }
  await endAllProcesses(dataDirectory, endTimeoutMs);
  // A stop_command may still be running after the server has exited, and would stop the restarted server.
  await command?.catch(() => undefined);
}

/** Where the shutdown checkpoint begins. Null unless pg_control is readable and shows a clean shutdown. */
function writtenEnd(dataDirectory: string): bigint | null {
  try {
    const { state, checkpoint } = readControlFile(dataDirectory);
    return isCleanEnd(state) ? checkpoint : null;
  } catch {
    return null;
  }
}

/** Returns a test of whether the server is alive. The test throws once the command has failed. */
function underCommand(dataDirectory: string, command: Promise<void>): () => boolean {
  const failures: unknown[] = [];
  command.catch((error: unknown) => failures.push(error));
  return () => {
    if (failures.length > 0) throw failures[0];
    return hasServerProcess(dataDirectory);
  };
}

/** On Linux a zombie counts as dead. Elsewhere it counts as alive until its parent reaps it. */
function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
  } catch (error) {
    return (error as NodeJS.ErrnoException).code !== 'ESRCH';
  }
  try {
    return !/^\d+ \(.*\) [ZX]/s.test(readFileSync(`/proc/${pid}/stat`, 'utf8'));
  } catch {
    return process.platform !== 'linux';
  }
}

/**
 * Asks for a fast shutdown, and returns a test of whether the postmaster is alive. The test checks one pid,
 * because a scan of all processes takes longer than the rest of the shutdown.
 */
function interrupt(dataDirectory: string): () => boolean {
  const { pid } = readPidFile(dataDirectory);
  const postmaster = pid === null ? null : findServerProcess(dataDirectory, pid);
  if (postmaster === null) throw new Error('the server is not running');
  process.kill(postmaster.pid, 'SIGINT');
  return () => isAlive(postmaster.pid);
}

/** More WAL files than this cannot be archived in the time allowed for a stop. */
const maxUnarchived = 10;

const consumersSql = `select active_pid as pid from pg_replication_slots where slot_type = 'logical' and active`;

/**
 * Runs CHECKPOINT on a new connection, so that it delays no vote. Throws if a stop would be slow. Returns the
 * pids of the logical walsenders, because a server that is shutting down cannot be asked for them.
 */
export async function checkpointNow(conninfo: string, timeoutMs: number): Promise<readonly number[]> {
  return withClient(
    conninfo,
    {
      applicationName: 'pgkeeper checkpoint',
      connectTimeoutMs: 10_000,
    },
    async (client) => {
      // The deadline is long on purpose, and the server's statement_timeout must not shorten it.
      await client.query('set statement_timeout = 0');
      await queryWithTimeout(client, 'checkpoint', [], timeoutMs);
      const waiting = await unarchived(client);
      if (waiting > maxUnarchived)
        throw new Error(
          `${waiting} WAL files wait to be archived, which would delay the shutdown; check whether archive_command is slow or failing`,
        );
      return consumersOf(client, timeoutMs);
    },
  );
}

/** The pids of the logical walsenders. Empty if the server does not answer. */
export function logicalConsumers(conninfo: string): Promise<readonly number[]> {
  const options = { applicationName: 'pgkeeper', connectTimeoutMs: archivePollTimeoutMs };
  return withClient(conninfo, options, (client) => consumersOf(client, archivePollTimeoutMs)).catch(() => []);
}

export async function consumersOf(client: pg.Client, timeoutMs: number): Promise<readonly number[]> {
  const { rows } = await queryWithTimeout(client, consumersSql, [], timeoutMs);
  return rows.map(({ pid }) => Number(pid));
}

/** Counts the .ready files. Returns 0 if this role may not list them. */
async function unarchived(client: pg.Client): Promise<number> {
  try {
    const { rows } = await queryWithTimeout(
      client,
      `select count(*)::int as files from pg_ls_archive_statusdir() where name like '%.ready'`,
      [],
      archivePollTimeoutMs,
    );
    return (rows[0] as { readonly files: number } | undefined)?.files ?? 0;
  } catch {
    return 0;
  }
}
