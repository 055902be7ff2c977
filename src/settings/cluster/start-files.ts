/** Checks on the real files and addresses what a trial start in a scratch directory cannot see. */

import { readFile, stat } from 'node:fs/promises';
import { createServer } from 'node:net';
import { join, resolve } from 'node:path';
import { contentHere } from '../../process/authentication-files.js';
import type { DataDirectory } from '../../process/data-directory.js';
import { rememberedLogFile } from '../../process/log-file.js';
import { readPidFile } from '../../process/pid-file.js';
import { postmasterIds } from '../../process/postmaster.js';
import { describeFailure, runProgram } from '../../process/run-command.js';
import { commandLineWords, ruleFilePath } from '../../process/start-configuration.js';
import { parseInteger, parseList } from '../../text/setting-values.js';
import { hostProblems } from './host-problems.js';
import { isOn, type Values } from './needs.js';
import { faultOf, type StartFault, unverified } from './start-fault.js';

const timeoutMs = 10_000;
/** Most of these are empty, so a cleanup may remove them without effect on the running server. */
const neededFolders = ['pg_notify', 'pg_replslot', 'pg_twophase', 'pg_wal'];
/** A start writes to these if they exist. */
const writtenPaths = [
  ...['global', 'pg_dynshmem', 'pg_logical', 'pg_multixact/members', 'pg_multixact/offsets', 'pg_notify'],
  ...['pg_replslot', 'pg_subtrans', 'pg_wal', 'pg_wal/archive_status', 'pg_xact'],
];
/** Takes pairs of a flag of `test` and a path. Prints 1 for each pair that holds, and else 0. -W means missing or writable. */
const testScript = `holds() { if [ "$1" = -W ]; then ! test -e "$2" || test -w "$2"; else test "$1" "$2"; fi; }
  while [ $# -gt 0 ]; do holds "$1" "$2" && printf 1 || printf 0; shift 2; done`;

/** PostgreSQL's demands on the data directory itself. The other checks need them, because they run as its owner. */
export async function directoryFaults(path: string): Promise<readonly StartFault[]> {
  const { uid, mode } = await stat(path);
  const user = (await postmasterIds(path))?.uid ?? uid;
  if (uid !== user)
    return [
      faultOf(true, `data directory "${path}" has wrong ownership; give it to the user with uid ${user}`),
    ];
  if ((mode & 0o027) !== 0) {
    const now = (mode & 0o777).toString(8);
    return [
      faultOf(true, `data directory "${path}" has invalid permissions (${now}); chmod it to 700 or 750`),
    ];
  }
  return [0, uid].includes(process.getuid?.() ?? 0) ? [] : [unverified(`this user does not own ${path}`)];
}

/** `isDirect`: pg_ctl starts the server, so no unit or start_command prepares its folders. */
export async function fileFaults(
  directory: DataDirectory,
  values: Values,
  isDirect: boolean,
): Promise<readonly StartFault[]> {
  const { path, contents } = directory;
  // Short options override the files, and `values` lacks them.
  const hasOption = (pattern: RegExp): boolean => commandLineWords(path).some((word) => pattern.test(word));
  const changed = [
    'log_directory',
    'unix_socket_group',
    ...(hasOption(/^-k/) ? [] : ['unix_socket_directories']),
  ];
  return [
    ...contents.problems.map((problem) => faultOf(false, problem)),
    ...(await accessFaults(directory, values, isDirect)),
    ...(await hostProblems({ changed, next: values }, path)).map((problem) => faultOf(isDirect, problem)),
    ...(hasOption(/^-[hip]/) ? [] : await addressFaults(path, values, isDirect)),
  ];
}

type Test = readonly [flag: string, path: string, expected: boolean, fault: StartFault];

function need(flag: '-r' | '-w', path: string, isCertain: boolean): Test {
  const text = `${path} is missing, or the server's user may not ${flag === '-r' ? 'read' : 'write to'} it`;
  return [flag, path, true, faultOf(isCertain, text)];
}

function writable(path: string, isCertain: boolean): Test {
  return [
    '-W',
    path,
    true,
    faultOf(isCertain, `the server's user may not write to ${path}; correct its owner or mode`),
  ];
}

