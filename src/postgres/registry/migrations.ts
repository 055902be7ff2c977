/**
 * Installs and removes the registry with node-pg-migrate, which needs no files on the server.
 * scripts/make-migrations.mjs generates the migrations. The alternative is CREATE EXTENSION, and a database
 * can use only one of the two.
 */

import pg from 'pg';
import { keywordOf } from '../../core/formats/conninfo.js';
import { serverMajorSql } from '../../core/formats/postgres-versions.js';
import { unknownVersion } from '../../text/unknown-version.js';
import { sessionSettingsSql, watchVersion } from '../client/session-settings.js';
import { migrationsFolder } from './migrations-folder.js';
import { grantPublicRights, workerRolesSql } from './public-rights.js';
import { type InstalledSchema, installedSchema } from './schema-version.js';

export type MigrationOutcome =
  | { readonly kind: 'done'; readonly migrations: readonly string[] }
  | { readonly kind: 'nothing-to-do' }
  | { readonly kind: 'refused'; readonly reason: string; readonly fix: string };

export interface MigrationOptions {
  /** How to connect to the master. The caller sets any timeouts in it. */
  readonly connection: pg.ClientConfig;
  /** Wraps the connection attempt, so that the caller can make it as another user of the system. */
  readonly connecting?: (connect: () => Promise<unknown>) => Promise<unknown>;
  /** How long to wait for a concurrent run. Default 30000. */
  readonly lockTimeoutMs?: number;
  /** How long one statement may take. Default 60000. */
  readonly statementTimeoutMs?: number;
  /** Where the migrations are. Default: those of this package. */
  readonly folder?: string;
  /** Receives each workers' role that got rights for which it had relied on PUBLIC. */
  readonly onGrant?: (role: string) => void;
  /** Receives one line per step. By default nothing is logged. */
  readonly log?: (line: string) => void;
}

/**
 * node-pg-migrate records its migrations in a separate schema. That record must outlive the objects while
 * they are removed. Also, the schema pgkeeper must have the same objects with either way of installing.
 */
const bookSchema = 'pgkeeper_migrations';
const bookTable = 'migrations';

/**
 * The advisory lock that allows one run at a time in a database. node-pg-migrate's own key is not used,
 * because every program that uses the library shares it.
 */
const runKey = 7_054_131_970_431;

export function migrateUp(options: MigrationOptions): Promise<MigrationOutcome> {
  return onMaster(options, async (client, installed) => {
    if (installed.kind === 'extension') {
      return refused(
        'the objects belong to the extension pg_keeper',
        'to upgrade them: ALTER EXTENSION pg_keeper UPDATE;',
      );
    }
    if (installed.kind === 'foreign')
      return refused(installed.detail, 'rename or drop that schema, or use another database');
    if (installed.kind === 'missing') {
      // Only a first installation is refused. The workers of an existing cluster may need newer objects.
      const { rows } = await client.query<{ major: number }>(`select ${serverMajorSql} as major`);
      const unknown = unknownVersion(rows[0]?.major ?? 0);
      if (unknown !== null) return refused(`this server runs ${unknown.text}`, unknown.advice);
      await dropBook(client);
    }
    if (installed.kind === 'migration' && !(await hasBook(client))) {
      return refused(
        `the objects exist, but the record of their migrations (schema ${bookSchema}) is missing`,
        'restore that schema from the same backup as the objects',
      );
    }
    if ((await installDblink(client)) && installed.kind === 'migration') await grantDblinkAgain(client);
    const outcome = await runFiles(client, 'up', options);
    const roles = await grantPublicRights(
      async (sql, values = []) => (await client.query(sql, [...values])).rows,
    );
    for (const role of roles) options.onGrant?.(role);
    return outcome;
  });
}

/** Hardening may drop the schema public, and dblink with it. The session's search_path has no schema to create in. */
async function installDblink(client: pg.Client): Promise<boolean> {
  const { rows } = await client.query<{ schema: string | null }>(
    `select coalesce(to_regnamespace('public'), to_regnamespace('pgkeeper_dblink'))::text as schema
      where not exists (select from pg_extension where extname = 'dblink')`,
  );
  for (const { schema } of rows)
    await client.query(
      schema === null
        ? 'create schema pgkeeper_dblink; create extension dblink schema pgkeeper_dblink'
        : `create extension dblink schema ${schema}`,
    );
  return rows.length > 0;
}

/** The grant went with dblink. A registered conninfo without a password shows that its role had it. */
async function grantDblinkAgain(client: pg.Client): Promise<void> {
  const nodes = await client.query<{ conninfo: string }>('select conninfo from pgkeeper.node_info');
  const users = nodes.rows.flatMap(({ conninfo }) =>
    keywordOf(conninfo, 'password') ? [] : (keywordOf(conninfo, 'user') ?? []),
  );
  const { rows } = await client.query<{ statement: string }>(
    `select format('grant execute on function %s.dblink_connect_u(text, text) to %I', pgkeeper.dblink_schema(), name) as statement
      from (${workerRolesSql}) roles where name = any($1)`,
    [users],
  );
  for (const { statement } of rows) await client.query(statement);
}

