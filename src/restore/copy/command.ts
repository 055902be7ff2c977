/** `pgkeeper restore open`, `close` and `test`. They act as the owner of the node's data. */
import { existsSync, realpathSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { constants, setPriority } from 'node:os';
import { resolve } from 'node:path';
import { readGivenDirectory } from '../../cluster/connection/server-owner.js';
import { isRoot, ownerFor } from '../../host/machine/owner.js';
import { switchUser } from '../../process/change-user.js';
import {
  closeCommand,
  describeCopy,
  findRestoreCopy,
  removeRestoreCopy,
} from '../../process/copy/restore-copy.js';
import { claimRestore, type ScheduledTest, scheduledTestVariable } from '../../process/copy/restore-lock.js';
import { resolveDataPath } from '../../process/data-directory.js';
import { configuredSettings } from '../../process/start-configuration.js';
import { type ExitCode, exitCodes, refused, wrongUsage } from '../../terminal/exit-codes.js';
import { print, printJson, printStderr } from '../../terminal/output.js';
import { firstTargetFlag } from '../recovery/target-options.js';
import { openCopy } from './open.js';
import { reportCopy } from './report.js';
import { type RestoreOptions, readRequest } from './request.js';
import { runRestoreTest } from './restore-test.js';

export async function runRestore(
  step: 'open' | 'close' | 'test',
  options: RestoreOptions,
): Promise<ExitCode> {
  const scheduled = step === 'test' ? prepareTest(options) : null;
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
  if (isRoot() && step !== 'close' && credentials.length > 0)
    printStderr(
      `note: these variables of root are not passed on: ${credentials.join(', ')}. If the backup tool needs them, run this as ${owner.name}`,
    );
  if (isRoot()) switchUser(owner);
  // A copy can be closed after its node has been removed.
  if ((await findRestoreCopy(path)) === null) readGivenDirectory(given);
  const dataDirectory = existsSync(path) ? realpathSync(path) : path;
  const onWait = (): void => printStderr('ending the restore test that runs here');
  if (!(await claimRestore(dataDirectory, scheduled !== null, onWait)))
    throw refused(`another pgkeeper restore runs for ${path}`, ['Wait for it, or interrupt it.']);
  if (step === 'close') {
    await close(dataDirectory, options);
    return exitCodes.done;
  }
  const earlier = await findRestoreCopy(dataDirectory);
  if (earlier?.isTest === true) await removeRestoreCopy(earlier);
  else if (earlier !== null)
    throw refused(describeCopy(earlier), [`When nobody needs it any more, run: ${closeCommand(given)}`]);
  if (step === 'test') {
    const nodeName = scheduled?.nodeName ?? configuredSettings(dataDirectory)('pg_keeper.node_name') ?? '';
    await runRestoreTest(options, { dataDirectory, nodeName, login: scheduled?.login }, scheduled);
  } else {
    const request = readRequest(options, step);
    reportCopy(request, await openCopy(request), options, asOwner);
  }
  return exitCodes.done;
}

/** Returns the worker's order, if it has started this test. */
function prepareTest(options: RestoreOptions): ScheduledTest | null {
  if (firstTargetFlag(options) !== null || options.acceptDataLoss !== undefined)
    throw wrongUsage('restore test takes no target and no --backup, and accepts no loss', [
      'It recovers the newest backup up to its own start. For anything else, use restore open.',
    ]);
  const order = process.env[scheduledTestVariable];
  if (order === undefined) return null;
  // The login may have a password.
  delete process.env[scheduledTestVariable];
  process.env['PGBACKREST_PROCESS_MAX'] = '1';
  setPriority(constants.priority.PRIORITY_LOW);
  return JSON.parse(order) as ScheduledTest;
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
