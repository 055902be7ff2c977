/**
 * Restores the master's roles and schemas into the scratch cluster of the check, in the way that pg_upgrade does.
 * `pg_upgrade --check` restores nothing, so without this a failure would show only when the master is down.
 */
import { join } from 'node:path';
import type pg from 'pg';
import { withoutLimits } from '../../postgres/client/session-settings.js';
import { queryRows } from '../../postgres/registry/cluster-settings.js';
import { freeBytes } from '../../process/disk/free-space.js';
import { removeEntryAsync } from '../../process/files/durable-async.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { formatBytes } from '../../text/bytes.js';
import { messageOf } from '../../text/error-text.js';
import { type Locks, limitOf, locksSql } from './dump-locks.js';
import { newIn } from './folders.js';
import { type Findings, joinFindings } from './host-report.js';
import { privatePort, runAt, type Workspace, withoutTriggers, withPrivateServer } from './private-server.js';
import { type ProgramLog, readProgramLog } from './program-log.js';
import { type Login, refusedLogin } from './superuser-login.js';
import { queryAsSuperuser } from './superuser-query.js';

/** The command waits an hour for the whole check. */
const timeoutMs = 45 * 60_000;
/** The dry run leaves the master this much of its disk, or half of what was free if that is less. */
const spareBytes = 2 ** 30;

/** With -b, no background worker and no subscription starts. The configuration has no archive and no TCP port. */
const serverOptions = [
  '-b',
  '--fsync=off',
  '--full_page_writes=off',
  '--wal_keep_size=0',
  '--max_wal_size=64MB',
];

/** A tablespace's folder belongs to the real server. */
const dumpOptions = [
  '--binary-upgrade',
  '--quote-all-identifiers',
  '--no-tablespaces',
  '--no-sync',
  '--no-password',
];

/** These failures of pg_dump say nothing about the upgrade, for which the old server has no clients. */
const passing =
  /statement timeout|deadlock detected|too many|connection slots|terminating connection|canceling statement|out of shared memory/;
/** A client has dropped an object while pg_dump read it. */
const dropped =
  /(relation|schema|database) ".*" does not exist|could not open relation with OID|cache lookup failed|returned (0 rows|no data)|appears to be empty/;

export const isCausedByClients = (error: string): boolean => passing.test(error) || dropped.test(error);

/** template1 comes first, as in pg_upgrade. */
const databasesSql = `select datname as name from pg_database where datallowconn and datconnlimit <> -2
  order by datname <> 'template1', datname`;

/** The scratch cluster has no tablespaces, so it warns of each setting that names one. */
const ofTablespaces = /invalid value for parameter "(default_tablespace|temp_tablespaces)"/;

interface Stage {
  readonly place: Workspace;
  readonly logins: readonly Login[];
  readonly scratch: Login;
  readonly signal: AbortSignal;
}

export async function dryRunUpgrade(
  client: pg.Client,
  workspace: Workspace,
  logins: readonly Login[],
): Promise<Findings> {
  const databases = await queryRows<{ name: string }>(client, databasesSql);
  const found: Partial<Findings>[] = [];
  const { signal, end } = await watchLimits(workspace.folder);
  const server = { cluster: newIn(workspace.folder), bin: workspace.newBin, options: serverOptions };
  await withPrivateServer(workspace, server, 'postgres', async (fresh) => {
    const stage = { logins, place: workspace, signal, scratch: scratchLogin(fresh, workspace) };
    // The restore drops this session's database.
    await fresh.end();
    found.push(await dryRunRoles(stage));
    for (const { name } of databases) found.push(await dryRunDatabase(stage, name));
  })
    .catch((error: unknown) =>
      found.push(untried(found.length === 0 ? 'the schema' : 'a part of the schema', messageOf(error))),
    )
    .finally(end);
  return joinFindings(found);
}

function untried(what: string, why: string): Partial<Findings> {
  return {
    warnings: [
      `${what} was not tried with the new version, so pg_upgrade may fail when the master is down: ${why}`,
    ],
  };
}

async function watchLimits(
  folder: string,
): Promise<{ readonly signal: AbortSignal; readonly end: () => void }> {
  const controller = new AbortController();
  const until = performance.now() + timeoutMs;
  const min = Math.min(spareBytes, ((await freeBytes(folder)) ?? 0) / 2);
  const timer = setInterval(async () => {
    const free = (await freeBytes(folder)) ?? min;
    if (free < min) controller.abort(new Error(`only ${formatBytes(free)} of the disk were left`));
    if (performance.now() > until)
      controller.abort(new Error(`it took more than ${timeoutMs / 60_000} minutes`));
  }, 200);
  return { signal: controller.signal, end: () => clearInterval(timer) };
}