/** `confirm` receives the registered nodes, the master first. It throws to keep the registry. */
export function migrateDown(
  options: MigrationOptions,
  confirm: (nodes: readonly string[]) => Promise<void> = async () => undefined,
): Promise<MigrationOutcome> {
  return onMaster(options, async (client, installed) => {
    if (installed.kind === 'extension') {
      return refused(
        'the objects belong to the extension pg_keeper',
        'to remove them: DROP EXTENSION pg_keeper;',
      );
    }
    if (installed.kind === 'foreign')
      return refused(installed.detail, 'remove that schema by hand if it is not needed');
    if (installed.kind === 'missing') {
      await dropBook(client);
      return { kind: 'nothing-to-do' };
    }
    if (!(await hasBook(client))) {
      return refused(
        `the objects exist, but the record of their migrations (schema ${bookSchema}) is missing`,
        'to remove them anyway: DROP SCHEMA pgkeeper CASCADE;',
      );
    }
    const nodes = await client.query<{ name: string }>(
      'select name from pgkeeper.node_info order by is_master desc, seqno',
    );
    await confirm(nodes.rows.map(({ name }) => name));
    const outcome = await runFiles(client, 'down', options);
    await dropBook(client);
    return outcome;
  });
}

function refused(reason: string, fix: string): MigrationOutcome {
  return { kind: 'refused', reason, fix };
}

/** Connects, checks that the server is a master, and locks out other runs. Always disconnects. */
async function onMaster(
  options: MigrationOptions,
  run: (client: pg.Client, installed: InstalledSchema) => Promise<MigrationOutcome>,
): Promise<MigrationOutcome> {
  const client = new pg.Client({ application_name: 'pgkeeper migrate', ...options.connection });
  // A connection that breaks between statements is reported by the next statement.
  client.on('error', () => undefined);
  const major = watchVersion(client);
  try {
    await (options.connecting?.(() => client.connect()) ?? client.connect());
    await client.query(sessionSettingsSql(major()));
    // Bound every statement, and do not wait for standbys, which may be down.
    await client.query(`set synchronous_commit = local; set check_function_bodies = off;
      set statement_timeout = ${milliseconds(options.statementTimeoutMs ?? 60_000)}`);
    const { rows } = await client.query<{ standby: boolean }>('select pg_is_in_recovery() as standby');
    if (rows[0]?.standby !== false) {
      return refused(
        'this server is a standby',
        'run it on the master; the objects reach the standbys by replication',
      );
    }
    if (!(await takeTurn(client, options.lockTimeoutMs ?? 30_000))) {
      return refused('another migration is running on this database', 'wait for it to end, then try again');
    }
    const installed = await installedSchema(
      async (sql) => (await client.query<Record<string, unknown>>(sql)).rows,
    );
    return await run(client, installed);
  } finally {
    await client.end().catch(() => undefined);
  }
}

function milliseconds(value: number): number {
  return Math.max(1, Math.ceil(value));
}

/** Takes a session-level lock, which is released with the connection however the run ends. */
async function takeTurn(client: pg.Client, timeoutMs: number): Promise<boolean> {
  try {
    await client.query(`set lock_timeout = ${milliseconds(timeoutMs)}`);
    await client.query('select pg_advisory_lock($1)', [runKey]);
    return true;
  } catch (error) {
    if ((error as { readonly code?: unknown }).code === '55P03') return false;
    throw error;
  }
}

async function hasBook(client: pg.Client): Promise<boolean> {
  const { rows } = await client.query<{ known: boolean }>('select to_regclass($1) is not null as known', [
    `${bookSchema}.${bookTable}`,
  ]);
  return rows[0]?.known === true;
}

/**
 * Drops the record of migrations. This is also needed after DROP SCHEMA pgkeeper CASCADE, or a restore
 * without that schema. The record would otherwise claim that the objects exist.
 */
async function dropBook(client: pg.Client): Promise<void> {
  await client.query(`drop table if exists ${bookSchema}.${bookTable}; drop schema if exists ${bookSchema}`);
}

async function runFiles(
  client: pg.Client,
  direction: 'up' | 'down',
  options: MigrationOptions,
): Promise<MigrationOutcome> {
  const log = options.log ?? (() => undefined);
  // Loaded here, because every other command would pay for it at its start.
  const { runner } = await import('node-pg-migrate');
  const run = await runner({
    dbClient: client,
    dir: options.folder ?? migrationsFolder(),
    direction,
    count: Number.POSITIVE_INFINITY,
    migrationsSchema: bookSchema,
    migrationsTable: bookTable,
    createMigrationsSchema: true,
    singleTransaction: true,
    noLock: true, // runKey is held instead
    logger: { info: log, warn: log, error: log },
  });
  return run.length === 0
    ? { kind: 'nothing-to-do' }
    : { kind: 'done', migrations: run.map(({ name }) => name) };
}
