/**
 * Runs pg_rewind. Checks its preconditions before anything changes, keeps a marker file while the data are
 * being changed, and preserves the local configuration and logs.
 */

import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { formatLsn, parseLsn } from '../../core/formats/lsn.js';
import { since } from '../../core/formats/postgres-versions.js';
import { noArchiveFile } from '../../core/formats/restore-command.js';
import { parseTarget } from '../../postgres/client/connect.js';
import { messageOf } from '../../text/error-text.js';
import { recoveryReadsArchive } from '../archive/archive-access.js';
import { configuredArchive } from '../archive/archive-command.js';
import { dropReadyFilesOfSource } from '../archive/pending-wal.js';
import { lastValue } from '../configuration-file.js';
import { findDataDirectory } from '../data-directory.js';
import { moveEntry, removeEntry, replaceFile } from '../files/durable.js';
import type { KnownNode } from '../known-nodes.js';
import { readFileOrEmpty } from '../read-file-or-empty.js';
import { describeFailure, runProgram } from '../run-command.js';
import { type ProgramAccess, withProgramAccess } from '../secrets.js';
import { isAncestorOf } from './ancestor.js';
import {
  forgetAside,
  keepAside,
  makeFolder,
  removeOtherKeys,
  replaceLinks,
  restoreConfiguration,
  saveConfiguration,
} from './kept-files.js';
import { moveOwnFilesAside, moveOwnFilesBack, removeLogs } from './own-files.js';
import { logPaths } from './own-logs.js';
import { discardInnerCopy } from './restore-copy.js';
import { hastenCheckpoint, sourceProblem } from './source-fitness.js';
import { withSourceWatch } from './source-watch.js';
import {
  clearUnfinished,
  endOrphanedRewind,
  markUnfinished,
  readUnfinished,
  rewindPipePath,
  unfinishedPaths,
} from './unfinished-data.js';
import { unlockFiles } from './unlock-files.js';
import { missingFrom } from './wal-files.js';

export type RewindOutcome =
  | {
      readonly kind: 'rewound';
      /** Logs that could not be kept. */
      readonly lostLogs?: readonly string[];
    }
  | { readonly kind: 'nothing-to-do' }
  | { readonly kind: 'failed'; readonly reason: string };

export interface RewindRequest {
  readonly source: string;
  /** The source's epoch, for the marker of unfinished data. */
  readonly epoch?: number;
  readonly dataDirectory: string;
  readonly program: string;
  /** The rewind is aborted when one of these nodes has replaced a silent source as master. */
  readonly nodes?: readonly KnownNode[];
}

/**
 * The server must have been stopped cleanly. Its configuration files are preserved. Returns 'failed' for a
 * permanent failure. Throws if the source was lost or refused the connection. That source may no longer be the
 * master, so the copy that half-rewound data need must look for the master first.
 */
export async function rewindTo(request: RewindRequest): Promise<RewindOutcome> {
  const { source, dataDirectory, program } = request;
  endOrphanedRewind(dataDirectory);
  if (readUnfinished(dataDirectory) !== null)
    return { kind: 'failed', reason: 'an earlier rewind or copy was interrupted' };
  if (await isAncestorOf(dataDirectory, source)) {
    await hastenCheckpoint(source);
    return { kind: 'nothing-to-do' };
  }
  if (!existsSync(program)) return { kind: 'failed', reason: `${program} does not exist` };
  const unfit = await sourceProblem(source);
  if (unfit !== null) return { kind: 'failed', reason: unfit };
  await discardInnerCopy(dataDirectory);
  const { lockedFolders, relock } = await unlockFiles(dataDirectory);
  try {
    if (lockedFolders.length > 0)
      return { kind: 'failed', reason: `the server's user may not write to ${lockedFolders.join(', ')}` };
    const outcome = await rewindUnlocked(request);
    if (outcome.kind === 'failed' && outcome.passes) throw new Error(outcome.reason);
    return outcome;
  } finally {
    await relock();
  }
}

