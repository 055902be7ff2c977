/** `pgkeeper password`: shows, changes or restores the password of the workers' role, on hosts from `init` and `join`. */

import { resolve } from 'node:path';
import { currentInvocation, otherOwnerHint } from '../../../cluster/connection/server-owner.js';
import { withSession } from '../../../cluster/connection/session.js';
import { keywordOf, withKeywords } from '../../../core/formats/conninfo.js';
import { isRoot } from '../../../host/machine/owner.js';
import { validateNewPassword } from '../../../host/machine/password.js';
import { directoryAt } from '../../../host/node/local-server.js';
import { parseTarget } from '../../../postgres/client/connect.js';
import { scramVerifier } from '../../../postgres/client/new-password.js';
import { passwordFromFile } from '../../../postgres/client/passfile.js';
import { accountOwning } from '../../../process/accounts.js';
import { switchUser } from '../../../process/change-user.js';
import { resolveDataPath } from '../../../process/data-directory.js';
import { replaceFile } from '../../../process/files/durable.js';
import {
  cancelPasswordChange,
  defaultPassword,
  followPasswordChange,
  type PreparedPassword,
  preparedFileOf,
  tryLogin,
} from '../../../process/password-change.js';
import { localPlatform } from '../../../process/platform.js';
import { runningPostmaster } from '../../../process/postmaster.js';
import { workerLogin } from '../../../process/worker-login.js';
import { type ExitCode, exitCodes, refused, wrongUsage } from '../../../terminal/exit-codes.js';
import { askPassword, passwordInFile } from '../../../terminal/given-password.js';
import { print, printJson, printStderr } from '../../../terminal/output.js';
import { parseTimeout } from '../../../terminal/timeout-option.js';
import { apply } from './apply.js';
import { type Local, onMaster, writeVerifier } from './role.js';
import { show } from './show.js';

export type PasswordStep = 'show' | 'prepare' | 'apply' | 'restore';

export interface PasswordOptions {
  readonly dataDirectory: string;
  readonly passwordFile?: string;
  readonly username?: string;
  readonly timeout: string;
  readonly json?: boolean;
}

export async function runPassword(step: PasswordStep, options: PasswordOptions): Promise<ExitCode> {
  const { passwordFile } = options;
  const timeoutMs = parseTimeout(options);
  if (step !== 'prepare' && passwordFile !== undefined)
    throw wrongUsage('--password-file is for pgkeeper password prepare');
  const given = passwordFile === undefined ? null : passwordInFile(passwordFile);
  const place = resolve(options.dataDirectory);
  // The server's user chooses the path of the password file, so root must neither read nor write there.
  const owner = accountOwning(place) ?? accountOwning(resolveDataPath(place));
  const stranger = otherOwnerHint(resolveDataPath(place), currentInvocation());
  if (step === 'show' && stranger !== null)
    throw refused(`only root and the server's user may see the password of ${place}`, [stranger]);
  if (isRoot() && owner !== null) switchUser(owner);
  if (step === 'show' && isRoot())
    throw refused(`${directoryAt(place).path} has no owner with whose rights root could read the password`, [
      "Run this as the server's user.",
    ]);
  const local = localAt(place);
  if (step === 'show') {
    show(local, options.json === true);
    return exitCodes.done;
  }
  if (step !== 'restore' && localPlatform(directoryAt(place).path) === 'run')
    throw refused('pgkeeper run manages the password of this node', [
      'Change its --password-file (docs/run.md, "Change the password").',
    ]);
  if (step === 'prepare') {
    const lines = await prepare(local, given ?? (await askPassword(`user ${local.role} (the new one)`)));
    (options.json === true ? printStderr : print)(lines.join('\n'));
  }
  if (step === 'restore') await restore(local, options.username);
  const outcome = step === 'apply' ? { waiting: await apply(local, timeoutMs, options.username) } : {};
  if (options.json === true) printJson({ step, role: local.role, passfile: local.passfile, ...outcome });
  return exitCodes.done;
}

function localAt(place: string): Local {
  const login = workerLogin(directoryAt(place).path);
  const [passfile, target] = [keywordOf(login, 'passfile'), parseTarget(login)];
  const password = passfile && defaultPassword(login);
  if (!passfile || !password)
    throw refused(`the worker of ${place} has no password file of pgkeeper init or join`, [
      'docs/manual-install.md, "Change a password in the registry", has the steps.',
    ]);
  return { place, login, role: target.user, passfile, password };
}

/** Returns the confirmation. Preparing the present password cancels a change that was not applied. */
async function prepare(local: Local, next: string): Promise<readonly string[]> {
  const { login, passfile, password } = local;
  const earlier = await followPasswordChange(login, [], false);
  if (earlier?.next !== next) {
    if (earlier !== null && [password, passwordFromFile(passfile, parseTarget(login))].includes(earlier.next))
      throw refused('the last change of the password has not reached every server yet', [
        'pgkeeper status names the servers that keep it open.',
      ]);
    if (next !== password) validateNewPassword(next);
    if (earlier !== null) await verifyNotApplied(local, earlier);
    await cancelPasswordChange(passfile);
    if (next === password) return ['This host already uses that password, so no change is prepared here.'];
    replaceFile(preparedFileOf(passfile), `${next}\n${password}\n`);
  }
  return [
    `The new password is stored on this host, in ${preparedFileOf(passfile)}.`,
    `The worker here can use either password. The role ${local.role} was not changed. Next:`,
    '  1. On every other host, run this with the same password: pgkeeper password prepare',
    '  2. Then, on the master, run: pgkeeper password apply',
  ];
}

/** The prepared file may be this host's only copy of the role's password. */
async function verifyNotApplied({ place, login }: Local, { old, next }: PreparedPassword): Promise<void> {
  if ((await runningPostmaster(directoryAt(place).path)) === null) return;
  if ((await tryLogin(login, old)) === true || (await tryLogin(login, next)) === false) return;
  throw refused('the password that was prepared before may be in use: the local server has not rejected it', [
    'Nothing was changed. Try again when pgkeeper status can log in to this server.',
  ]);
}

async function restore(local: Local, username: string | undefined): Promise<void> {
  const { login, role, password } = local;
  await onMaster(local, username, (client) => writeVerifier(client, role, scramVerifier(password)));
  await withSession(withKeywords(login, { password }), async () => undefined);
  printStderr(`the role ${role} has the password of this host's file again`);
}
