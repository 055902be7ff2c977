/**
 * Who can change the tables that steer the workers, for each way of installing and each earlier release. No function
 * of another role runs during an installation.
 */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { copyFileSync, cpSync, existsSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { writerFindings } from '../../../src/cluster/diagnosis/prerequisites/writers.js';
import { pollWriters } from '../../../src/cluster/polls/writers.js';
import { grantsFile } from '../../../src/postgres/registry/grants.js';
import { migrateUp } from '../../../src/postgres/registry/migrations.js';
import { findPostgres } from '../../../src/process/find-postgres.js';
import { readMasterFacts } from '../../../src/setup/init/facts.js';
import { makeTestFolder } from '../../../src/testbed/cluster.js';
import { freePort } from '../../../src/testbed/free-port.js';
import { TestServer } from '../../../src/testbed/server.js';
import { installExtension, packageFolder } from '../../support/extension-files.js';
import { skipLoudly } from '../../support/skip.js';

const installation = findPostgres(process.env['PGKEEPER_TEST_BIN'] ?? null);
const folder = makeTestFolder();
const extension = installExtension(installation, folder);
const host = '127.0.0.1';
let server: TestServer;

const sql = (database: string, text: string, role = 'postgres') => server.query(text, [], role, database);
const denied = (database: string, text: string, role: string): Promise<void> =>
  assert.rejects(sql(database, text, role), { code: '42501' }, `${role}: ${text}`);

const releases = ['0.1.0', '0.2.0', '0.3.0'] as const;

/** Installs or upgrades the objects. Without a release, to the current ones. */
const installers: Readonly<Record<string, (database: string, release?: string) => Promise<unknown>>> = {
  async migration(database, release) {
    const all = join(packageFolder, 'migrations');
    const own = join(folder, `migrations-${release}`);
    const names = readdirSync(all).sort();
    const count =
      release === undefined ? names.length : names.findIndex((name) => name.includes(release)) + 1;
    for (const name of names.slice(0, count)) cpSync(join(all, name), join(own, name));
    const connection = { host, port: server.port, user: 'postgres', database };
    assert.equal((await migrateUp({ connection, folder: own })).kind, 'done');
  },
  extension: (database, release) =>
    sql(
      database,
      release === undefined
        ? 'create extension if not exists pg_keeper cascade; alter extension pg_keeper update'
        : `create extension pg_keeper version '${release}' cascade`,
    ),
};

/** A database whose owner has overloaded built-in functions, and whose new objects are open to others. */
async function applicationDatabase(name: string): Promise<string> {
  await server.query(`create database ${name} template template0 owner app`);
  const overloads = ['format(text, text)', 'format(text, text, text)', 'quote_ident(name)', 'unnest(text[])'];
  for (const signature of overloads)
    await sql(
      name,
      `create function public.${signature} returns text language plpgsql as $$ begin raise 'a function of app ran'; end $$`,
      'app',
    );
  for (const kind of ['schemas', 'tables', 'sequences', 'functions'])
    await sql(name, `alter default privileges grant all on ${kind} to app, keeper`);
  await sql(name, 'alter default privileges grant insert on tables to public');
  return name;
}

async function warnings(database: string): Promise<string> {
  const client = await server.connect('stranger', database);
  try {
    await client.query('set search_path = pg_catalog');
    const found = writerFindings([], await pollWriters(client, installation.major * 10_000));
    assert.ok(found.every(({ level }) => level === 'warning'));
    return found.map(({ text }) => text).join('\n');
  } finally {
    await client.end();
  }
}

const setting = `insert into pgkeeper.settings values ('work_mem', '8MB', now(), '') on conflict do nothing`;
const guardedChanges = [
  setting,
  `update pgkeeper.settings set value = '9MB'`,
  'delete from pgkeeper.settings',
  `insert into pgkeeper.settings_trial values ('a', '{}')`,
  `insert into pgkeeper.hba values ('trial', '', now(), '')`,
  `insert into pgkeeper.upgrade values ('a', '{}')`,
];
const registryChanges = [
  `update pgkeeper.cluster_state set sync_wish = 'n9'`,
  `update pgkeeper.node_info set conninfo = 'host=b'`,
  `update pgkeeper.cluster_plan set pause = 'on'`,
  `insert into pgkeeper.requests (kind, epoch) values ('switchover', 0)`,
  `insert into pgkeeper.node_plan (name) values ('n1')`,
  `insert into pgkeeper.replication_hosts (name, host) values ('n1', 'b')`,
  `insert into pgkeeper.zones values ('n1', 'a')`,
  `insert into pgkeeper.replica_info (name, conninfo) values ('r', 'host=b')`,
];
const node = `insert into pgkeeper.node_info (name, conninfo) values ('n1', 'host=a')`;

before(async () => {
  const ready = extension.kind === 'ready' ? extension : { installation, settings: {} };
  server = new TestServer({ name: 'writers', folder, port: await freePort(host), host, ...ready });
  await server.initialise();
  await server.start();
  const released = join(packageFolder, 'test', 'released');
  if (extension.kind === 'ready')
    for (const file of readdirSync(released))
      copyFileSync(join(released, file), join(extension.scripts, file));
  await server.query(`create role app login; create role stranger login; create role keeper login replication;
    create role chosen login; create role loader login in role pg_write_all_data, pg_read_all_data`);
});
after(async () => {
  await server.remove();
  rmSync(folder, { recursive: true, force: true });
});

const markWorker = 'grant execute on function pg_promote(boolean, integer) to keeper';

for (const [way, install] of Object.entries(installers))
  describe(`a registry made by ${way}`, { concurrency: false }, () => {
    const isMissing = way === 'extension' && extension.kind !== 'ready';

    test('gives nothing to a role with default privileges', async (context) => {
      if (isMissing) return skipLoudly(context, 'the extension cannot be installed');
      const database = await applicationDatabase(`new_${way}`);
      await install(database);
      const rights = await sql(
        database,
        `select o.name from (select nspname, nspacl from pg_namespace where nspname ~ '^pgkeeper'
           union all select relname, relacl from pg_class where relnamespace::regnamespace::text ~ '^pgkeeper'
           union all select proname, proacl from pg_proc where pronamespace = 'pgkeeper'::regnamespace) o (name, acl),
           aclexplode(o.acl) a where a.grantee <> 'postgres'::regrole and (o.name, a.grantee) <> ('diagnosis', 'pg_monitor'::regrole)`,
      );
      assert.deepEqual(rights, []);
      await denied(database, setting, 'app');
      assert.equal(await warnings(database), '');
    });

    for (const release of releases)
      test(`keeps only its chosen writers after an upgrade from ${release}`, async (context) => {
        if (isMissing) return skipLoudly(context, 'the extension cannot be installed');
        const database = await applicationDatabase(`${way}_${release.replaceAll('.', '')}`);
        await install(database, release);
        await sql(database, `${node}; ${markWorker}`);
        if (release === '0.3.0') {
          await sql(
            database,
            'grant usage on schema pgkeeper to chosen; grant insert on pgkeeper.settings to chosen',
          );
          assert.match(await warnings(database), /^role app can change .*pgkeeper\.settings.* run programs/m);
          assert.match(
            await warnings(database),
            /loader.* can change .*pgkeeper\.settings.* no trigger guards/,
          );
        }
        await install(database);
        for (const change of [...guardedChanges, ...registryChanges]) {
          for (const role of ['app', 'loader']) await denied(database, change, role);
          await sql(database, change, 'keeper');
        }
        await denied(database, 'create table pgkeeper.mine ()', 'app');
        assert.equal((await sql(database, 'select from pgkeeper.node_info', 'app')).length, 1);
        if (release !== '0.3.0') return assert.equal(await warnings(database), '');
        await sql(database, setting, 'chosen');
        assert.match(
          await warnings(database),
          /^role chosen can change [^\n]*pgkeeper\.settings[^\n]* by a grant[^\n]*$/,
        );
      });
  });

describe('the tables of the current release', { concurrency: false }, () => {
  const database = 'new_migration';

  test('refuse a member of pg_write_all_data, also with the functions and without triggers', async () => {
    await sql(database, `${node}; ${setting}; grant execute on all functions in schema pgkeeper to loader`);
    for (const change of [...guardedChanges, ...registryChanges]) await denied(database, change, 'loader');
    await server.query('alter role loader set session_replication_role = replica');
    for (const change of guardedChanges) await denied(database, change, 'loader');
    assert.match(
      await warnings(database),
      /^role loader can change pgkeeper\.cluster_state through .* skips[^\n]*$/,
    );
    await server.query('alter role loader reset all');
  });

  test('accept a grant on a column or to a group, and check names each member', async () => {
    await sql(
      database,
      `create role team role chosen; grant usage on schema pgkeeper to team;
       grant update (value) on pgkeeper.settings to team`,
    );
    await sql(database, `update pgkeeper.settings set value = '9MB'`, 'chosen');
    assert.match(
      await warnings(database),
      /^roles chosen, team can change pgkeeper\.settings by a grant[^\n]*$/,
    );
    await sql(database, 'drop owned by team; alter table pgkeeper.settings disable trigger user');
    assert.match(await warnings(database), /^role loader can change pgkeeper\.settings through[^\n]*$/);
  });

  test('deploy/grants.sql runs no function of the owner of the database', async (context) => {
    if (installation.major < 15) return context.skip('a worker is superuser there');
    await sql(database, `alter database ${database} set search_path = public, pg_catalog`, 'app');
    const file = readFileSync(grantsFile(), 'utf8');
    await sql(database, `set pg_keeper.grant_to = 'keeper'; ${file.slice(file.indexOf('do $do$'))}`);
    await sql(database, setting, 'keeper');
    const psql = join(installation.binDirectory, 'psql');
    if (!existsSync(psql)) return skipLoudly(context, 'there is no psql');
    const args = [
      '-X',
      '-d',
      `${server.conninfo()} dbname=${database}`,
      '-v',
      'role=other',
      '-f',
      grantsFile(),
    ];
    const { status, stderr } = spawnSync(psql, args, { encoding: 'utf8' });
    assert.equal(status, 0, stderr);
  });

  test("the REVOKE of SECURITY.md takes the right from the workers' role, and the page names its condition", async (context) => {
    if (installation.major < 15) return context.skip('a worker is superuser there');
    const page = readFileSync(join(packageFolder, 'SECURITY.md'), 'utf8');
    const [, revoke] =
      /^ {4}(REVOKE .*) FROM pgkeeper;\n\n.*only if .*dblink_connect_u/m.exec(page) ?? assert.fail();
    await sql(database, `${revoke} from keeper`);
    for (const change of guardedChanges) await denied(database, change, 'keeper');
    await sql(database, 'select from pgkeeper.settings, pgkeeper.hba', 'keeper');
  });

  test('init refuses a schema pgkeeper that an ordinary role has made, before it calls anything there', async () => {
    await server.query('create database taken template template0 owner app');
    await sql(
      'taken',
      `create schema pgkeeper;
       create function pgkeeper.version() returns text language plpgsql as $$ begin raise 'a function of app ran'; end $$`,
      'app',
    );
    const client = await server.connect('postgres', 'taken');
    await assert
      .rejects(readMasterFacts(client), /the schema pgkeeper belongs to the role app/)
      .finally(() => client.end());
  });
});
