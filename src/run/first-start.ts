/**
 * What PostgreSQL's official image does at its first start: the POSTGRES_* variables, and the scripts. They run on the
 * new server before it is moved into the data directory, so a failed script leaves no half-made cluster.
 */
import { existsSync, readdirSync } from 'node:fs';
import { join, resolve } from 'node:path';
import pg from 'pg';
import type { Session } from '../cluster/connection/session.js';
import { editFile } from '../host/machine/marked-block.js';
import { workerRole } from '../host/machine/password.js';
import { withClient } from '../postgres/client/connect.js';
import { hideSecretsSql } from '../postgres/client/hide-secrets.js';
import { scramVerifier } from '../postgres/client/new-password.js';
import { removeEntry } from '../process/files/durable.js';
import { withPrivateServer, withSocketFolder } from '../process/private-server.js';
import { runProgram } from '../process/run-command.js';
import { createRegistry } from '../setup/init/init.js';
import { wrongUsage } from '../terminal/exit-codes.js';
import { wordOf } from '../text/authentication-lines.js';
import { secretOddity } from '../text/secret-oddity.js';
import type { Programs } from './node-files.js';
import { initdbMethods, officialVariable } from './official-variables.js';
import type { RunOptions } from './options.js';
import { ScriptChanges } from './script-changes.js';
import { runScripts } from './script-shell.js';

const usualScripts = '/docker-entrypoint-initdb.d';

/** The scripts get these. They are read now, because `run` removes them from its environment. */
const clientVariables = Object.fromEntries(
  Object.entries(process.env).filter(([name]) => /^PG(USER|DATABASE|PASSWORD|OPTIONS)$/.test(name)),
);

interface NewServer extends Programs {
  readonly folder: string;
  readonly sockets: string;
  readonly port: number;
  readonly signal: AbortSignal;
}

interface Account {
  readonly user: string;
  readonly database: string;
  readonly password: string | undefined;
}

export async function runFirstStart(
  folder: string,
  { initScripts, self, superuserPassword, password }: RunOptions,
  programs: Programs,
  signal: AbortSignal,
): Promise<void> {
  if (initScripts !== undefined && !existsSync(initScripts))
    throw wrongUsage(`--init-scripts ${initScripts} does not exist`);
  const place = resolve(initScripts ?? usualScripts);
  const hasScripts = existsSync(place) && readdirSync(place).length > 0;
  const account = lookUpAccount(superuserPassword);
  const login = { owner: programs.owner, username: undefined, dbname: 'postgres' };
  editFile(join(folder, 'pg_hba.conf'), withInitdbMethods);
  const changes = new ScriptChanges(folder);
  await withSocketFolder(folder, 'first', async (sockets) => {
    const server = { ...programs, folder, sockets, port: self.port, signal };
    if (hasScripts) await runWithScripts(server, account, place, changes);
    await changes.adopt(programs);
    // This start proves the changed settings. The peers ask for the registry as soon as the server has a port.
    await whileUp(server, (conninfo) =>
      inSession(conninfo, async (session) => {
        if (!hasScripts) await createAccount(session, account);
        await createRegistry(session, { login, password });
      }),
    );
  });
  changes.correctPaths();
  // The next start would repeat the options of this one.
  removeEntry(join(folder, 'postmaster.opts'));
}

function lookUpAccount(givenPassword: string | undefined): Account {
  const user = officialVariable('POSTGRES_USER') ?? 'postgres';
  if (user === workerRole) throw wrongUsage(`POSTGRES_USER: the role ${workerRole} belongs to the workers`);
  const password = officialVariable('POSTGRES_PASSWORD', givenPassword);
  const file = process.env['POSTGRES_PASSWORD_FILE'];
  const oddity = file ? secretOddity(password ?? '') : null;
  if (oddity !== null)
    throw wrongUsage(`POSTGRES_PASSWORD_FILE: ${file} ${oddity}`, [
      'Put only the password into the file. If the password itself looks like that, give it in POSTGRES_PASSWORD.',
    ]);
  return { user, database: officialVariable('POSTGRES_DB') ?? user, password };
}