/** A session's options outrank the settings of roles and databases, which the restore brings along. */
function scratchLogin(fresh: pg.Client, { superuser, folder }: Workspace): Login {
  const noTriggers = withoutTriggers(newIn(folder)) || '-c session_replication_role=replica';
  const options = `-c default_transaction_read_only=off -c lc_messages=C ${noTriggers}`;
  return { PGHOST: fresh.host, PGPORT: String(privatePort), PGUSER: superuser, PGOPTIONS: options };
}

/** The output goes into a file, which keeps the order of stdout and stderr. */
async function run(
  { place: workspace, signal }: Stage,
  environment: Login,
  [program = '', ...args]: readonly string[],
  database: string | null,
): Promise<ProgramLog> {
  const log = join(workspace.folder, 'rehearsal.log');
  const command = ['-c', 'exec "$@" > "$0" 2>&1', log, join(workspace.newBin, program), ...args];
  const { ok, exit } = await runAt({ ...workspace, environment }, '/bin/sh', command, { signal });
  signal.throwIfAborted();
  const { errors, warnings } = await readProgramLog(log, database);
  const unexplained = (): string =>
    `${program} ended with ${exit}: ${readFileOrEmpty(log).trim().slice(-300)}`;
  return { errors: ok || errors.length > 0 ? errors : [unexplained()], warnings };
}

/** Returns a text if the master cannot be read now. A client's DDL can break one dump, so each login has two tries. */
async function dump(
  stage: Stage,
  command: readonly string[],
  database: string | null,
): Promise<ProgramLog | string> {
  // pg_dumpall leaves out the CREATE ROLE of its own role, which must be the one that initdb has made.
  const all = [...command, ...dumpOptions, `--role=${stage.place.superuser}`, '--lock-wait-timeout=30s'];
  let log: ProgramLog = { errors: [], warnings: [] };
  for (const login of stage.logins.flatMap((one) => [one, one])) {
    const environment = {
      ...login,
      PGOPTIONS: withoutLimits('-c lc_messages=C'),
      PGDATABASE: database ?? 'postgres',
    };
    log = await run(stage, environment, all, database);
    if (log.errors.length === 0) return log;
  }
  const text = log.errors.join('; ');
  return refusedLogin.test(text) || isCausedByClients(text) ? text : log;
}

function findingsOf(...logs: readonly ProgramLog[]): Findings {
  const problemOf = (error: string): string => `pg_upgrade would fail, because ${error}`;
  return joinFindings(logs.map(({ errors, warnings }) => ({ problems: errors.map(problemOf), warnings })));
}

async function dryRunRoles(stage: Stage): Promise<Findings> {
  const file = join(stage.place.folder, 'roles.sql');
  const dumped = await dump(stage, ['pg_dumpall', '--globals-only', `--file=${file}`], null);
  if (typeof dumped === 'string') throw new Error(dumped);
  if (dumped.errors.length > 0) return findingsOf(dumped);
  const restore = ['psql', '--no-psqlrc', '--echo-queries', '--dbname=template1', `--file=${file}`];
  return findingsOf(dumped, await run(stage, stage.scratch, restore, null));
}

async function dryRunDatabase(stage: Stage, name: string): Promise<Partial<Findings>> {
  const what = `the database ${name}`;
  const locks = await queryAsSuperuser<Locks>(stage.place, stage.logins, { database: name, sql: locksSql });
  const limit = locks === null ? null : limitOf(locks);
  if (limit?.options === null) return untried(what, limit.reason);
  const file = join(stage.place.folder, 'schema.dump');
  const command = [
    'pg_dump',
    '--schema-only',
    '--format=custom',
    `--file=${file}`,
    ...(limit?.options ?? []),
  ];
  const dumped = await dump(stage, command, name);
  if (typeof dumped === 'string') return untried(what, dumped);
  if (dumped.errors.length > 0) return findingsOf(dumped);
  const restore = [
    ...['pg_restore', '--create', '--no-tablespaces', '--verbose', file],
    ...(['template1', 'postgres'].includes(name) ? ['--clean'] : []),
    `--dbname=${name === 'template1' ? 'postgres' : 'template1'}`,
  ];
  const restored = await run(stage, stage.scratch, restore, name);
  await removeEntryAsync(file);
  const warnings = restored.warnings.filter((warning) => !ofTablespaces.test(warning));
  return joinFindings([
    findingsOf(dumped, { ...restored, warnings }),
    limit === null ? {} : untried(`a part of ${what} (${limit.leftOut} tables)`, limit.reason),
  ]);
}
