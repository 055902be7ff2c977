/** For each entry of `since`, a question to real servers and programs that shows whether they have that feature. */
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import pg from 'pg';
import type { since } from '../../src/core/formats/postgres-versions.js';
import { type CommandResult, runProgram } from '../../src/process/run-command.js';
import type { TestServer } from '../../src/testbed/server.js';
import { until } from '../../src/testbed/until.js';
import { BrokenServer } from './broken-servers.js';
import type { ServerPair } from './server-pair.js';

export type Probe = (pair: ServerPair) => Promise<boolean>;

export function runAs(
  server: TestServer,
  program: string,
  ...args: readonly string[]
): Promise<CommandResult> {
  return runProgram(join(server.installation.binDirectory, program), args, {
    timeoutMs: 60_000,
    asOwnerOf: server.dataDirectory,
    environment: { LC_ALL: 'C' },
    readsAll: true,
  });
}

/** The rows of a statement in a session of its own. Null if the server refuses it. */
async function attempt(server: TestServer, sql: string, database = 'postgres'): Promise<unknown[] | null> {
  const client = await server.connect('postgres', database);
  try {
    return (await client.query(sql)).rows ?? [];
  } catch (error) {
    if (error instanceof pg.DatabaseError) return null;
    throw error;
  } finally {
    await client.end();
  }
}

const finds =
  (sql: string): Probe =>
  async ({ master }) =>
    (await master.query(sql)).length > 0;

const refuses =
  (sql: string): Probe =>
  async ({ master }) =>
    (await attempt(master, sql)) === null;

const hasSetting = (name: string): Probe => finds(`select from pg_settings where name = '${name}'`);
const hasFunction = (pattern: string): Probe => finds(`select from pg_proc where proname ~ '^${pattern}$'`);
const hasColumn = (table: string, name: string): Probe =>
  finds(`select from pg_attribute where attrelid = to_regclass('${table}') and attname = '${name}'`);

const hasOption =
  (program: string, option: string): Probe =>
  async ({ master }) =>
    new RegExp(`${option}[= ]`).test((await runAs(master, program, '--help')).output);

const programHas =
  (program: string, text: string): Probe =>
  async ({ master }) =>
    readFileSync(join(master.installation.binDirectory, program)).includes(text);

/** Without regular expressions, an invalid one is only an odd name. */
const hbaRegularExpressions: Probe = async (pair) => {
  const { master } = pair;
  const path = join(master.dataDirectory, 'pg_hba.conf');
  const before = readFileSync(path);
  appendFileSync(path, 'local all /( reject\n');
  const isInvalid = await finds('select from pg_hba_file_rules where error is not null')(pair);
  writeFileSync(path, before);
  return isInvalid;
};

/** In this database the provider knows Unicode, and the C library only ASCII. */
const holdsWithBuiltin =
  (database: string, condition: string): Probe =>
  async ({ master }) => {
    const options = `template template0 locale 'C' locale_provider builtin builtin_locale 'C.UTF-8'`;
    if ((await attempt(master, `create database ${database} ${options}`)) === null) return false;
    return (await attempt(master, `select where ${condition}`, database))?.length === 1;
  };

const connectingWalReceiver: Probe = async ({ master, standby }) => {
  const silent = await BrokenServer.start('accepts only');
  try {
    await standby.query(`alter system set primary_conninfo = '${silent.conninfo}'`);
    await standby.query('select pg_reload_conf()');
    const waits = `select from pg_stat_activity where backend_type = 'walreceiver' and wait_event ilike '%connect'
      and backend_start > pg_conf_load_time()`;
    await until('the receiver connects', async () => (await standby.query(waits)).length > 0);
    return (await standby.query(`select from pg_stat_wal_receiver where status = 'connecting'`)).length > 0;
  } finally {
    await standby.follow(master);
    await silent.stop();
  }
};

/** A distribution may give an older server a newer libpq, on which nothing relies. */
const requireAuth: Probe = async ({ master }) =>
  (await runAs(master, 'psql', '-Xwc', '', `${master.conninfo()} require_auth=none`)).ok &&
  master.installation.major > 15;

const md5LoginWarnings: Probe = async ({ master }) => {
  const path = join(master.dataDirectory, 'pg_hba.conf');
  await attempt(master, `set password_encryption = md5; create role by_md5 login password 'secret'`);
  writeFileSync(path, `host all by_md5 all md5\n${readFileSync(path, 'utf8')}`);
  await master.query('select pg_reload_conf()');
  const logIn = (password: string): Promise<CommandResult> =>
    runAs(master, 'psql', '-Xwc', '', `${master.conninfo('by_md5')} password=${password}`);
  await until('the rule is in force', async () => !(await logIn('wrong')).ok);
  return /WARNING: .*MD5/.test((await logIn('secret')).output);
};

