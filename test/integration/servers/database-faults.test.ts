/** What `check` and a planned move say of databases that a host cannot serve, and of what leaves the databases. */

import assert from 'node:assert/strict';
import { chmodSync, cpSync, existsSync, readFileSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { ownerFor } from '../../../src/host/machine/owner.js';
import { installPoolLogin } from '../../../src/postgres/upkeep/pool-login.js';
import { createRegistry } from '../../../src/setup/init/init.js';
import { keeperRole, TestCluster } from '../../../src/testbed/cluster.js';
import type { TestServer } from '../../../src/testbed/server.js';
import { until } from '../../../src/testbed/until.js';
import { pgkeeper, program } from '../../support/command-line.js';
import { withDefaultGate } from '../../support/default-gate.js';
import { installation } from '../../support/registry-servers.js';
import { skipLoudly } from '../../support/skip.js';

const cluster: TestCluster = new TestCluster(
  withDefaultGate({
    nodes: 2,
    installation,
    program,
    tablespace: 'elsewhere',
    settings: { autovacuum: 'off' },
    keepaliveTime: '5s',
    environmentOf: (name) => ({ LOCPATH: join(cluster.folder, name, 'locales') }),
  }),
);
let master: TestServer;
let standby: TestServer;

async function run(database: string, ...statements: readonly string[]): Promise<void> {
  for (const sql of statements) await master.query(sql, [], 'postgres', database);
  const [now] = await master.query('select pg_current_wal_flush_lsn() as lsn');
  const replayed = 'select where pg_last_wal_replay_lsn() >= $1';
  await until('n2 has replayed', async () => (await standby.poll(replayed, [now?.['lsn']])).length > 0);
}

async function check(topics = /databases|unverified|collations/): Promise<string> {
  const { out } = await pgkeeper(['check', '--json', '-d', master.conninfo(keeperRole)]);
  return (JSON.parse(out).findings as Record<'level' | 'topic' | 'text', string>[])
    .filter(({ topic }) => topics.test(topic))
    .map(({ level, text }) => `${level}: ${text}`)
    .join('\n');
}

async function without(paths: readonly string[], work: () => Promise<void>): Promise<void> {
  for (const path of paths) renameSync(path, `${path}.away`);
  try {
    await work();
  } finally {
    for (const path of paths) renameSync(`${path}.away`, path);
  }
}

before(async () => {
  await cluster.create();
  master = cluster.node('n1').server;
  standby = cluster.node('n2').server;
  const [libraries] = await master.query(`select setting from pg_config where name = 'PKGLIBDIR'`);
  for (const { folder } of [master, standby])
    cpSync(join(libraries?.['setting'], 'fuzzystrmatch.so'), join(folder, 'own.so'));
  await run('postgres', 'create database shop');
  await run(
    'shop',
    `create table far (a int) tablespace elsewhere; create text search dictionary plain (template = simple, stopwords = english);
    create function sound(text) returns text language c strict as '../own', 'soundex'`,
    'checkpoint',
  );
});

after(() => cluster.remove());

test('healthy databases give no finding', async () => {
  assert.equal(await check(/databases|unverified|collations|publications/), '');
});

test('a missing library or tablespace is a warning on a standby, and a problem on the master', async () => {
  for (const [{ folder, name }, level] of [
    [standby, 'warning'],
    [master, 'problem'],
  ] as const)
    await without([join(folder, 'own.so'), join(folder, 'elsewhere')], async () => {
      const rest = `of the database "shop" cannot be used on ${name}: could not .*`;
      assert.match(
        await check(),
        new RegExp(`^${level}: the tablespace "elsewhere" ${rest}\n${level}: the library "../own" ${rest}$`),
      );
    });
});

test('a dictionary that works on no node is only a warning', async () => {
  await run('shop', `update pg_ts_dict set dictinitoption = 'stopwords = ''gone''' where dictname = 'plain'`);
  assert.match(await check(), /^warning: the dictionary "plain" .* on n1: .*gone.*\nwarning: .* on n2: .*$/);
  await run('shop', 'drop text search dictionary plain');
});

test('a directory that is closed or missing passes neither for a refused role nor for a dropped database', async () => {
  const [row] = await master.query(`select oid::text from pg_database where datname = 'shop'`);
  const pathOn = ({ dataDirectory }: TestServer): string => join(dataDirectory, 'base', row?.['oid']);
  chmodSync(pathOn(master), 0);
  await without([pathOn(standby)], async () => {
    assert.match(
      await check(),
      /^problem: .*"shop" .* n1: .*Permission denied\nwarning: .* n2: .*is missing.*$/,
    );
  }).finally(() => chmodSync(pathOn(master), 0o700));
});

test('a missing locale is named, also for a column and for a database that refuses the role', async (context) => {
  const source = '/usr/lib/locale/C.utf8';
  if (!existsSync(source)) return skipLoudly(context, `${source} is missing`);
  const locale = join(master.folder, 'locales', 'xx_XX.utf8');
  cpSync(source, locale, { recursive: true });
  const create = (name: string): string => `create database ${name} template template0 locale 'xx_XX.utf8'`;
  await run('postgres', create(`"it's"`), create('vault'), 'revoke all on database vault from public');
  await run(
    'shop',
    `create schema closed; create collation closed.hidden (locale = 'xx_XX.utf8');
    create collation "o'dd %s" (locale = 'xx_XX.utf8'); create table words (a text collate "o'dd %s", b text collate closed.hidden)`,
  );
  const found = await check();
  assert.doesNotMatch(found, /problem|on n1/);
  const move = await pgkeeper(['switchover', 'n2', '--dry-run', '-d', master.conninfo()]);
  assert.match(move.out, /would hand over to n2/);
  for (const text of [found, move.out])
    for (const name of ["it's", 'vault', "o'dd %s", 'hidden'])
      assert.match(text, new RegExp(`warning: .*"${name}".* cannot be used on n2: .*xx_XX`));
  cpSync(source, join(standby.folder, 'locales', 'xx_XX.utf8'), { recursive: true });
  await run('shop', `update pg_collation set collversion = '1.0' where collname = 'hidden'`);
  await without([locale], async () => {
    assert.match(await check(), /problem: .*"it's".* on n1: database locale is incompatible/);
    const { out } = await pgkeeper(['switchover', 'n2', '--dry-run', '-d', master.conninfo()]);
    assert.doesNotMatch(out, /cannot be used on n2/);
    assert.match(out, /n2 has other versions .*"hidden" \(.*, not 1\.0\) in "shop"/);
  });
});

test("the manual's query for postgres_exporter works on a standby with slots", async () => {
  const page = readFileSync(join(program, '../../docs/prometheus.md'), 'utf8');
  const sql = /query: >(.*?)metrics:/s.exec(page)?.[1] ?? assert.fail('no query');
  await standby.query(`select pg_create_physical_replication_slot('unused', true)`);
  assert.notDeepEqual(await standby.query(sql), []);
});

test('no verifier is logged, and each is sent alone, so that pgaudit can cut it off', async (context) => {
  const client = await master.connect();
  context.after(() => client.end());
  const { mock } = context.mock.method(client, 'query');
  const logAll = 'set log_statement = "all"; set log_transaction_sample_rate = 1';
  const login = { owner: ownerFor(master.dataDirectory), username: 'postgres', dbname: 'postgres' };
  await client.query(logAll);
  await createRegistry({ client, conninfo: master.conninfo() }, { login, password: 'hush-1' });
  await client.query(logAll);
  await installPoolLogin(client, 'hush-2');
  assert.doesNotMatch(master.log(), /SCRAM-SHA-256\$|hush-/);
  const sent = mock.calls.map((call) => String(call.arguments[0])).filter((sql) => sql.includes('SCRAM-'));
  assert.deepEqual(
    sent.map((sql) => sql.includes(';')),
    [false, false],
  );
});

test("check names each publication of pgkeeper's tables, and what it exposes", async () => {
  await run(
    'postgres',
    `create table mine (a int); create publication own for table mine;
    create publication everything for all tables; create publication one for table pgkeeper.events`,
  );
  assert.match(
    await check(/publications/),
    /^warning: the publication everything .*conninfos.*the pool's password\nwarning: the publication one .*: pgkeeper.events$/,
  );
});