/** logrotate may have made a log anew for another owner. A start by pg_ctl has a fallback for the file of its stderr. */
async function logTests(path: string, values: Values, isDirect: boolean): Promise<readonly Test[]> {
  const stderr = isDirect ? null : await rememberedLogFile(path);
  const ofStderr = stderr === null ? [] : [writable(stderr, false)];
  if (!isOn(values, 'logging_collector')) return ofStderr;
  const name = values.get('log_filename') ?? 'postgresql-%Y-%m-%d_%H%M%S.log';
  const fixed = name.includes('%') ? [] : [resolve(path, values.get('log_directory') ?? 'log', name)];
  // A name with the second is not used again.
  const list = /%[sS]/.test(name)
    ? ''
    : await readFile(join(path, 'current_logfiles'), 'utf8').catch(() => '');
  const current = [...list.matchAll(/^\w+ (.+)$/gm)].map(([, file = '']) => resolve(path, file));
  return [
    ...ofStderr,
    ...[...new Set([...fixed, ...current])].map((file) => writable(file, fixed.includes(file))),
  ];
}

async function accessFaults(
  directory: DataDirectory,
  values: Values,
  isDirect: boolean,
): Promise<readonly StartFault[]> {
  const { path, contents } = directory;
  const hbaFile = ruleFilePath(directory, 'hba_file', 'pg_hba.conf');
  const stray = (name: string, isCertain: boolean, effect: string): Test => {
    const file = join(path, name);
    return ['-e', file, false, faultOf(isCertain, `${file} exists, and ${effect}`)];
  };
  const statistics = values.get('stats_temp_directory');
  const tests = [
    ...['PG_VERSION', ...neededFolders].map((name) => need('-r', join(path, name), true)),
    ...['.', 'global/pg_control', 'postmaster.opts'].map((name) => need('-w', join(path, name), false)),
    ...writtenPaths.map((name) => writable(join(path, name), false)),
    ...(await logTests(path, values, isDirect)),
    ...[...new Set([hbaFile, ...contents.entries.map((entry) => entry.path)])].map((file) =>
      need('-r', file, false),
    ),
    ...(statistics === undefined ? [] : [need('-r', resolve(path, statistics), false)]),
    // A master starts without this one after a clean shutdown.
    need('-r', join(path, 'pg_tblspc'), false),
    stray('recovery.conf', true, 'PostgreSQL does not support that file; remove it'),
    stray('backup_label', false, 'the server would take its data for a restored backup'),
  ];
  const args = ['-c', testScript, 'sh', ...tests.flatMap((test) => [test[0], test[1]])];
  const result = await runProgram('/bin/sh', args, { timeoutMs, asOwnerOf: path, readsAll: true });
  if (!result.ok) return [unverified(describeFailure('testing its files', result, timeoutMs))];
  const answers = result.output.slice(-tests.length);
  const rules = contentHere({ path: hbaFile, isFolder: false });
  const hasNoRule = rules.kind === 'file' && !/^[ \t]*[^#\s]/m.test(rules.text);
  return [
    ...tests.flatMap(([, , expected, fault], i) => ((answers[i] === '1') === expected ? [] : fault)),
    ...(hasNoRule ? [faultOf(true, `${hbaFile} contains no entries`)] : []),
  ];
}

/** PostgreSQL starts if it can bind one of its addresses. The running server's own port counts as free. */
async function addressFaults(
  path: string,
  values: Values,
  isDirect: boolean,
): Promise<readonly StartFault[]> {
  const next = parseInteger(values.get('port') ?? '') ?? 0;
  const port = next === Number(readPidFile(path).port) ? 0 : next;
  const errors: NodeJS.ErrnoException[] = [];
  for (const host of parseList(values.get('listen_addresses') ?? 'localhost').filter(Boolean)) {
    const error = await bindError(host === '*' ? '0.0.0.0' : host, port);
    if (error === null) return [];
    errors.push(error);
  }
  if (errors.length === 0) return [];
  const isCertain = isDirect && errors.every(({ syscall }) => syscall === 'listen');
  return [
    faultOf(isCertain, `it could not open its port: ${errors.map(({ message }) => message).join('; ')}`),
  ];
}

function bindError(host: string, port: number): Promise<Error | null> {
  return new Promise((done) => {
    const server = createServer((socket) => socket.destroy()).on('error', done);
    server.listen({ host, port }, () => server.close(() => done(null)));
  });
}
