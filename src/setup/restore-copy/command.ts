/** `pgkeeper restore open` and `pgkeeper restore close`. Both act as the owner of the node's data. */
import { existsSync, realpathSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { readGivenDirectory } from '../../cluster/connection/server-owner.js';
import { switchUser } from '../../process/change-user.js';
import {
  closeCommand,
  describeCopy,
  findRestoreCopy,
  removeRestoreCopy,
} from '../../process/copy/restore-copy.js';
import { besideOf } from '../../process/copy/unfinished-data.js';
import { resolveDataPath } from '../../process/data-directory.js';
import { claimDataDirectory } from '../../process/single-worker.js';
import { type ExitCode, exitCodes, refused, wrongUsage } from '../../terminal/exit-codes.js';
import { print, printJson, printStderr } from '../../terminal/output.js';
import { shellWord } from '../../text/shell-word.js';
import { isRoot, ownerFor } from '../host/owner.js';
import { type OpenCopy, openCopy } from './open.js';
import { type CopyRequest, type RestoreOptions, readRequest } from './request.js';
import { copyPort } from './server.js';

export async function runRestore(step: 'open' | 'close', options: RestoreOptions): Promise<ExitCode> {
  const given = resolve(options.dataDirectory);
  const path = resolveDataPath(given);
  const owner = ownerFor(path);
  const asOwner = !isRoot()
    ? []
    : process.env['SUDO_USER']
      ? ['sudo', '-u', owner.name]
      : ['runuser', '-u', owner.name, '--'];
  // When memory runs out, the kernel then kills the copy before the node. Only Linux has this file,
  // and it is not writable after the change of user.
  await writeFile('/proc/self/oom_score_adj', '1000').catch(() => undefined);
  const credentials = Object.keys(process.env).filter((name) =>
    /^(WALG_|(AWS|AZURE|GOOGLE)_.*(KEY|TOKEN|CREDENTIALS|PROFILE))/.test(name),
  );
  if (isRoot() && step === 'open' && credentials.length > 0)
    printStderr(
      `note: these variables of root are not passed on: ${credentials.join(', ')}. If the backup tool needs them, run this as ${owner.name}`,
    );
  if (isRoot()) switchUser(owner);
  // A copy can be closed after its node has been removed.
  if ((await findRestoreCopy(path)) === null) readGivenDirectory(given);
  const dataDirectory = existsSync(path) ? realpathSync(path) : path;
  if (!(await claimDataDirectory(besideOf(dataDirectory, 'pgkeeper-restore-lock'))))
    throw refused(`another pgkeeper restore runs for ${path}`, ['Wait for it, or interrupt it.']);
  if (step === 'close') await close(dataDirectory, options);
  else {
    const earlier = await findRestoreCopy(dataDirectory);
    if (earlier !== null)
      throw refused(describeCopy(earlier), [`When nobody needs it any more, run: ${closeCommand(given)}`]);
    const request = readRequest(options);
    report(request, await openCopy(request), options, asOwner);
  }
  return exitCodes.done;
}

async function close(dataDirectory: string, options: RestoreOptions): Promise<void> {
  if (Object.keys(options).some((name) => !['dataDirectory', 'json', 'timeout'].includes(name)))
    throw wrongUsage('restore close takes only -D and --json', ['It finds the copy by itself.']);
  const copy = await findRestoreCopy(dataDirectory);
  if (copy !== null && !existsSync(copy.folder))
    printStderr(`warning: ${copy.folder} is missing. If its disk is not mounted, remove that folder later`);
  const kept = copy === null ? [] : await removeRestoreCopy(copy);
  if (options.json === true) printJson({ closed: copy !== null, directory: copy?.folder ?? null, kept });
  else if (copy === null) print(`No copy is open for ${dataDirectory}.`);
  else print(`The copy of ${copy.targetTime} is closed and removed.`);
  for (const path of kept) printStderr(`note: ${path} is kept, because restore open has not made it`);
}

function report(
  { binDirectory }: CopyRequest,
  { copy, master, user, databases, ...facts }: OpenCopy,
  options: RestoreOptions,
  asOwner: readonly string[],
): void {
  const call = (program: string, host: string, port: number, ...more: readonly string[]): string =>
    [...asOwner, join(binDirectory, program), '-h', host, '-p', String(port), '-U', user, ...more, 'DATABASE']
      .map((word) => shellWord(word))
      .join(' ');
  // Unlike psql, pg_restore notices a dump that ends early.
  const load = call('pg_restore', master?.host ?? 'MASTER', master?.port ?? copyPort, '-1', '-d');
  const copyBack = `${call('pg_dump', copy.sockets, copyPort, '-Fc', '-Z0', '-t', 'TABLE')} | ${load}`;
  const { targetTime, folder } = copy;
  const commit =
    facts.lastCommit === null
      ? 'It has no commit after its backup'
      : `Its last commit is of ${facts.lastCommit}`;
  if (options.json === true) printJson({ ...facts, targetTime, directory: folder, databases, copyBack });
  else
    print(`A read-only copy of ${targetTime} is open. ${commit}.
Its databases: ${databases.join(', ')}

To look at it:
    ${call('psql', copy.sockets, copyPort)}
To copy a dropped table back to the master:
    ${copyBack}
To remove the copy:
    ${asOwner[0] === 'sudo' ? 'sudo ' : ''}${closeCommand(resolve(options.dataDirectory))}`);
}
