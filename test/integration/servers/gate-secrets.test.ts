/** The module hides the secrets in pgkeeper's settings and tables, however a role asks for them. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { conninfoReaders } from '../../../src/cluster/polls/server-facts.js';
import { withClient } from '../../../src/postgres/client/connect.js';
import { canReadSettings } from '../../../src/postgres/registry/cluster-settings.js';
import { canReadHba } from '../../../src/postgres/registry/hba.js';
import { installPoolLogin } from '../../../src/postgres/upkeep/pool-login.js';
import { querySettings } from '../../../src/settings/server-source.js';
import { secretSettings } from '../../../src/settings/settings.js';
import { until } from '../../../src/testbed/until.js';
import { gateFolder, gateSettings, whyNoGate } from '../../support/gate-module.js';
import { installation, RegistryServers } from '../../support/registry-servers.js';

const folder = gateFolder(installation);
const skip = folder === null && whyNoGate;
if (skip) console.error(`!! NOT TESTED: ${skip}`);

const hidden = 'host=hidden.invalid';
/** What is stored, and what a member of pg_read_all_data gets. */
const conninfos: readonly (readonly [string, string])[] = [
  ['host=a password=hush user=u', 'host=a user=u'],
  ["host=a password='x hush'", 'host=a'],
  ["host=a password='x\\' hush'", hidden],
  ['host=a password=x"hush', hidden],
  ['host=a password=x\\ hush', hidden],
  ['host=a password\n=\thush', hidden],
  ['password=hush host=a', hidden],
  ["host=a sslpassword='hush password=x y'", hidden],
  ['postgresql://u:hush@a/db', hidden],
  ['postgresql://a/db?pass%77ord=hush', hidden],
  ['postgresql://u@a:5432/db', 'postgresql://u@a:5432/db'],
  ['host=a passfile=/run/secrets/password', 'host=a passfile=/run/secrets/password'],
];

