/**
 * pg_rewind: what it needs, told before it changes anything; the mark that stands while it changes data; the server's own
 * configuration kept through it.
 */
import { existsSync, renameSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { messageOf } from '../../core/error-text.js';
import { formatLsn, parseLsn } from '../../core/lsn.js';
import { targetOf } from '../../postgres/connect.js';
import { replaceFile } from '../configuration-change.js';
import { lastValue } from '../configuration-file.js';
import { readDataDirectory } from '../data-directory.js';
import { describeFailure, runProgram } from '../run-command.js';
import { type ProgramAccess, withProgramAccess } from '../secrets.js';
import { textOf } from '../text-of.js';
import {
  forgetAside,
  keepAside,
  replaceLinks,
  restoreConfiguration,
  saveConfiguration,
} from './kept-files.js';
import { unfitness } from './source-fitness.js';
import { whileAnswering } from './source-watch.js';
import { clearUnfinished, endOrphanedRewind, markUnfinished, readUnfinished } from './unfinished-data.js';
import { missingFrom } from './wal-files.js';

export type RewindOutcome =
  | { readonly kind: 'rewound' }
  | { readonly kind: 'nothing-to-do' }
  | { readonly kind: 'failed'; readonly reason: string };

export interface RewindRequest {
  readonly source: string;
  readonly dataDirectory: string;
  readonly program: string;
}

/**
 * The server must be stopped cleanly. Its own configuration files survive. 'failed' is for what lasts; throws where it may work the
 * next time, and the data are still whole.
 */
export async function rewindTo(request: RewindRequest): Promise<RewindOutcome> {
  const { source, dataDirectory, program } = request;
  if (!existsSync(program)) return { kind: 'failed', reason: `${program} does not exist` };
  const unfit = await unfitness(source);
  if (unfit !== null) return { kind: 'failed', reason: unfit };
  endOrphanedRewind(dataDirectory);
  if (readUnfinished(dataDirectory) !== null) return { kind: 'failed', reason: 'one was broken off before' };
  const archive = restoreCommand(dataDirectory);
  const kept = saveConfiguration(dataDirectory);
  keepAside(dataDirectory, kept);
  const { host, port } = targetOf(source);
  markUnfinished(dataDirectory, {
    what: 'rewind',
    source: `${host}:${port}`,
    since: new Date().toISOString(),
  });
  replaceLinks(dataDirectory, kept);
  const signal = join(dataDirectory, 'standby.signal');
  // -R writes it anew at the very end, and would wait for ever at a pipe.
  const options = (await makePipe(signal)) ? [] : ['-R'];
  const ran = await run(request, [...options, ...restoreOption(dataDirectory, archive)]);
  const outcome = checkWal(dataDirectory, archive, ran);
  replaceFile(signal, '');
  restoreConfiguration(dataDirectory, kept);
  forgetAside(dataDirectory);
  // What broke off before its first change has left whole data: they may be the only ones of their kind.
  if (outcome.kind !== 'failed' || !outcome.changed) clearUnfinished(dataDirectory);
  if (outcome.kind === 'failed' && !outcome.changed && outcome.passes) throw new Error(outcome.reason);
  return outcome;
}

const pipeBoundMs = 10_000;

/**
 * pg_rewind removes standby.signal like every file that its source has not. A host that boots then has a second master, with the names of the
 * first: empty ones, where that is degraded. A named pipe is left alone by pg_rewind, and a signal for PostgreSQL. False where there can be none.
 */
async function makePipe(path: string): Promise<boolean> {
  const temporary = `${path}.pgkeeper`;
  rmSync(temporary, { force: true });
  const options = { deadlineMs: pipeBoundMs, asOwnerOf: dirname(path) };
  const { ok } = await runProgram('mkfifo', ['-m', '600', temporary], options);
  if (ok) renameSync(temporary, path);
  return ok;
}

/** For the search where the histories part, until the first change: a restore_command may hang in it. The source is watched all the while. */
const searchBoundMs = 6 * 3_600_000;

type Ran =
  | Exclude<RewindOutcome, { kind: 'failed' }>
  | {
      readonly kind: 'failed';
      readonly reason: string;
      readonly changed: boolean;
      /** The source was lost, or took no connection. */
      readonly passes: boolean;
    };

/** libpq's words for it, in pg_rewind's output. */
const lostSource = /connection to server .* failed|server closed the connection|terminating connection/;

function run(request: RewindRequest, options: readonly string[]): Promise<Ran> {
  const { source, dataDirectory } = request;
  return withProgramAccess(source, dataDirectory, (access) => runWith(request, options, access)).catch(
    (error: unknown) => ({ kind: 'failed', reason: messageOf(error), changed: false, passes: true }),
  );
}

async function runWith(
  { source, dataDirectory, program }: RewindRequest,
  options: readonly string[],
  access: ProgramAccess,
): Promise<Ran> {
  const args = ['--progress', '-D', dataDirectory, `--source-server=${access.conninfo}`, ...options];
  let changed = false;
  let all = '';
  const search = new AbortController();
  const timer = setTimeout(() => search.abort(), searchBoundMs);
  try {
    const result = await whileAnswering(source, async (signal) => {
      const ran = await runProgram(program, args, {
        deadlineMs: null,
        asOwnerOf: dataDirectory,
        environment: { ...access.environment, LC_ALL: 'C' },
        signal: AbortSignal.any([signal, search.signal]),
        readsAll: true,
        onOutput: (text) => {
          all = (all + text).slice(-20_000);
          // The last words before the first change.
          changed ||= all.includes('need to copy');
          if (changed) clearTimeout(timer);
        },
      });
      if (signal.aborted) throw new Error('pg_rewind was broken off');
      return ran;
    });
    if (!result.ok)
      return { kind: 'failed', reason: reasonOf(result), changed, passes: lostSource.test(result.output) };
    return { kind: /no rewind required/.test(all) ? 'nothing-to-do' : 'rewound' };
  } catch (error) {
    return { kind: 'failed', reason: messageOf(error), changed, passes: true };
  } finally {
    clearTimeout(timer);
  }
}

/**
 * Recovery of rewound data begins where the histories were last the same, and may need WAL that the source has removed. The server
 * would ask for it for ever, and let nobody in.
 */
function checkWal(dataDirectory: string, archive: Archive | null, outcome: Ran): Ran {
  if (outcome.kind !== 'rewound' || archive !== null) return outcome;
  const label = textOf(join(dataDirectory, 'backup_label'));
  const start = /^START WAL LOCATION: ([0-9A-F]+\/[0-9A-F]+)/m.exec(label)?.[1];
  const missing = start === undefined ? null : missingFrom(dataDirectory, parseLsn(start));
  if (missing === null) return outcome;
  const reason = `the master has removed WAL from ${formatLsn(missing)} on, which the rewound data need`;
  return { kind: 'failed', reason, changed: true, passes: false };
}

function reasonOf(result: Parameters<typeof describeFailure>[1]): string {
  const lines = result.output.split(/[\r\n]+/).filter((line) => !/^\s*\d+\/\d+ kB/.test(line));
  const said = describeFailure('pg_rewind', { ...result, output: lines.join('\n') }, null);
  if (/wal_log_hints|data checksums/.test(result.output))
    return `${said} (set wal_log_hints = on and restart, or enable data checksums, so that the next one can be rewound)`;
  return said;
}

/** restore_command is set. */
interface Archive {
  /** Where it may stand. */
  readonly configFile: string;
}

/** To be asked before pg_rewind runs: it brings the configuration of the other server along. */
function restoreCommand(dataDirectory: string): Archive | null {
  const directory = readDataDirectory(dataDirectory);
  if (typeof directory === 'string') return null;
  const command = lastValue(directory.contents.entries, 'restore_command') ?? '';
  return command === '' ? null : directory;
}

/** WAL that the rewind needs may be in the archive only. Before 15 pg_rewind finds no configuration outside the data directory. */
function restoreOption(dataDirectory: string, found: Archive | null): readonly string[] {
  if (found === null) return [];
  if (dirname(found.configFile) === dataDirectory) return ['--restore-target-wal'];
  const major = Number.parseInt(textOf(join(dataDirectory, 'PG_VERSION')), 10);
  return major >= 15 ? ['--restore-target-wal', `--config-file=${found.configFile}`] : [];
}
