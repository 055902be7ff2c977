/** `pgkeeper password`: changes or restores the password of the workers' role, on hosts from `init` and `join`. */

import { resolve } from 'node:path';
import pg from 'pg';
import { withSession } from '../../cluster/connection/session.js';
import { answered, type ClusterPoll, pollWithReplicas } from '../../cluster/polls/cluster-poll.js';
import { keywordOf, withKeywords } from '../../core/formats/conninfo.js';
import { pollUntil } from '../../poll-until.js';
import { parseTarget } from '../../postgres/client/connect.js';
import { scramVerifier } from '../../postgres/client/new-password.js';
import { passwordFromFile } from '../../postgres/client/passfile.js';
import { accountOwning } from '../../process/accounts.js';
import { switchUser } from '../../process/change-user.js';
import { removeEntry, replaceFile } from '../../process/files/durable.js';
import {
  type PreparedPassword,
  preparedFileOf,
  preparedNotice,
  readPrepared,
} from '../../process/password-change.js';
import { localPlatform } from '../../process/platform.js';
import { workerLogin } from '../../process/worker-login.js';
import { isRoot, ownerFor } from '../../setup/host/owner.js';
import { withSuperuser } from '../../setup/host/superuser.js';
import { directoryAt } from '../../setup/node/local-server.js';
import { type ExitCode, exitCodes, refused, wrongUsage } from '../../terminal/exit-codes.js';
import { askPassword, passwordInFile } from '../../terminal/given-password.js';
import { printJson, printStderr } from '../../terminal/output.js';
import { parseTimeout } from '../../terminal/timeout-option.js';

export type PasswordStep = 'prepare' | 'apply' | 'restore';

export interface PasswordOptions {
  readonly dataDirectory: string;
  readonly passwordFile?: string;
  readonly username?: string;
  readonly timeout: string;
  readonly json?: boolean;
}

interface Local {
  readonly place: string;
  /** The worker's login to the local server. */
  readonly login: string;
  readonly role: string;
  readonly passfile: string;
  /** The one in the file's line for all servers. */
  readonly password: string;
}

const pollMs = 500;

export async function runPassword(step: PasswordStep, options: PasswordOptions): Promise<ExitCode> {
  const { passwordFile } = options;
  const timeoutMs = parseTimeout(options);
  if (step !== 'prepare' && passwordFile !== undefined)
    throw wrongUsage('--password-file is for pgkeeper password prepare');
  const given = passwordFile === undefined ? null : passwordInFile(passwordFile);
  const place = resolve(options.dataDirectory);
  // The server's user chooses the path of the password file, so root must not write there.
  const owner = accountOwning(place);
  if (isRoot() && owner !== null) switchUser(owner);
  const local = localAt(place);
  if (step !== 'restore' && localPlatform(directoryAt(place).path) === 'run')
    throw refused('pgkeeper run manages the password of this node', [
      'Change its --password-file (docs/run.md, "Change the password").',
    ]);
  if (step === 'prepare')
    await prepare(local, given ?? (await askPassword(`user ${local.role} (the new one)`)));
  else if (step === 'apply') await apply(local, timeoutMs, options.username);
  else await restore(local, options.username);
  if (options.json === true) printJson({ step, role: local.role, passfile: local.passfile });
  return exitCodes.done;
}

function localAt(place: string): Local {
  const login = workerLogin(directoryAt(place).path);
  const [passfile, target] = [keywordOf(login, 'passfile'), parseTarget(login)];
  const password = passfile && passwordFromFile(passfile, { ...target, calledHost: '' });
  if (!passfile || !password)
    throw refused(`the worker of ${place} has no password file of pgkeeper init or join`, [
      'docs/manual-install.md, "Change a password in the registry", has the steps.',
    ]);
  return { place, login, role: target.user, passfile, password };
}

/** Preparing the present password cancels a change that was not applied. */
async function prepare({ login, passfile, password }: Local, next: string): Promise<void> {
  const earlier = await readPrepared(passfile);
  if (
    earlier !== null &&
    earlier.next !== next &&
    passwordFromFile(passfile, parseTarget(login)) !== password
  )
    throw refused('the last change of the password has not reached every server yet', [
      'Bring back or remove the servers that pgkeeper status shows as unreachable.',
    ]);
  if (next === password) {
    removeEntry(preparedFileOf(passfile));
    return printStderr('this host uses that password already; no change is prepared here');
  }
  replaceFile(preparedFileOf(passfile), `${next}\n${password}\n`);
  printStderr(
    'this host accepts both passwords now. Do the same on every other host. Then, on the master: pgkeeper password apply',
  );
}

async function apply(local: Local, timeoutMs: number, username: string | undefined): Promise<void> {
  const { login, role, passfile } = local;
  const prepared = await readPrepared(passfile);
  if (prepared === null)
    throw refused('no new password is prepared on this host', [
      'If the change is not finished already, run pgkeeper password prepare on every host first.',
    ]);
  await withSession(login, async (master) => {
    let unprepared = '';
    await pollUntil({ timeoutMs, everyMs: pollMs }, async () => {
      const cluster = await pollWithReplicas(master);
      unprepared = cluster === null ? '' : namesUnprepared(cluster, prepared).join(', ');
      return unprepared === '';
    });
    if (unprepared !== '')
      throw refused(`the same new password is not prepared on ${unprepared}; nothing was changed`, [
        'Run pgkeeper password prepare there. Its server must run, with a worker of release 0.6.0 or newer.',
      ]);
    await alterRole(local, prepared.next, username);
    const isFinished = async (): Promise<boolean> => (await readPrepared(passfile)) === null;
    printStderr(`the role ${role} has the new password`);
    if (await pollUntil({ timeoutMs, everyMs: pollMs }, isFinished)) return;
    printStderr(
      'some servers still have the old one, and the workers keep using it there. A delayed replica follows after its delay. On a witness, run ALTER ROLE yourself',
    );
  });
}

function namesUnprepared(
  { nodes, replicas = [] }: ClusterPoll,
  prepared: PreparedPassword,
): readonly string[] {
  return [...nodes, ...replicas]
    .filter((node) => node.voter.kind === 'node')
    .filter((node) => !answered(node)?.hostNotices?.includes(preparedNotice(prepared, node.voter.name)))
    .map(({ voter }) => voter.name);
}

async function restore(local: Local, username: string | undefined): Promise<void> {
  await alterRole(local, local.password, username);
  printStderr(`the role ${local.role} has the password of this host's file again`);
}

/** Before PostgreSQL 16, only a superuser may alter a role with REPLICATION. */
async function alterRole(
  { place, login, role }: Local,
  password: string,
  username: string | undefined,
): Promise<void> {
  const directory = directoryAt(place);
  const superuser = { owner: ownerFor(directory.path), username, dbname: parseTarget(login).database };
  await withSuperuser(directory, superuser, async ({ client }) => {
    if ((await client.query('select where pg_is_in_recovery()')).rows.length > 0)
      throw refused('this server is a standby', [
        'Run this on the master. If there is none, give the password that the role has now to pgkeeper password prepare, on every host.',
      ]);
    await client.query(alterRoleSql(role, password));
  });
  await withSession(withKeywords(login, { password }), async () => undefined);
}

function alterRoleSql(role: string, password: string): string {
  return `alter role ${pg.escapeIdentifier(role)} password ${pg.escapeLiteral(scramVerifier(password))}`;
}
