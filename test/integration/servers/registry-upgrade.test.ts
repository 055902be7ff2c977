/**
 * The registry of each earlier release is upgraded by ALTER EXTENSION UPDATE and by migration. The result
 * equals a fresh installation, keeps rows and rights, and locks nothing that a worker or a standby needs.
 */
import assert from 'node:assert/strict';
import { copyFileSync, cpSync, mkdirSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, type TestContext, test } from 'node:test';
import { grantsFor } from '../../../src/postgres/registry/grants.js';
import { migrateDown, migrateUp } from '../../../src/postgres/registry/migrations.js';
import { findPostgres } from '../../../src/process/find-postgres.js';
import { makeTestFolder } from '../../../src/testbed/cluster.js';
import { freePort } from '../../../src/testbed/free-port.js';
import { TestServer } from '../../../src/testbed/server.js';
import { witnessByHand } from '../../support/by-hand.js';
import { catalogOf, objectsIn } from '../../support/catalog.js';
import { installExtension, packageFolder } from '../../support/extension-files.js';
import { skipLoudly } from '../../support/skip.js';

const installation = findPostgres(process.env['PGKEEPER_TEST_BIN'] ?? null);
const folder = makeTestFolder();
const extension = installExtension(installation, folder);
const host = '127.0.0.1';
const role = 'keeper';
let server: TestServer;

const migrations = readdirSync(join(packageFolder, 'migrations')).sort();

/** The rights that deploy/grants.sql of 0.1.0 gave on the registry. */
const firstGrants = `grant usage on schema pgkeeper to ${role};
  grant select, insert, update, delete on pgkeeper.node_info, pgkeeper.events, pgkeeper.node_state to ${role};
  grant select, update on pgkeeper.cluster_state to ${role};
  grant select on pgkeeper.status to ${role};
  grant usage, select, update on all sequences in schema pgkeeper to ${role};
  grant execute on all functions in schema pgkeeper to ${role}`;

const secondGrants = `${firstGrants};
  grant select, insert, update, delete on pgkeeper.witness_info, pgkeeper.requests, pgkeeper.node_plan to ${role};
  grant select, update on pgkeeper.cluster_plan to ${role};
  grant select on pgkeeper.repl_status to ${role}`;
const secondRows = `${witnessByHand('w')}; insert into pgkeeper.node_plan values ('n2', true, 7);
  update pgkeeper.cluster_plan set pause = 'on';
  insert into pgkeeper.requests (kind, target, epoch) values ('switchover', 'n2', 0)`;

const thirdGrants = `${secondGrants};
  grant select, insert, update, delete on pgkeeper.lag_samples, pgkeeper.replica_info, pgkeeper.replication_hosts,
    pgkeeper.settings, pgkeeper.settings_trial to ${role};
  grant select on pgkeeper.history, pgkeeper.lag_history to ${role}`;
const thirdRows = `${secondRows}; insert into pgkeeper.replica_info (name, conninfo) values ('r1', 'host=r');
  insert into pgkeeper.replication_hosts (name, host) values ('n2', 'second');
  insert into pgkeeper.settings values ('work_mem', '8MB', now(), 'postgres');
  insert into pgkeeper.lag_samples (at, master, name, state) values (now(), 'n1', 'n2', 'streaming')`;

const fourthGrants = `${thirdGrants};
  grant select, insert, update, delete on pgkeeper.hba, pgkeeper.upgrade to ${role}`;
const fourthRows = `${thirdRows}; insert into pgkeeper.hba values ('current', 'host all all all reject', now(), 'postgres');
  insert into pgkeeper.upgrade (id, plan) values ('u1', '{}')`;

const fifthGrants = `${fourthGrants}; grant select, insert, update, delete on pgkeeper.zones to ${role}`;
const fifthRows = `${fourthRows}; insert into pgkeeper.zones values ('n1', 'east')`;

const sixthGrants = `${fifthGrants}; grant select, insert, update, delete on pgkeeper.rebuilds to ${role};
  grant select on pgkeeper.health, pgkeeper.findings to ${role}`;
const sixthRows = `${fifthRows}; insert into pgkeeper.rebuilds (name, state) values ('n2', 'done')`;

const seventhGrants = `${sixthGrants}; grant select, insert, update, delete on pgkeeper.backups to ${role}`;
const seventhRows = `${sixthRows}; insert into pgkeeper.backups (started_at, node, type, system_identifier) values (now(), 'n1', 'full', 1)`;

const eighthGrants = `${seventhGrants}; grant select, insert, update, delete on pgkeeper.backup_requests, pgkeeper.restore_tests to ${role}`;
const eighthRows = `${seventhRows}; insert into pgkeeper.backup_requests values ('full', now());
  insert into pgkeeper.restore_tests (node, system_identifier) values ('n2', 1)`;