async function rewindUnlocked(request: RewindRequest): Promise<Ran> {
  const { source, dataDirectory } = request;
  await moveOwnFilesBack(dataDirectory);
  const archive = restoreCommand(dataDirectory);
  const logs = await logPaths(dataDirectory);
  const kept = saveConfiguration(dataDirectory);
  keepAside(dataDirectory, kept);
  const lostLogs = await moveOwnFilesAside(dataDirectory, logs, kept);
  const { host, port } = parseTarget(source);
  const epoch = request.epoch ?? 0;
  const mark = { what: 'rewind', epoch, source: `${host}:${port}`, since: new Date().toISOString() } as const;
  markUnfinished(dataDirectory, mark);
  const isMarkInside = existsSync(unfinishedPaths(dataDirectory)[1]);
  if (isMarkInside) await makePipe(rewindPipePath(dataDirectory, epoch));
  replaceLinks(dataDirectory, kept);
  const signal = join(dataDirectory, 'standby.signal');
  // pg_rewind would remove a regular standby.signal, because the source has none. A reboot would then start a
  // second master with the source's synchronous_standby_names, which is empty in a degraded cluster.
  // -R writes standby.signal at the very end, and would block forever on a named pipe.
  const options = (await makePipe(signal)) ? [] : ['-R'];
  const ran = await run(request, [...options, ...restoreOption(dataDirectory, archive)]);
  if (isMarkInside) markUnfinished(dataDirectory, mark);
  const outcome = checkWal(dataDirectory, archive, ran);
  replaceFile(signal, '');
  if (ran.kind === 'rewound' || (ran.kind === 'failed' && ran.changed)) await removeLogs(dataDirectory, logs);
  await moveOwnFilesBack(dataDirectory);
  restoreConfiguration(dataDirectory, kept);
  removeOtherKeys(dataDirectory, kept);
  if (!kept.has(noArchiveFile)) removeEntry(join(dataDirectory, noArchiveFile));
  forgetAside(dataDirectory);
  if (ran.kind === 'rewound' && configuredArchive(dataDirectory).mode === 'on')
    await dropReadyFilesOfSource(dataDirectory);
  // A rewind that failed before its first change has left the data intact, and they may be the only copy.
  if (outcome.kind !== 'failed' || !outcome.changed) clearUnfinished(dataDirectory);
  return outcome.kind === 'rewound' ? { ...outcome, lostLogs } : outcome;
}

const pipeTimeoutMs = 10_000;

/** Makes a named pipe, which pg_rewind ignores, and which PostgreSQL accepts as standby.signal. False if that fails. */
async function makePipe(path: string): Promise<boolean> {
  const temporary = `${path}.pgkeeper`;
  removeEntry(temporary);
  const options = { timeoutMs: pipeTimeoutMs, asOwnerOf: dirname(path) };
  const { ok } = await runProgram('mkfifo', ['-m', '600', temporary], options);
  if (ok) moveEntry(temporary, path);
  return ok;
}

/**
 * Limits pg_rewind's search for the fork, up to its first change, because a restore_command may hang there.
 * The source is watched throughout.
 */
const searchTimeoutMs = 6 * 3_600_000;

type Ran =
  | Exclude<RewindOutcome, { kind: 'failed' }>
  | {
      readonly kind: 'failed';
      readonly reason: string;
      readonly changed: boolean;
      /** The failure is transient: the source was lost or refused the connection. */
      readonly passes: boolean;
    };

/**
 * pg_rewind's first change is to create the folders that only its source has. This folder is removed
 * beforehand, so its presence shows that the data were changed. The server empties it at every start anyway.
 */
const telltale = 'pg_snapshots';
const tries = 3;
const retryPauseMs = 500;

/**
 * A failure before the first change counts as permanent if it repeats while the source accepts connections.
 * The error text cannot decide that, because the source's messages may be translated.
 */
async function run(request: RewindRequest, options: readonly string[]): Promise<Ran> {
  const { source, dataDirectory } = request;
  const folder = join(dataDirectory, telltale);
  try {
    for (let tried = 1; ; tried++) {
      const ran = await withProgramAccess(source, dataDirectory, (access) =>
        runWith(request, options, access),
      );
      if (ran.kind !== 'failed' || ran.changed || ran.passes) return ran;
      makeFolder(folder);
      // Throws if the source refuses the connection.
      await sourceProblem(source);
      if (tried === tries) return ran;
      await delay(retryPauseMs);
    }
  } catch (error) {
    return { kind: 'failed', reason: messageOf(error), changed: false, passes: true };
  } finally {
    makeFolder(folder);
  }
}

