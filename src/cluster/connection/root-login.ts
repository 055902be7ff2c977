/**
 * Lets root run a command without connection flags. Few clusters have a role "root". If root names no role
 * and cannot log in at the local socket, the process becomes the user that owns the server. That user can
 * change the server's files, so they are read only with that user's rights.
 */

import { join } from 'node:path';
import type { Command } from 'commander';
import { keywordOf, withKeywords } from '../../core/formats/conninfo.js';
import { isSocketHost } from '../../core/formats/conninfo-rules.js';
import { parseTarget, queryWithTimeout, withClient } from '../../postgres/client/connect.js';
import { resolveKeywords } from '../../postgres/client/connection-parameters.js';
import { classifyFailure, type FailureKind } from '../../postgres/client/failure.js';
import { defaultPort } from '../../postgres/client/node-address.js';
import { type Account, accountOwning } from '../../process/accounts.js';
import { mayReadProgram } from '../../process/become-owner.js';
import { actingAs, switchUser } from '../../process/change-user.js';
import { lastValue } from '../../process/configuration-file.js';
import { findDataDirectory, localConninfo } from '../../process/data-directory.js';
import { localPlatform } from '../../process/platform.js';
import { workerLogin } from '../../process/worker-login.js';
import { openGivenFiles } from '../../terminal/given-files.js';
import { printStderr } from '../../terminal/output.js';
import { firstConninfo, loginTestTimeoutMs } from './ask-password.js';
import { dataPathsInEnvironment, dataPathsOnHost } from './local-data-paths.js';
import { splitHosts } from './session.js';

interface LocalServer {
  readonly owner: Account;
  /** Its socket and port. */
  readonly address: string;
  /** pg_keeper.conninfo in its files, or ''. */
  readonly workerConninfo: string;
}

type ValidationRequest =
  | { readonly kind: 'logged-in'; readonly hasRoleRoot: boolean }
  | { readonly kind: FailureKind };

/** Changes nothing unless the owner can do what root cannot. The command then reports root's failure. */
export async function becomeOwnerIfNeeded(command: Command): Promise<void> {
  const given = await firstConninfo(command);
  if (!isLocalWithoutRole(given)) return;
  const { kind } = await tryLogin(given);
  if (kind === 'logged-in' || kind === 'timeout') return;
  const server = (await managedServer(given, command.opts()['dataDirectory'])) ?? serverAtSocket(given);
  if (server === null) return;
  const startsServer = ['start', 'set-address'].includes(command.name());
  const login = await actingAs(server.owner, () =>
    mayReadProgram() ? loginOf(server, given, kind, startsServer) : null,
  );
  if (login === null) return;
  await actingAs(server.owner, () => dropForeignPassword(server, login));
  openGivenFiles(command.opts());
  // This command writes to a folder of root's choice, so it takes the owner's rights only while it asks the servers.
  if (command.name() === 'proxy-config') command.setOptionValue('actsAs', server.owner);
  else switchUser(server.owner);
  // The keywords of -d override the other flags.
  command.setOptionValue('dbname', login);
}

/**
 * PGPASSWORD comes before the workers' password file, so an application's would make every other node look unreachable.
 * `login` is that of this command, which may need the variable.
 */
async function dropForeignPassword({ workerConninfo }: LocalServer, login: string): Promise<void> {
  const [password, passfile] = [process.env['PGPASSWORD'], keywordOf(workerConninfo, 'passfile')];
  if (!password || passfile === undefined) return;
  const asWorker = withKeywords(login, { user: keywordOf(workerConninfo, 'user') ?? null, passfile });
  if ((await tryLogin(asWorker)).kind !== 'auth') return;
  delete process.env['PGPASSWORD'];
  const trials = [await tryLogin(asWorker), await tryLogin(login)];
  if (trials.every(({ kind }) => kind === 'logged-in'))
    printStderr("note: PGPASSWORD is not the workers' password, so this command ignores it");
  else process.env['PGPASSWORD'] = password;
}

