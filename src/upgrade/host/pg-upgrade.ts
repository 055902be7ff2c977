/** Runs pg_upgrade, and turns its output into progress, warnings and the reason for a failure. */
import { existsSync, readdirSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join, resolve } from 'node:path';
import { moveEntryAsync, removeEntryAsync } from '../../process/files/durable-async.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { newIn } from './folders.js';
import { privatePort, runAt, type Workspace, withWorkSockets } from './private-server.js';
import { type ProgramLog, readProgramLog } from './program-log.js';

export interface PgUpgradeRun {
  readonly oldBin: string;
  readonly oldData: string;
  /** Only checks, while the old server runs on this port. */
  readonly livePort?: number;
  readonly onStep?: (step: string) => void;
  readonly signal?: AbortSignal;
}

export interface PgUpgradeResult {
  /** Null on success, or else pg_upgrade's explanation. */
  readonly failure: string | null;
  /** Those of pg_upgrade, and of the programs that it runs. */
  readonly warnings: readonly string[];
}

const maxJobs = 8;
const shownLines = 200;
const shownErrors = 8;
/** After one job has failed, pg_upgrade stops the server under the others. */
const interrupted =
  /administrator command|is shutting down|server closed the connection|no connection to the server|Is the server running/;

/** Has the logs of the last run, if that has failed. Base backups and pg_rewind skip names with this prefix. */
export const keptLogsOf = (dataDirectory: string): string => join(dataDirectory, 'pgsql_tmp_upgrade_logs');

export async function runPgUpgrade(workspace: Workspace, run: PgUpgradeRun): Promise<PgUpgradeResult> {
  const { livePort, signal } = run;
  const mode =
    livePort === undefined
      ? [`--jobs=${Math.min(maxJobs, availableParallelism())}`]
      : ['--check', `--old-port=${livePort}`, `--new-port=${privatePort + Number(livePort === privatePort)}`];
  let output = '';
  const onOutput = (text: string): void => {
    output += text;
    const step = lastStepOf(output.slice(-1000));
    if (step !== undefined) run.onStep?.(step);
  };
  const { ok, exit } = await withWorkSockets(workspace, (sockets) => {
    const args = [
      // Without --retain, pg_upgrade removes the files that its warnings name.
      ...['--link', '--retain', `--username=${workspace.superuser}`, `--socketdir=${sockets}`, ...mode],
      ...['-b', run.oldBin, '-B', workspace.newBin, '-d', run.oldData, '-D', newIn(workspace.folder)],
    ];
    const options = { onOutput, ...(signal === undefined ? {} : { signal }) };
    return runAt(workspace, join(workspace.newBin, 'pg_upgrade'), args, options);
  });
  const outputs = join(newIn(workspace.folder), 'pg_upgrade_output.d');
  const [files] = entriesOf(outputs);
  const logs = await readLogs(files);
  const warnings = [...parseUpgradeWarnings(output, workspace.folder), ...logs.warnings];
  const causes = logs.errors.filter((error) => !interrupted.test(error));
  const reason = causes.slice(0, shownErrors).join('; ') || extractFailure(output, workspace.folder);
  const isReal = livePort === undefined && signal?.aborted !== true;
  const kept = isReal ? await replaceKeptLogs(workspace.dataDirectory, ok ? undefined : files) : '';
  await removeEntryAsync(outputs);
  return { failure: ok ? null : `${reason || `pg_upgrade ended with ${exit}`}${kept}`, warnings };
}

function entriesOf(folder: string): readonly string[] {
  return existsSync(folder) ? readdirSync(folder).map((name) => join(folder, name)) : [];
}

async function readLogs(files: string | undefined): Promise<ProgramLog> {
  const logs: ProgramLog[] = [];
  for (const file of files === undefined ? [] : entriesOf(join(files, 'log')))
    if (/_(dump_\d+|utility)\.log$/.test(file)) logs.push(await readProgramLog(file));
  return { errors: logs.flatMap(({ errors }) => errors), warnings: logs.flatMap(({ warnings }) => warnings) };
}

/** Returns the end of a message that names the place. The dumps are not kept, because they have passwords. */
async function replaceKeptLogs(dataDirectory: string, files: string | undefined): Promise<string> {
  const kept = keptLogsOf(dataDirectory);
  await removeEntryAsync(kept);
  if (files === undefined) return '';
  await removeEntryAsync(join(files, 'dump'));
  await moveEntryAsync(files, kept);
  return `; pg_upgrade's logs are in ${kept}`;
}

/** pg_upgrade prints the name of a step, pads it with blanks, and adds "ok" when the step is done. */
function lastStepOf(output: string): string | undefined {
  return [...output.matchAll(/^([A-Z][a-z]+ing .*?) {2,}/gm)].at(-1)?.[1];
}

/** A server's warning may come in the middle of a step's line. */
const serverWarning = /WARNING: .*\n(?:(?:DETAIL|HINT): .*\n)*/g;
const warningStep =
  /^.* {2}(?:warning|notice)\n(?:(?!.* {2}(?:ok|warning|notice|fatal)?$|\*Clusters are|Upgrade Complete|Performing ).*\n)*/gm;

/** The text of each step that ends with "warning" or "notice", and each warning between the steps. */
export function parseUpgradeWarnings(output: string, folder: string): readonly string[] {
  const steps = output.replace(serverWarning, '').match(warningStep) ?? [];
  const others = (output.match(serverWarning) ?? []).map((text) => text.replace(/^WARNING: /, ''));
  return [...new Set([...steps, ...others])].map((text) => `pg_upgrade warns: ${inOneLine(text, folder)}`);
}

/** The text after the last step that passed. */
export function extractFailure(output: string, folder: string): string {
  const lines = output.split('\n');
  const text = lines
    .slice(lines.findLastIndex((line) => / {2}ok$/.test(line)) + 1)
    .filter((line) => !/^(-*|Failure, exiting|Performing .*|\*failure\*)$/.test(line.trim()))
    .join('\n');
  const complaints = (_: string, file: string): string => {
    const log = formatLines(resolve(folder, file));
    const errors = log.filter((line) => /\b(error|ERROR|FATAL|PANIC):/.test(line));
    return (errors.length > 0 ? errors : log).slice(-3).join('; ');
  };
  return inOneLine(text.replace(/Consult the last few lines of "(.*?)"[\s\S]*/, complaints), folder);
}

function formatLines(file: string): readonly string[] {
  return readFileOrEmpty(file).trim().split('\n');
}

/** Each file that the text names is quoted, because that file is removed, or is on another host than the reader. */
function inOneLine(text: string, folder: string): string {
  const quoted = (all: string, list: string | undefined, name: string): string => {
    const file = resolve(folder, name);
    if (!existsSync(file)) return all;
    const lines = formatLines(file);
    const more = lines.length > shownLines ? [`and ${lines.length - shownLines} more lines`] : [];
    const contents = [...lines.slice(0, shownLines), ...more]
      .map((line) => line.replace(/;$/, ''))
      .join('; ');
    return list === undefined ? ` [${contents}]` : `here: ${contents}`;
  };
  return text
    .replace(/ {2,}(fatal|warning|notice)?$/m, ':')
    .replace(/(in the file:)?\s*\n {4}(\S.*)/g, quoted)
    .replace(/\s+/g, ' ')
    .trim();
}