/** `count` is the number of migrations that the release had. `rows` fills the tables that it added. */
const releases = [
  { version: '0.1.0', count: 1, grants: firstGrants, rows: '' },
  { version: '0.2.0', count: 2, grants: secondGrants, rows: secondRows },
  { version: '0.3.0', count: 3, grants: thirdGrants, rows: thirdRows },
  { version: '0.4.0', count: 4, grants: fourthGrants, rows: fourthRows },
  { version: '0.5.0', count: 5, grants: fifthGrants, rows: fifthRows },
  { version: '0.6.0', count: 6, grants: sixthGrants, rows: sixthRows },
  { version: '0.7.0', count: 7, grants: seventhGrants, rows: seventhRows },
  { version: '0.8.0', count: 8, grants: eighthGrants, rows: eighthRows },
  { version: '0.9.0', count: 9, grants: eighthGrants, rows: eighthRows },
] as const;

const commonRows = `insert into pgkeeper.node_info (name, conninfo, is_master) values ('n1', 'host=a', true), ('gone', 'host=b', false), ('n2', 'host=c', false);
  delete from pgkeeper.node_info where name = 'gone';
  insert into pgkeeper.events (epoch, node, code, sentence) values (0, 'n1', 'kept', 'an old event')`;

const connection = (database: string) => ({ host, port: server.port, user: 'postgres', database });
const sql = <Row extends Record<string, unknown>>(database: string, text: string, user = 'postgres') =>
  server.query<Row>(text, [], user, database);

async function newDatabase(name: string): Promise<string> {
  await server.query(`create database ${name} template template0`);
  return name;
}

/** Every row of the tables, by table. Without `tables`: of all tables that the registry has. */
async function rowsIn(database: string, tables?: readonly string[]): Promise<Record<string, unknown>> {
  const all = await sql<{ name: string }>(
    database,
    `select tablename as name from pg_tables where schemaname = 'pgkeeper'`,
  );
  const found: Record<string, unknown> = {};
  for (const table of tables ?? all.map(({ name }) => name))
    found[table] = await sql(
      database,
      `select to_jsonb(t) - '${['settings', 'hba'].includes(table) ? 'system_identifier' : ''}' as row from pgkeeper.${table} t order by 1`,
    );
  return found;
}

/** Runs the first `count` migrations, as the release that ended with them did. */
async function migrateTo(count: number, database: string): Promise<void> {
  const former = join(folder, `migrations-${count}`);
  mkdirSync(former, { recursive: true });
  for (const name of migrations.slice(0, count))
    cpSync(join(packageFolder, 'migrations', name), join(former, name));
  const outcome = await migrateUp({ connection: connection(database), folder: former });
  assert.equal(outcome.kind, 'done', JSON.stringify(outcome));
}

function needsExtension(context: TestContext): boolean {
  if (extension.kind === 'ready') return true;
  skipLoudly(context, extension.why);
  return false;
}

/** The statements of all migrations after the first `count`, in each direction. */
function migrationsAfter(count: number): { readonly up: string; readonly down: string } {
  const halves = migrations
    .slice(count)
    .map((name) => readFileSync(join(packageFolder, 'migrations', name), 'utf8').split('-- Down Migration'));
  return {
    up: halves.map(([up]) => up).join('\n'),
    down: halves
      .map(([, down]) => down)
      .reverse()
      .join('\n'),
  };
}

before(async () => {
  const ready = extension.kind === 'ready' ? extension : { installation, settings: {} };
  server = new TestServer({ name: 'upgrade', folder, port: await freePort(host), host, ...ready });
  await server.initialise();
  await server.start();
  if (extension.kind === 'ready') {
    const released = join(packageFolder, 'test', 'released');
    for (const file of readdirSync(released))
      copyFileSync(join(released, file), join(extension.scripts, file));
  }
  const superuser = installation.major < 15 ? 'superuser' : '';
  await sql('postgres', `create role ${role} login ${superuser}; create role monitor login`);
  if (extension.kind === 'ready') await sql(await newDatabase('fresh'), 'create extension pg_keeper cascade');
  await migrateTo(migrations.length, await newDatabase('fresh_migration'));
});

after(async () => {
  await server.remove();
  rmSync(folder, { recursive: true, force: true });
});