async function runWith(
  request: RewindRequest,
  options: readonly string[],
  access: ProgramAccess,
): Promise<Ran> {
  const { dataDirectory, program } = request;
  // pg_rewind would run crash recovery in single-user mode, which refuses to run on a standby.
  const args = [
    '--no-ensure-shutdown',
    '-D',
    dataDirectory,
    `--source-server=${access.conninfo}`,
    ...options,
  ];
  const folder = join(dataDirectory, telltale);
  removeEntry(folder);
  const isChanged = () => existsSync(folder);
  const search = new AbortController();
  const timer = setTimeout(() => isChanged() || search.abort(), searchTimeoutMs);
  try {
    const result = await withSourceWatch(request, async (signal) => {
      const ran = await runProgram(program, args, {
        timeoutMs: null,
        asOwnerOf: dataDirectory,
        // A guarded restore_command tests PGKEEPER_EVENT. It also expects the server's working directory.
        environment: { ...access.environment, LC_ALL: 'C', PGKEEPER_EVENT: 'clone' },
        cwd: dataDirectory,
        signal: AbortSignal.any([signal, search.signal]),
        readsAll: true,
      });
      if (signal.aborted) throw new Error('pg_rewind was interrupted');
      return ran;
    });
    if (!result.ok) return { kind: 'failed', reason: reasonOf(result), changed: isChanged(), passes: false };
    return { kind: existsSync(join(dataDirectory, 'backup_label')) ? 'rewound' : 'nothing-to-do' };
  } catch (error) {
    return { kind: 'failed', reason: messageOf(error), changed: isChanged(), passes: true };
  } finally {
    clearTimeout(timer);
  }
}

/**
 * Fails a rewind whose WAL is incomplete. Recovery begins at the last common checkpoint, and may need WAL
 * that the source has removed. The server would then wait for it forever and accept no connections.
 */
function checkWal(dataDirectory: string, archive: Archive | null, outcome: Ran): Ran {
  if (outcome.kind !== 'rewound' || archive?.servesRecovery === true) return outcome;
  const label = readFileOrEmpty(join(dataDirectory, 'backup_label'));
  const start = /^START WAL LOCATION: ([0-9A-F]+\/[0-9A-F]+)/m.exec(label)?.[1];
  const missing = start === undefined ? null : missingFrom(dataDirectory, parseLsn(start));
  if (missing === null) return outcome;
  const reason = `the master has removed WAL from ${formatLsn(missing)} on, which the rewound data need`;
  return { kind: 'failed', reason, changed: true, passes: false };
}

function reasonOf(result: Parameters<typeof describeFailure>[1]): string {
  const output = describeFailure('pg_rewind', result, null);
  if (result.output.includes('wal_log_hints'))
    return `${output} (so that pg_rewind works next time, run pgkeeper set wal_log_hints=on and pgkeeper restart --pending, or enable data checksums)`;
  return output;
}

/** Stands for a configured restore_command. */
interface Archive {
  /** The main configuration file, from which pg_rewind can read the command. */
  readonly configFile: string;
  /** The rewound server reads the archive too. */
  readonly servesRecovery: boolean;
}

/** Call this before pg_rewind, which overwrites the configuration with the source's. */
function restoreCommand(dataDirectory: string): Archive | null {
  const directory = findDataDirectory(dataDirectory);
  if (directory === null) return null;
  const setting = (name: string): string | undefined => lastValue(directory.contents.entries, name);
  if (!setting('restore_command')) return null;
  return { configFile: directory.configFile, servesRecovery: recoveryReadsArchive(dataDirectory, setting) };
}

/**
 * The rewind may need WAL that is only in the archive. Before version 15, pg_rewind cannot read a
 * configuration outside the data directory.
 */
function restoreOption(dataDirectory: string, found: Archive | null): readonly string[] {
  if (found === null) return [];
  if (dirname(found.configFile) === dataDirectory) return ['--restore-target-wal'];
  const major = Number.parseInt(readFileOrEmpty(join(dataDirectory, 'PG_VERSION')), 10);
  return major >= since.rewindConfigFile ? ['--restore-target-wal', `--config-file=${found.configFile}`] : [];
}
