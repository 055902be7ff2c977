/** Applies changes of the files that `pgkeeper run` was given. A faulty one is logged, and the former stays in force. */
import { setTimeout as delay } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { reloadBySignal } from '../process/reload.js';
import type { ServerOwner } from '../setup/host/owner.js';
import { withSuperuser } from '../setup/host/superuser.js';
import { directoryAt, isRunning } from '../setup/node/local-server.js';
import { passwordInFile } from '../terminal/given-password.js';
import { maskedMessageOf } from '../text/error-text.js';
import { keepPassword, raisedLimits } from './boot.js';
import {
  type NodeFiles,
  readNodeFiles,
  refuseBadFiles,
  settingWarnings,
  writeNodeFiles,
} from './node-files.js';
import { askPeers, runningIn } from './peers.js';
import type { Run } from './set-up.js';
import { programsForData } from './volume.js';

const watchMs = 2000;

export async function followFiles(
  run: Run,
  files: NodeFiles,
  owner: ServerOwner,
  ended: AbortSignal,
): Promise<void> {
  const followers = [settingsFollower(run, files, owner), passwordFollower(run, owner)];
  const logged = followers.map(() => '');
  for (; !ended.aborted; await delay(watchMs, null, { ref: false }))
    for (const [i, follow] of followers.entries()) {
      const problem = await follow().then(() => '', maskedMessageOf);
      if (problem !== '' && problem !== logged[i])
        run.logger.warn(`a changed file is not applied: ${problem}`);
      logged[i] = problem;
    }
}

function settingsFollower(run: Run, files: NodeFiles, owner: ServerOwner): () => Promise<void> {
  const { options, logger } = run;
  const { dataDirectory } = options;
  let seen = files;
  return async () => {
    const next = readNodeFiles(options);
    if (!isRunning(dataDirectory)) return;
    if (isDeepStrictEqual(next, seen)) return resetRaisedLimits(run, next, owner);
    seen = next;
    const programs = { owner, binDirectory: programsForData(options) };
    await refuseBadFiles(next, dataDirectory, options, programs);
    writeNodeFiles(dataDirectory, options, next, programs);
    await reloadBySignal(dataDirectory);
    logger.info('the settings or the client rules have changed: the server has reloaded them');
    for (const warning of settingWarnings(dataDirectory, next)) logger.warn(warning);
  };
}

/** Makes the given limits pending. The worker writes postgresql.auto.conf too, so the server must do the change. */
async function resetRaisedLimits(
  { options: { dataDirectory }, logger }: Run,
  files: NodeFiles,
  owner: ServerOwner,
): Promise<void> {
  const raised = raisedLimits(dataDirectory, files);
  if (raised.length === 0) return;
  const login = { owner, username: undefined, dbname: 'postgres' };
  await withSuperuser(directoryAt(dataDirectory), login, async ({ client }) => {
    for (const name of raised) await client.query(`alter system reset ${name}`);
    await client.query('select pg_catalog.pg_reload_conf()');
    logger.warn(
      `${raised.join(', ')}: the master must lower this first; when all nodes have the new value, run pgkeeper restart --pending`,
    );
  }).catch(() => undefined);
}

/** A new password waits until the role has it, so the file may change first. */
function passwordFollower({ options, logger }: Run, owner: ServerOwner): () => Promise<void> {
  let inUse = options.password;
  return async () => {
    const next = { ...options, password: passwordInFile(options.passwordFile) };
    if (next.password === inUse) return;
    if (runningIn(await askPeers(options.peers, next)).length === 0)
      throw new Error(
        'no server accepts the password of --password-file yet; give it to the role pgkeeper with ALTER ROLE',
      );
    keepPassword(next, owner);
    inUse = next.password;
    logger.info('the password has changed: new sessions use it');
  };
}