/** Under `pgkeeper run`, a command that names no role takes that of the workers if the client rules refuse its own. */
export async function useWorkersLoginIfNeeded(command: Command, dataDirectory: string): Promise<void> {
  if (localPlatform(dataDirectory) !== 'run') return;
  const given = await firstConninfo(command);
  if (!isLocalWithoutRole(given) || (await tryLogin(given)).kind !== 'auth') return;
  const worker = workerLogin(dataDirectory);
  const login = withKeywords(given, {
    user: keywordOf(worker, 'user') ?? null,
    passfile: keywordOf(worker, 'passfile') ?? null,
    dbname: resolveKeywords(given).get('dbname') ?? 'postgres',
  });
  if ((await tryLogin(login)).kind === 'logged-in') command.setOptionValue('dbname', login);
}

/** False for an invalid conninfo, which the command reports. */
function isLocalWithoutRole(conninfo: string): boolean {
  try {
    if (resolveKeywords(conninfo).has('user')) return false;
    return splitHosts(conninfo).length === 1 && isSocketHost(parseTarget(conninfo).host);
  } catch {
    return false;
  }
}

async function tryLogin(conninfo: string): Promise<ValidationRequest> {
  const sql = "select from pg_roles where rolname = 'root' and rolcanlogin";
  try {
    const { rows } = await withClient(
      conninfo,
      { applicationName: 'pgkeeper', connectTimeoutMs: loginTestTimeoutMs },
      (client) => queryWithTimeout(client, sql, [], loginTestTimeoutMs),
    );
    return { kind: 'logged-in', hasRoleRoot: rows.length > 0 };
  } catch (error) {
    return { kind: classifyFailure(error).kind };
  }
}

/** The server with a worker's settings at the given port. Without a port, the only such server will do too. */
async function managedServer(given: string, dataDirectory: string | undefined): Promise<LocalServer | null> {
  const named = dataDirectory === undefined ? dataPathsInEnvironment() : [dataDirectory];
  const keywords = resolveKeywords(given);
  for (const places of [named, dataPathsOnHost()]) {
    const servers = new Map<string, LocalServer>();
    for (const path of places) {
      const owner = accountOwning(path);
      const server = owner === null ? null : await actingAs(owner, () => serverIn(path, owner));
      if (server !== null) servers.set(server.address, server);
    }
    const atHost = [...servers.values()].filter(
      ({ address }) => !keywords.has('host') || keywordOf(address, 'host') === keywords.get('host'),
    );
    const port = keywords.get('port') ?? defaultPort;
    const atPort = atHost.find(({ address }) => keywordOf(address, 'port') === port);
    const found = atPort ?? (keywords.has('port') || atHost.length > 1 ? undefined : atHost[0]);
    if (found !== undefined) return found;
  }
  return null;
}

function serverIn(path: string, owner: Account): LocalServer | null {
  const directory = findDataDirectory(path);
  if (directory === null) return null;
  const { entries } = directory.contents;
  if (!entries.some(({ name }) => name.startsWith('pg_keeper.'))) return null;
  const workerConninfo = lastValue(entries, 'pg_keeper.conninfo') ?? '';
  return { owner, address: localConninfo(directory), workerConninfo };
}

function serverAtSocket(given: string): LocalServer | null {
  const { host, port } = parseTarget(given);
  const owner = accountOwning(join(host, `.s.PGSQL.${port}`));
  return owner && { owner, address: withKeywords('', { host, port: String(port) }), workerConninfo: '' };
}

/** The owner's own role comes first. pg_hba.conf may admit only the workers' role. */
async function loginOf(
  server: LocalServer,
  given: string,
  rootFailure: FailureKind,
  startsServer: boolean,
): Promise<string | null> {
  const ofWorker = (keyword: string): string | null => keywordOf(server.workerConninfo, keyword) ?? null;
  const { host, port } = parseTarget(server.address);
  const dbname = resolveKeywords(given).get('dbname') ?? ofWorker('dbname') ?? 'postgres';
  const own = withKeywords(given, { host, port: String(port), dbname });
  const passfile = ofWorker('passfile');
  const logins = [
    withKeywords(own, { user: server.owner.name }),
    ...(passfile === null ? [] : [withKeywords(own, { user: ofWorker('user'), passfile })]),
  ];
  for (const login of logins) {
    const trial = await tryLogin(login);
    // An existing role "root" keeps its password prompt and its errors.
    if (trial.kind === 'logged-in') return trial.hasRoleRoot && rootFailure === 'auth' ? null : login;
    if (trial.kind === 'missing-database') return login;
    // The server is down. Without the workers' password file, only root's own may lead to the other nodes.
    if (trial.kind !== 'auth') return passfile !== null || startsServer ? login : null;
  }
  return null;
}
