/**
 * Replays a restored backup up to the source's position, in a temporary server that accepts no sessions.
 *
 * A node must never come back with less WAL than it has confirmed, or an election could lose acknowledged commits.
 * So an old backup may become a node only after this replay. The replay also proves that the backup is usable
 * before it replaces any data. And only the temporary server reads the archive, so no node needs a
 * restore_command (P40, P41).
 */

import { randomBytes } from 'node:crypto';
import { chownSync, existsSync, mkdtempSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { withKeywords } from '../../core/formats/conninfo.js';
import { formatLsn } from '../../core/formats/lsn.js';
import { queryWithDeadline } from '../../postgres/client/connect.js';
import { KeptSession } from '../../postgres/client/kept-session.js';
import { bytesAt } from '../bytes-at.js';
import { settingLine } from '../configuration-change.js';
import { removeEntry, replaceFile } from '../files/durable.js';
import { readUsersFile } from '../files/user-rights.js';
import { serverProcesses } from '../processes.js';
import { type CommandResult, runProgram } from '../run-command.js';
import { withProgramAccess } from '../secrets.js';
import { textOf } from '../text-of.js';
import type { BackupSource } from './backup-source.js';
import type { FillOptions } from './fill-options.js';
import type { SourceHistory } from './timelines.js';
import { segmentName } from './wal-files.js';

export interface Replay extends FillOptions {
  readonly history: SourceHistory;
  readonly facts: BackupSource;
  /** '' if all WAL must come from the source. */
  readonly restoreCommand: string;
  readonly environment: Readonly<Record<string, string>>;
}

const pollMs = 250;
const askBoundMs = 10_000;
/** Replay is given up after this time without progress, if the server keeps logging errors. */
const failingBoundMs = 30_000;
/** The same without errors. Syncing a large data directory at the start can take minutes. */
const silentBoundMs = 30 * 60_000;
/** ControlFileData.backupStartPoint. It is cleared when replay reaches the end of the backup. */
const backupStartAt = 152;

export async function replayBackup(folder: string, replay: Replay): Promise<void> {
  const home = mkdtempSync(join(tmpdir(), 'pgkeeper-replay-'));
  const autoConf = join(folder, 'postgresql.auto.conf');
  const saved = existsSync(autoConf) ? readUsersFile(autoConf) : '';
  const name = `pgkeeper_copy_${randomBytes(6).toString('hex')}`;
  try {
    const { uid, gid } = statSync(folder);
    if (process.getuid?.() === 0) chownSync(home, uid, gid);
    replaceFile(autoConf, '');
    await withProgramAccess(replay.source, folder, async ({ conninfo, environment }) => {
      const configFile = configure(home, replay, withKeywords(conninfo, { application_name: name }));
      const server = new TemporaryServer(folder, configFile, replay, environment);
      try {
        await untilCaughtUp(server, name, replay);
      } catch (error) {
        await server.stop('SIGQUIT');
        throw error;
      }
      if (!(await server.stop('SIGINT')).ok) throw server.failure('did not shut down cleanly');
    });
  } finally {
    rmSync(home, { recursive: true, force: true });
  }
  if (bytesAt(join(folder, 'global', 'pg_control'), backupStartAt, 8).readBigUInt64LE() !== 0n)
    throw new Error(
      'clone_command restored a backup whose end is not in the WAL of the source, as after a failover during the backup; take a new backup',
    );
  replaceFile(autoConf, saved);
  removeEntry(join(folder, 'postmaster.opts'));
}

/** Writes the configuration of the temporary server into `home`, and returns the main file. */
function configure(home: string, replay: Replay, upstream: string): string {
  const settings = {
    ...replay.facts.replaySettings,
    hot_standby: 'off',
    listen_addresses: '',
    unix_socket_directories: home,
    hba_file: join(home, 'pg_hba.conf'),
    ident_file: join(home, 'pg_ident.conf'),
    lc_messages: 'C',
    log_line_prefix: '',
    primary_conninfo: upstream,
    restore_command: onSourceHistory(replay),
    wal_receiver_status_interval: '1s',
    wal_retrieve_retry_interval: '1s',
  };
  replaceFile(settings.hba_file, 'local all all reject\n');
  replaceFile(settings.ident_file, '');
  const lines = Object.entries(settings).map(([name, value]) => `${settingLine(name, value)}\n`);
  const configFile = join(home, 'postgresql.conf');
  replaceFile(configFile, lines.join(''));
  return configFile;
}

/**
 * Hides the files of the archive that lead away from the source's history: all history files (P41), and the old
 * timeline's version of each segment that contains a fork (P40).
 */
function onSourceHistory({ restoreCommand, history, facts }: Replay): string {
  if (restoreCommand === '') return '';
  const forks = history.past.map(({ timeline, end }) => segmentName(timeline, end, facts.segmentBytes));
  return `case %f in ${['*.history', ...forks].join('|')}) exit 1;; esac; ${restoreCommand}`;
}

/** A standby beyond the fork also streams for a moment, but has replayed more than it was sent (P31). */
const positionSql = `select replay_lsn::text as replayed, replay_lsn between $2::pg_lsn and sent_lsn as done
  from pg_stat_replication where application_name = $1 and state in ('catchup', 'streaming')`;

interface Position {
  readonly replayed: string | null;
  readonly done: boolean | null;
}

async function untilCaughtUp(server: TemporaryServer, name: string, replay: Replay): Promise<void> {
  const session = new KeptSession('pgkeeper copy');
  const values = [name, formatLsn(replay.history.position)];
  let last = { segment: 0, replayed: '', at: performance.now(), errors: 0 };
  try {
    for (; ; await delay(pollMs)) {
      if (replay.signal?.aborted === true) throw new Error('the copy was interrupted');
      if (server.hasEnded) throw server.failure('cannot be recovered');
      const { rows } = await session
        .run(replay.source, askBoundMs, (client) =>
          queryWithDeadline(client, positionSql, values, askBoundMs),
        )
        .catch(() => ({ rows: [] }));
      const position = rows[0] as Position | undefined;
      if (position?.done === true) return;
      const [segment, replayed] = [server.segment(), position?.replayed ?? last.replayed];
      if (segment > last.segment || replayed !== last.replayed)
        last = {
          segment: Math.max(segment, last.segment),
          replayed,
          at: performance.now(),
          errors: server.errors,
        };
      const boundMs = server.errors - last.errors >= 3 ? (replay.silentMs ?? failingBoundMs) : silentBoundMs;
      if (performance.now() - last.at > boundMs)
        throw server.failure(
          'cannot catch up with the source; WAL is missing, or belongs to another history',
        );
    }
  } finally {
    session.end();
  }
}

class TemporaryServer {
  hasEnded = false;
  /** The number of errors that the server has logged. */
  errors = 0;
  #lastErrors: readonly string[] = [];
  readonly #folder: string;
  readonly #kill = new AbortController();
  readonly #result: Promise<CommandResult>;

  constructor(folder: string, configFile: string, replay: Replay, access: Readonly<Record<string, string>>) {
    this.#folder = folder;
    const args = ['-D', folder, '-c', `config_file=${configFile}`];
    this.#result = runProgram(join(replay.binDirectory, 'postgres'), args, {
      deadlineMs: null,
      asOwnerOf: folder,
      // A guarded restore_command tests this variable (restore-command.ts).
      environment: { ...replay.environment, ...access, PGKEEPER_EVENT: 'clone' },
      signal: this.#kill.signal,
      onOutput: (text) => this.#read(text),
    }).then((result) => {
      this.hasEnded = true;
      if (this.#lastErrors.length === 0)
        this.#lastErrors = [result.exit, ...result.output.split('\n').slice(-2)];
      return result;
    });
  }

  #read(text: string): void {
    const found = text.match(/^(FATAL|PANIC): .*|^LOG: .* forked off .*/gm) ?? [];
    this.errors += found.length;
    this.#lastErrors = [...new Set([...this.#lastErrors, ...found])].slice(-2);
  }

  /** The segment that the startup process is at, as a number that grows with the WAL. 0 if its title shows none. */
  segment(): number {
    const titles = serverProcesses(this.#folder).map(({ title }) => title);
    const name = /\bstartup .*\b[0-9A-F]{8}([0-9A-F]{16})\b/.exec(titles.join('\n'))?.[1];
    return Number.parseInt(name ?? '0', 16);
  }

  failure(what: string): Error {
    const said = this.#lastErrors.length === 0 ? '' : ` (${this.#lastErrors.join(' | ')})`;
    return new Error(`the backup that clone_command restored ${what}${said}`);
  }

  /** SIGINT is a fast shutdown, and SIGQUIT an immediate one. */
  stop(signal: 'SIGINT' | 'SIGQUIT'): Promise<CommandResult> {
    const pid = Number.parseInt(textOf(join(this.#folder, 'postmaster.pid')), 10);
    if (serverProcesses(this.#folder).some((one) => one.pid === pid)) process.kill(pid, signal);
    else if (!this.hasEnded) this.#kill.abort();
    return this.#result;
  }
}