/** Changes the default rules, which end the file. */
function withInitdbMethods(rules: string): string {
  const { local, host } = initdbMethods();
  const at = rules.lastIndexOf('local all all peer');
  const defaults = rules
    .slice(at)
    .replace('peer', (usual) => wordOf(local ?? usual))
    .replace(/(?<= (127\.0\.0\.1\/32|::1\/128) )\S+/g, (usual) => wordOf(host ?? usual));
  return rules.slice(0, at) + defaults;
}

function whileUp(server: NewServer, work: (conninfo: string) => Promise<void>): Promise<void> {
  const args = ['--archive_mode=off', '--synchronous_commit=local'];
  return withPrivateServer({ ...server, name: 'the new server', args }, async (running) => {
    await running.untilUp(server.signal);
    await work(running.conninfo(server.owner.name, 'postgres'));
  });
}

function inSession(conninfo: string, work: (session: Session) => Promise<void>): Promise<void> {
  const options = { applicationName: 'pgkeeper run', connectTimeoutMs: 60_000 };
  return withClient(conninfo, options, (client) => work({ client, conninfo }));
}

async function createAccount({ client }: Session, { user, database, password }: Account): Promise<void> {
  const { rows } = await client.query<{ role: boolean; database: boolean }>(
    'select current_user = $1 as role, exists (select from pg_database where datname = $2) as database',
    [user, database],
  );
  const role = pg.escapeIdentifier(user);
  const secret = password === undefined ? '' : ` password ${pg.escapeLiteral(scramVerifier(password))}`;
  await client.query(hideSecretsSql);
  await client.query(
    `${rows[0]?.role ? 'alter' : 'create'} role ${role} superuser createdb createrole replication bypassrls login${secret}`,
  );
  if (!rows[0]?.database)
    await client.query(`create database ${pg.escapeIdentifier(database)} owner ${role}`);
}

async function runWithScripts(
  server: NewServer,
  account: Account,
  place: string,
  changes: ScriptChanges,
): Promise<void> {
  const { folder, sockets, port, binDirectory, signal } = server;
  const { user, database, password = '' } = account;
  const environment = {
    // libpq would choose the database with the user's name, as it does in the official image. Here there is none.
    ...(user === 'postgres' || user === database ? {} : { PGDATABASE: database }),
    ...{ PGUSER: user, PGPASSWORD: password, ...clientVariables },
    ...{
      PGHOST: sockets,
      PGPORT: String(port),
      PGDATA: folder,
      PATH: `${binDirectory}:${process.env['PATH']}`,
    },
    ...{ POSTGRES_USER: user, POSTGRES_DB: database, POSTGRES_PASSWORD: password },
  };
  const hbaFile = join(sockets, 'pg_hba.conf');
  changes.prepare({
    listen_addresses: '',
    unix_socket_directories: `"${sockets}"`,
    hba_file: hbaFile,
    archive_mode: 'off',
  });
  const socket = `.s.PGSQL.${port}`;
  const usualSocket = join(changes.settings['unix_socket_directories'] ?? '/tmp', socket);
  await whileUp(server, async (conninfo) => {
    await inSession(conninfo, (session) => createAccount(session, account));
    // For a script that restarts the server with a port, as tools with JDBC need.
    editFile(hbaFile, (text) => `${text}host all all samehost scram-sha-256\n`);
    // For a script that names the usual socket. Only the server's user can follow the link.
    await runProgram('ln', ['-sf', join(sockets, socket), usualSocket], {
      timeoutMs: null,
      asOwnerOf: folder,
    });
    await runScripts(place, sockets, { asOwnerOf: folder, environment, signal }).finally(() => {
      removeEntry(usualSocket);
      changes.refuseMisplacedFiles();
    });
  });
}