describe('secrets beside the module', { concurrency: false, skip }, () => {
  const servers = new RegistryServers({ ...gateSettings(folder ?? ''), 'pg_keeper.gate': 'off' });
  const run = (sql: string, user = 'postgres') => servers.master.query(sql, [], user);
  const options = { applicationName: 'test', connectTimeoutMs: 10_000 };
  const program = (name: string, user: string, args: readonly string[], input = ''): string =>
    execFileSync(join(installation.binDirectory, name), [...args, '-d', servers.master.conninfo(user)], {
      encoding: 'utf8',
      stdio: 'pipe',
      input,
    });
  const psql = (sql: string, user = 'reader'): string =>
    program('psql', user, ['-XAtq', '-v', 'ON_ERROR_STOP=1'], sql).trim();

  before(async () => {
    await servers.create(['n1']);
    await servers.add('n1', servers.secretConninfo('n1'));
    await withClient(servers.master.conninfo(), options, (client) => installPoolLogin(client, 'hush'));
    await run(`alter role postgres set pg_keeper.edit_node_info = on;
      create role reader login in role pg_read_all_data; create role monitor login in role pg_monitor;
      create role loader login in role pg_read_all_data, pg_write_all_data;
      create table public.settings as select 'mine' as value;
      insert into pgkeeper.settings values ('a', 'hush-a', now(), ''), ('b', 'hush-b', now(), ''),
        ('long', 'hush${randomBytes(9000).toString('base64')}', now(), '');
      insert into pgkeeper.settings_trial values ('x', '{"a": "hush"}');
      insert into pgkeeper.hba values ('current', 'hush-a', now(), ''), ('trial', 'hush-b', now(), '')`);
    for (const [place, [stored]] of conninfos.entries())
      await servers.master.query('insert into pgkeeper.replica_info (name, conninfo) values ($1, $2)', [
        `r${place}`,
        stored,
      ]);
    await run('analyze');
  });

  after(() => servers.remove());

  test('only members of pg_read_all_settings see a command or a conninfo, and the log has none', async () => {
    const names = secretSettings.map((name) => `pg_keeper.${name}`);
    for (const name of names) await run(`alter system set ${name} = 'hush'`);
    await run(`alter system set primary_conninfo = 'host=a password=hush'`);
    await run('select pg_reload_conf()');
    await until('the server has reloaded', () => servers.master.log().includes('"primary_conninfo" changed'));
    for (const name of names) {
      assert.deepEqual(await run(`show ${name}`, 'monitor'), [{ [name]: 'hush' }]);
      for (const role of ['stranger', 'reader'])
        await assert.rejects(run(`show ${name}`, role), { code: '42501' });
    }
    assert.doesNotMatch(psql('table pg_settings'), /hush/);
    servers.assertSilentLogs();
    const { session } = await withClient(servers.master.conninfo('stranger'), options, (client) =>
      querySettings(client, 10_000),
    );
    assert.ok(session.some(({ name }) => name === 'node_name'));
  });

  test('a connection string loses its secret, also in the cluster state', async () => {
    const shown = conninfos.map(([, conninfo]) => ({ conninfo }));
    assert.deepEqual(await run('select conninfo from pgkeeper.replica_info order by seqno', 'reader'), shown);
    const json = JSON.stringify(conninfos.map(([conninfo]) => ({ conninfo })));
    const [before] = await run('select voters::text from pgkeeper.cluster_state');
    const store = (voters: unknown) =>
      servers.master.query('update pgkeeper.cluster_state set voters = $1', [voters]);
    await store(json);
    const rows = await run('select voters from pgkeeper.cluster_state', 'reader');
    await store(before?.['voters']);
    assert.deepEqual(rows, [{ voters: shown }]);
  });

  for (const sql of [
    'table pgkeeper.node_info',
    'select to_jsonb(c) from pgkeeper.cluster_state c',
    'select n from (select 1) one left join pgkeeper.node_info n on true',
    'select * from pgkeeper.node_info full join pgkeeper.witness_info using (conninfo)',
    'with n as materialized (table pgkeeper.node_info) table n',
    'select (select max(conninfo) from pgkeeper.node_info)',
    'select conninfo from pgkeeper.node_info union all select conninfo from pgkeeper.replica_info',
    'create temp view v as table pgkeeper.node_info; table v',
    'create temp table t as table pgkeeper.node_info; table t',
    'prepare p as table pgkeeper.node_info; execute p; execute p',
    'copy pgkeeper.node_info to stdout',
    'set search_path = pgkeeper; copy node_info (name, conninfo) to stdout csv',
    "select table_to_xml('pgkeeper.node_info', true, false, '')",
    'set role pg_read_all_data; table pgkeeper.node_info',
  ])
    test(`pg_read_all_data gets rows without the password: ${sql}`, () => {
      const text = psql(sql);
      assert.notEqual(text, '');
      assert.doesNotMatch(text, /hush/);
    });

  test('pg_read_all_data finds nothing in the other tables, their long values or the statistics', () => {
    const toast = psql(
      `select reltoastrelid::regclass from pg_class where oid = 'pgkeeper.settings'::regclass`,
    );
    const tables = ['pgkeeper.settings', 'pgkeeper.settings_trial', 'pgkeeper.hba', 'pgkeeper_pool.secret'];
    for (const sql of [
      ...tables.flatMap((table) => [`table ${table}`, `copy ${table} to stdout`]),
      `table ${toast}`,
      "select name from pgkeeper.node_info where conninfo like '%hush%'",
      "create function pg_temp.f() returns setof pgkeeper.hba stable language sql as 'table pgkeeper.hba'; select * from pg_temp.f()",
    ]) {
      assert.notEqual(psql(sql, 'postgres'), '', sql);
      assert.equal(psql(sql), '', sql);
    }
    assert.doesNotMatch(psql('table pg_statistic'), /hush|68757368/);
    assert.equal(psql('copy settings to stdout; table settings'), 'mine\nmine');
  });

  for (const sql of [
    'select ctid, conninfo from pgkeeper.node_info',
    'select * from pgkeeper.node_info tablesample system (100)',
    "create function pg_temp.f() returns setof pgkeeper.node_info stable language sql as 'table pgkeeper.node_info'; select * from pg_temp.f()",
    'select * from pgkeeper.node_info for update',
    'update pgkeeper.node_info set name = null',
    'delete from pgkeeper_pool.secret returning *',
  ])
    test(`what cannot be masked is refused: ${sql}`, () =>
      assert.rejects(run(sql, 'loader'), { code: '42501' }));

  test('a role that may not write at all gets the usual error', () =>
    assert.rejects(run('delete from pgkeeper.node_info', 'reader'), /permission denied for table node_info/));

  test('the commands do not take a hidden table for an empty one', async () => {
    for (const canRead of [canReadSettings, canReadHba])
      for (const role of ['reader', 'postgres'])
        assert.equal(await withClient(servers.master.conninfo(role), options, canRead), role !== 'reader');
  });

  test('a plan does not outlast the role for which it was made', () => {
    const sql = 'prepare p as table pgkeeper_pool.secret; execute p; set role reader; execute p';
    assert.equal(psql(sql, 'postgres'), 'hush');
  });

  test('a grant on the table shows its secrets, and only then does check name the role', async () => {
    const readers = () => withClient(servers.master.conninfo(), options, conninfoReaders);
    assert.deepEqual(await readers(), []);
    await run('grant select on pgkeeper.node_info to loader');
    assert.match(psql('table pgkeeper.node_info', 'loader'), /hush/);
    assert.deepEqual(await readers(), ['loader']);
  });

  test("the dump of pg_read_all_data has no secret and can be restored, and a superuser's is whole", async () => {
    assert.match(program('pg_dump', 'postgres', []), /hush-a/);
    assert.doesNotMatch(program('pg_dump', 'reader', ['--inserts']), /hush|68757368/);
    const dump = program('pg_dump', 'reader', []);
    assert.doesNotMatch(dump, /hush|68757368/);
    await run('create database restored');
    const restored = `\\c restored\n${dump}\nselect count(*) from pgkeeper.node_info, pgkeeper.cluster_state`;
    assert.match(psql(restored, 'postgres'), /\n1$/);
  });
});