const vacuumdbAnalyzesPartitioned: Probe = async ({ master }) => {
  await master.query('create table parted (id int) partition by range (id)');
  const args = ['--analyze-only', '--echo', '-d', master.conninfo()];
  return /^ANALYZE .*\bparted;/m.test((await runAs(master, 'vacuumdb', ...args)).output);
};

/** Ends the pair, because it promotes the standby. */
const rewindWithoutCheckpoint: Probe = async (pair) => {
  // The spread checkpoint after the promotion needs most of a minute for these pages.
  await pair.master.query('create table ballast as select generate_series(1, 100000)');
  await pair.untilReplayed();
  const [old, next] = [pair.master, pair.standby];
  await next.query('select pg_promote()');
  await old.stop();
  const args = ['--dry-run', '-D', old.dataDirectory, '--source-server', next.conninfo()];
  return /servers diverged/.test((await runAs(old, 'pg_rewind', ...args)).output);
};

/** In the order in which they run. */
export const probes: Readonly<Partial<Record<keyof typeof since, Probe>>> = {
  parameterPrivileges: hasFunction('has_parameter_privilege'),
  databaseCollationVersions: hasColumn('pg_database', 'datcollversion'),
  renamedBackupFunctions: hasFunction('pg_backup_start'),
  backupTargets: hasOption('pg_basebackup', '--target'),
  customResourceManagers: hasFunction('pg_get_wal_resource_managers'),
  rewindConfigFile: hasOption('pg_rewind', '--config-file'),
  computedSharedMemorySize: hasSetting('shared_memory_size'),
  subtransactionStatus: hasFunction('pg_stat_get_backend_subxact'),
  decodingOnStandbys: hasFunction('pg_log_standby_snapshot'),
  setOptionOfMembership: hasColumn('pg_auth_members', 'set_option'),
  hbaRegularExpressions,
  requireAuth,
  dumpsTableWithChildren: hasOption('pg_dump', '--table-and-children'),
  failoverSlots: hasColumn('pg_replication_slots', 'failover'),
  transactionTimeout: hasSetting('transaction_timeout'),
  loginTriggers: hasColumn('pg_database', 'dathasloginevt'),
  upgradeKeepsLogicalSlots: hasFunction('binary_upgrade_.*logical_slot.*'),
  upgradeKeepsSubscriptions: hasFunction('binary_upgrade_add_sub_rel_state'),
  ownLimitOfOrigins: hasSetting('max_active_replication_origins'),
  checksumsByDefault: finds(`select where current_setting('data_checksums') = 'on'`),
  extensionsUseLibraryPath: refuses(`set dynamic_library_path = '/nowhere'; do 'begin end'`),
  textSearchByProvider: holdsWithBuiltin('folding', `ts_lexize('simple', 'Ä') = '{ä}'`),
  wordCharactersByProvider: holdsWithBuiltin('splitting', `length(to_tsvector('simple', 'a€b')) = 2`),
  upgradeKeepsStatistics: hasOption('pg_upgrade', '--no-statistics'),
  effectiveWalLevel: hasSetting('effective_wal_level'),
  connectingWalReceiver,
  walSenderShutdownTimeout: hasSetting('wal_sender_shutdown_timeout'),
  conflictDetectionSlot: refuses(
    `select pg_create_physical_replication_slot('pg_conflict_detection', false, true)`,
  ),
  halvedLockCapacity: finds(
    `select from pg_settings where name = 'max_locks_per_transaction' and boot_val = '128'`,
  ),
  onlyStandardStrings: refuses('set standard_conforming_strings = off'),
  namesWithoutLineBreaks: refuses('create role "two\nlines"'),
  upgradeRefusesGistInet: programHas('pg_upgrade', 'gist_inet_ops'),
  emptyJsonArray: async ({ master }) =>
    (await attempt(master, 'select where json_array(select 1 where false) is not null'))?.length === 1,
  // P48 in assumptions.test.ts shows the wait itself.
  promotionBarrier: programHas('postgres', 'UpdateLogicalDecodingStatusEndOfRecovery'),
  repackSlots: hasSetting('max_repack_replication_slots'),
  md5LoginWarnings,
  vacuumdbAnalyzesPartitioned,
  rewindWithoutCheckpoint,
};
