/** Folders and groups without which a server fails late in its start, after the point at which testStart ends. */

import { access, constants } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';
import { hasCode } from '../../process/files/access.js';
import { runProgram } from '../../process/run-command.js';
import { parseList } from '../../text/setting-values.js';
import { isOn, type Transition } from './needs.js';

const timeoutMs = 10_000;
const isWritable = 'test -d "$1" && test -w "$1"';

export async function hostProblems(
  { changed, next }: Omit<Transition, 'now'>,
  dataDirectory: string,
): Promise<readonly string[]> {
  const touches = (...names: readonly string[]): boolean => names.some((name) => changed.includes(name));
  const holds = async (script: string, ...args: readonly string[]): Promise<boolean> =>
    (await runProgram('/bin/sh', ['-c', script, 'sh', ...args], { timeoutMs, asOwnerOf: dataDirectory })).ok;
  const mayWrite = async (folder: string): Promise<boolean> =>
    (await holds(isWritable, folder)) || isProtected(folder);
  const problems: string[] = [];
  if (touches('logging_collector', 'log_directory', 'log_filename') && isOn(next, 'logging_collector')) {
    const top = resolve(dataDirectory, next.get('log_directory') ?? 'log');
    const folder = dirname(`${top}/${next.get('log_filename') ?? 'postgresql.log'}`);
    // The server creates log_directory, but neither its parent nor a folder in log_filename.
    const mayCreate = folder === top && (await holds(`! test -e "$2" && ${isWritable}`, dirname(top), top));
    if (!mayCreate && !(await mayWrite(folder)))
      problems.push(`it could not write its log to ${folder}; create that directory for the server's user`);
  }
  if (touches('unix_socket_directories'))
    for (const folder of parseList(next.get('unix_socket_directories') ?? ''))
      if (!folder.startsWith('@') && !(await mayWrite(resolve(dataDirectory, folder))))
        problems.push(
          `it could not put its socket into ${folder}; create that directory for the server's user`,
        );
  const group = touches('unix_socket_group') ? (next.get('unix_socket_group') ?? '') : '';
  if (group !== '' && !(await holds('{ id -Gn; id -G; } | tr " " "\\n" | grep -qxF -- "$1"', group)))
    problems.push(`its user is no member of the unix_socket_group ${group}`);
  return problems.map((problem) => `the server would not start: ${problem}`);
}

/** ProtectSystem makes such a folder read-only for the worker, but not for the server. */
async function isProtected(folder: string): Promise<boolean> {
  if (!/^\/(usr|etc)\//.test(folder)) return false;
  return access(folder, constants.W_OK).then(
    () => false,
    (error: unknown) => hasCode(error, 'EROFS'),
  );
}
