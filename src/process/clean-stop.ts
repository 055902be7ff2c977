/**
 * The clean stop of a master that hands over. Before it a file in the data directory says so: a worker that finds the server
 * stopped with that file there knows that it was no administrator, and brings it back as a standby.
 */
import { readFileSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import type pg from 'pg';
import { queryWithDeadline, withClient } from '../postgres/connect.js';
import { createFile, replaceFile } from './configuration-change.js';
import { lastValue, readConfigurationFile } from './configuration-file.js';
import { isCleanEnd, readControlFile } from './control-file.js';
import { endAllProcesses, endWalSenders, serverProcesses } from './processes.js';

const archivePollBoundMs = 5000;
const archiveBoundMs = 60_000;
/** Whoever has connected during the stop and says nothing would keep the postmaster for authentication_timeout. */
const lastProcessBoundMs = 1000;
const endBoundMs = 10_000;
/** pg_ctl looks ten times a second; the outage should not wait for that. */
const lookMs = 3;

function noteOf(dataDirectory: string): string {
  return join(dataDirectory, 'pgkeeper.handover');
}

export function forgetHandover(dataDirectory: string): void {
  rmSync(noteOf(dataDirectory), { force: true });
}

/** A server that was stopped for a handover which nobody brought to its end. A note from before its last start says nothing. */
export function wasHandingOver(dataDirectory: string): boolean {
  try {
    const started = statSync(join(dataDirectory, 'postmaster.opts')).mtimeMs;
    return statSync(noteOf(dataDirectory)).mtimeMs >= started;
  } catch {
    return false;
  }
}

export const startedByOthers =
  'somebody else has started the server since its stop; it can only be elected again';

/** By a worker or its guard. */
export function isMarkedFenced(dataDirectory: string): boolean {
  const { entries } = readConfigurationFile(join(dataDirectory, 'postgresql.auto.conf'));
  return lastValue(entries, 'pg_keeper.fenced') === 'on';
}

export const fencedMeanwhile = 'the server was fenced before it could be started as the master it was';

/**
 * Takes `standby.signal` away from a server whose handover is called off. Throws where somebody has started it since the stop: others have
 * taken that standby for one that stays so, and it may have followed another master. Asked again for one that is started in this very moment.
 * Throws, too, where the guard has fenced it while this worker stood still (I18).
 */
export function allowMasterAgain(dataDirectory: string): void {
  // A fence ends the handover; a mark beside one is of an earlier time.
  if (isMarkedFenced(dataDirectory) && !wasHandingOver(dataDirectory)) throw new Error(fencedMeanwhile);
  const signal = join(dataDirectory, 'standby.signal');
  const wasStarted = () =>
    serverProcesses(dataDirectory).length > 0 ||
    ['archive-recovery', 'shut-down-in-recovery'].includes(readControlFile(dataDirectory).state);
  if (!wasStarted()) {
    rmSync(signal, { force: true });
    if (!wasStarted()) return;
    replaceFile(signal, '');
  }
  throw new Error(startedByOthers);
}

export interface StopRequest {
  readonly dataDirectory: string;
  /** stop_command, where something else manages the server. */
  readonly byCommand: (() => Promise<void>) | null;
  readonly deadlineMs: number;
}

export interface CleanStop {
  /** Where the shutdown checkpoint begins. */
  readonly end: bigint;
  /** Nobody has started the server since. */
  holds(): boolean;
  /** Waits for its last processes, before the next start. A standby archives nothing: what is left to archive goes first, if it may. */
  untilGone(mayArchive: boolean): Promise<void>;
}

/**
 * Fast shutdown: sessions end, the shutdown checkpoint is written, walsenders send it before they go. Resolves as
 * soon as the server has written its end: no session is left then, none can come, and no WAL follows. Its last processes go by themselves.
 */
export async function stopCleanly({ dataDirectory, byCommand, deadlineMs }: StopRequest): Promise<CleanStop> {
  // It need not survive a loss of power: whoever boots the machine starts the server.
  forgetHandover(dataDirectory);
  createFile(noteOf(dataDirectory));
  const until = performance.now() + deadlineMs;
  const command = byCommand?.();
  const isAlive = command === undefined ? interrupt(dataDirectory) : underCommand(dataDirectory, command);
  for (;;) {
    const alive = isAlive();
    const end = writtenEnd(dataDirectory);
    // Read once more: the first look may have met the writing of it.
    if (end !== null && end === writtenEnd(dataDirectory))
      return {
        end,
        holds: () => writtenEnd(dataDirectory) === end,
        untilGone: (mayArchive) => untilGone(dataDirectory, mayArchive, command),
      };
    if (!alive) throw new Error(`the server ended as "${readControlFile(dataDirectory).state}"`);
    if (performance.now() > until) throw new Error(`the server does not stop within ${deadlineMs} ms`);
    await delay(lookMs);
  }
}

async function untilGone(dataDirectory: string, mayArchive: boolean, command?: Promise<void>): Promise<void> {
  // One whose standby does not answer would wait for wal_sender_timeout.
  if (mayArchive) endWalSenders(dataDirectory);
  for (const since = performance.now(); mayArchive; await delay(20)) {
    const left = serverProcesses(dataDirectory);
    const isArchiving = left.some(({ title }) => /^postgres: .*\barchiver\b/.test(title));
    if (left.length === 0 || performance.now() - since > (isArchiving ? archiveBoundMs : lastProcessBoundMs))
      break;
  }
  await endAllProcesses(dataDirectory, endBoundMs);
  // A stop_command may go on when the server has ended, and would stop the next one.
  await command?.catch(() => undefined);
}

/** Where the record of a clean end begins; null while the server runs, after any other end, and where nothing can be read. */
function writtenEnd(dataDirectory: string): bigint | null {
  try {
    const { state, checkpoint } = readControlFile(dataDirectory);
    return isCleanEnd(state) ? checkpoint : null;
  } catch {
    return null;
  }
}

/** Throws when the command has failed. */
function underCommand(dataDirectory: string, command: Promise<void>): () => boolean {
  const failures: unknown[] = [];
  command.catch((error: unknown) => failures.push(error));
  return () => {
    if (failures.length > 0) throw failures[0];
    return serverProcesses(dataDirectory).length > 0;
  };
}

/** Also true for a process of that number whose parent has not asked for it yet. */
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

/** Returns whether the postmaster is still there: to look through all processes costs more than the server has left to do. */
function interrupt(dataDirectory: string): () => boolean {
  const [pid = ''] = readFileSync(join(dataDirectory, 'postmaster.pid'), 'utf8').split('\n');
  const postmaster = serverProcesses(dataDirectory).find((one) => one.pid === Number(pid));
  if (postmaster === undefined) throw new Error('the server does not run');
  process.kill(postmaster.pid, 'SIGINT');
  return () => isAlive(postmaster.pid);
}

/** More files than that are not archived in the time that a stop has. */
const mostUnarchived = 10;

/** On a fresh connection, so that no vote waits for it. Fails where the server could not stop soon. */
export async function checkpointNow(conninfo: string, deadlineMs: number): Promise<void> {
  return withClient(
    conninfo,
    {
      applicationName: 'pgkeeper checkpoint',
      connectTimeoutMs: 10_000,
    },
    async (client) => {
      // The deadline here is long on purpose, and no setting of the server is to cut it short.
      await client.query('set statement_timeout = 0');
      await queryWithDeadline(client, 'checkpoint', [], deadlineMs);
      const waiting = await unarchived(client);
      if (waiting > mostUnarchived)
        throw new Error(
          `${waiting} WAL files wait to be archived, and the server stops only when they are: is archive_command slow, or does it fail?`,
        );
    },
  );
}

/** 0 also where this role may not look. */
async function unarchived(client: pg.Client): Promise<number> {
  try {
    const { rows } = await queryWithDeadline(
      client,
      `select count(*)::int as files from pg_ls_archive_statusdir() where name like '%.ready'`,
      [],
      archivePollBoundMs,
    );
    return (rows[0] as { readonly files: number } | undefined)?.files ?? 0;
  } catch {
    return 0;
  }
}