for (const release of releases)
  describe(`a registry of version ${release.version}`, { concurrency: false }, () => {
    const named = (name: string) => `${name}_${release.count}`;
    const migrateToFormer = (database: string) => migrateTo(release.count, database);
    const rows = `${commonRows}; ${release.rows}`;

    test('is the same by its script and by its migrations', async (context) => {
      if (!needsExtension(context)) return;
      await newDatabase(named('former_extension'));
      await newDatabase(named('former_migration'));
      await sql(named('former_extension'), `create extension pg_keeper version '${release.version}' cascade`);
      await migrateToFormer(named('former_migration'));
      const former = await catalogOf(server, named('former_migration'));
      assert.deepEqual(former, await catalogOf(server, named('former_extension')));
      assert.deepEqual(await sql(named('former_migration'), 'select pgkeeper.version()'), [
        { version: release.version },
      ]);
    });

    test('upgraded by ALTER EXTENSION UPDATE it is what CREATE EXTENSION makes, with its rows', async (context) => {
      if (!needsExtension(context)) return;
      await sql(named('former_extension'), rows);
      const earlier = await rowsIn(named('former_extension'));
      await sql(named('former_extension'), 'alter extension pg_keeper update');
      assert.deepEqual(await catalogOf(server, named('former_extension')), await catalogOf(server, 'fresh'));
      assert.deepEqual(await rowsIn(named('former_extension'), Object.keys(earlier)), earlier);
      const dumped = `select array_agg(o::regclass::text order by o::regclass::text) as tables from pg_extension e, unnest(e.extconfig) o
      where e.extname = 'pg_keeper'`;
      assert.deepEqual(await sql(named('former_extension'), dumped), await sql('fresh', dumped));
      const members = `select pg_describe_object(d.classid, d.objid, 0) as object from pg_depend d
      join pg_extension e on e.oid = d.refobjid and e.extname = 'pg_keeper' and d.deptype = 'e' order by 1`;
      assert.deepEqual(await sql(named('former_extension'), members), await sql('fresh', members));
      await sql(named('former_extension'), 'drop extension pg_keeper');
    });

    test('upgraded by migration it is what all migrations make in an empty database', async () => {
      await newDatabase(named('stepwise'));
      await migrateToFormer(named('stepwise'));
      await sql(named('stepwise'), rows);
      const earlier = await rowsIn(named('stepwise'));
      assert.equal((await migrateUp({ connection: connection(named('stepwise')) })).kind, 'done');
      assert.deepEqual(
        await catalogOf(server, named('stepwise')),
        await catalogOf(server, 'fresh_migration'),
      );
      assert.deepEqual(await rowsIn(named('stepwise'), Object.keys(earlier)), earlier);
      if (extension.kind === 'ready')
        assert.deepEqual(await catalogOf(server, named('stepwise')), await catalogOf(server, 'fresh'));
    });

    test('three upgrades at once upgrade once', async () => {
      await newDatabase(named('at_once'));
      await migrateToFormer(named('at_once'));
      const outcomes = await Promise.all(
        [1, 2, 3].map(() => migrateUp({ connection: connection(named('at_once')) })),
      );
      assert.deepEqual(outcomes.map(({ kind }) => kind).sort(), ['done', 'nothing-to-do', 'nothing-to-do']);
      assert.deepEqual(await catalogOf(server, named('at_once')), await catalogOf(server, 'fresh_migration'));
    });

    test('a downgrade restores the old objects, and a full removal restores the earlier state', async () => {
      await newDatabase(named('back'));
      await sql(named('back'), 'create extension dblink');
      const earlier = await objectsIn(server, named('back'));
      await migrateToFormer(named('back'));
      const former = await catalogOf(server, named('back'));
      assert.equal((await migrateUp({ connection: connection(named('back')) })).kind, 'done');
      await sql(named('back'), `begin; ${migrationsAfter(release.count).down}; commit`);
      assert.deepEqual(await catalogOf(server, named('back')), former);
      await sql(named('back'), `begin; ${migrationsAfter(release.count).up}; commit`);
      assert.equal((await migrateDown({ connection: connection(named('back')) })).kind, 'done');
      assert.deepEqual(await objectsIn(server, named('back')), earlier);
    });

    test('roles with rights on the old objects get the same on the new ones, and other roles get none', async () => {
      await newDatabase(named('granted'));
      await migrateToFormer(named('granted'));
      await sql(
        named('granted'),
        `${release.grants}; grant usage on schema pgkeeper to monitor; grant select on pgkeeper.status to monitor`,
      );
      assert.equal((await migrateUp({ connection: connection(named('granted')) })).kind, 'done');
      const rights = `select c.oid::regclass::text as object, c.relacl::text as acl from pg_class c
        where c.relnamespace = 'pgkeeper'::regnamespace and c.relkind in ('r', 'v', 'S')
      union all select p.oid::regprocedure::text, p.proacl::text from pg_proc p where p.pronamespace = 'pgkeeper'::regnamespace order by 1`;
      const upgraded = await sql<{ object: string; acl: string }>(named('granted'), rights);
      if (installation.major >= 15) {
        await sql(named('granted'), grantsFor(role, { withoutPassword: false }));
        assert.deepEqual(await sql(named('granted'), rights), upgraded, 'grants.sql has nothing to add');
      }
      for (const { object, acl } of upgraded) {
        assert.ok(acl !== null && !/[{,]=/.test(acl), `${object} is granted to PUBLIC`);
        if (/\bmonitor=/.test(acl)) assert.match(object, /(status|history|health|findings)$|^pgkeeper$/);
      }
    });

    test('locks nothing of cluster_state that a worker, or a standby in an election, needs', async () => {
      await newDatabase(named('locks'));
      await migrateToFormer(named('locks'));
      await sql(named('locks'), rows);
      const [busy, upgrade] = [
        await server.connect('postgres', named('locks')),
        await server.connect('postgres', named('locks')),
      ];
      try {
        // Act like a worker in the middle of a slow write.
        await busy.query('begin; update pgkeeper.cluster_state set epoch = epoch + 1');
        await upgrade.query(`set lock_timeout = '5s'; begin`);
        await upgrade.query(migrationsAfter(release.count).up);
        const { rows: locks } = await upgrade.query<{ mode: string }>(
          `select mode from pg_locks where pid = pg_backend_pid() and relation = 'pgkeeper.cluster_state'::regclass`,
        );
        const modes = locks.map(({ mode }) => mode);
        const harmless = ['AccessShareLock', 'RowShareLock', 'RowExclusiveLock', 'ShareUpdateExclusiveLock'];
        assert.deepEqual(
          modes.filter((mode) => !harmless.includes(mode)),
          [],
        );
        await upgrade.query('commit');
        await busy.query('commit');
      } finally {
        await Promise.all([busy.end(), upgrade.end()]);
      }
      const [row] = await sql(
        named('locks'),
        'select epoch, pgkeeper.version() as version from pgkeeper.cluster_state',
      );
      const { version } = JSON.parse(readFileSync(join(packageFolder, 'package.json'), 'utf8')) as {
        version: string;
      };
      assert.deepEqual(row, { epoch: '1', version });
    });
  });

test('DROP SCHEMA public leaves the registry of a new and of an upgraded extension', async (context) => {
  if (!needsExtension(context)) return;
  const ways = ['cascade', `version '0.5.0' cascade; alter extension pg_keeper update`];
  for (const [i, way] of ways.entries()) {
    const database = await newDatabase(`reset_${i}`);
    await sql(database, `create extension pg_keeper ${way}; ${commonRows}`);
    assert.deepEqual(await sql(database, 'select pgkeeper.dblink_schema() as name'), [{ name: 'public' }]);
    await assert.rejects(
      sql(database, `do $$ begin execute format('drop schema %I cascade', 'public'); end $$`),
      /would drop dblink/,
    );
    await sql(database, 'create schema public_2; drop schema public_2 cascade');
    await sql(
      database,
      await sql(database, 'DROP SCHEMA IF EXISTS "public" CASCADE').catch(({ hint }) => hint.split(': ')[1]),
    );
    await sql(database, 'drop schema public cascade');
    assert.equal((await sql(database, 'table pgkeeper.node_info')).length, 2);
  }
});

test('an upgrade keeps a right that was granted again after default privileges were revoked', async () => {
  const database = await newDatabase('granted_again');
  await sql(database, 'alter default privileges grant all on tables to monitor');
  await migrateTo(5, database);
  await sql(database, `${commonRows}; grant insert on pgkeeper.events to monitor`);
  await migrateTo(migrations.length, database);
  assert.equal(
    (await sql(database, `select where has_table_privilege('monitor', 'pgkeeper.events', 'insert')`)).length,
    1,
  );
});

test('an upgrade deletes the samples of secrets that ANALYZE has taken', async () => {
  const database = await newDatabase('analyzed');
  await migrateTo(9, database);
  await sql(
    database,
    `insert into pgkeeper.settings values ('a', 'hush-a', now(), ''), ('b', 'hush-b', now(), ''); analyze pgkeeper.settings`,
  );
  const samples = () => sql(database, `select attname from pg_stats s where s::text like '%hush%'`);
  assert.deepEqual(await samples(), [{ attname: 'value' }]);
  await migrateTo(migrations.length, database);
  await sql(database, 'analyze pgkeeper.settings');
  assert.deepEqual(await samples(), []);
});
