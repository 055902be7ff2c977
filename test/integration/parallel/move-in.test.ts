/** Types docs/move-in.md. The source gives no superuser, and is written to until the cut-over. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { promisify } from 'node:util';
import pg from 'pg';
import type { TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { environment, program } from '../../support/command-line.js';
import { InstalledCluster } from '../../support/installed-cluster.js';
import { manualBlock, manualBlocks } from '../../support/manual.js';
import { installation } from '../../support/setup-host.js';

const schema = `create table orders (id bigserial primary key, at timestamptz default now(), price float8 default random());
  insert into orders select from generate_series(1, 20000);
  create table "Visits without key" (page text, hits int); insert into "Visits without key" values ('/', 0);
  create schema billing;
  create table billing.bills (id int generated always as identity, year int, primary key (id, year)) partition by list (year);
  create table billing.others partition of billing.bills default;
  create materialized view totals as select count(*) from orders;
  grant select on orders to reporting`;
const write = `with o as (insert into orders default values returning id), v as (update "Visits without key" set hits = hits + 1),
  b as (insert into billing.bills (year) values (2026)) select id from o`;

describe('moving a database in', { concurrency: false }, () => {
  const options = { installation, program, settings: { wal_level: 'logical' } };
  const [source, cluster] = [
    new InstalledCluster({ ...options, nodes: 1 }),
    new InstalledCluster({ ...options, nodes: 3 }),
  ];
  const clients: pg.Client[] = [];
  const ids: string[] = [];
  let [old, master] = [] as unknown as [TestNode, TestNode];
  let writes: Promise<unknown>;

  async function connect({ server: { host, port } }: TestNode, user: string, password = 'APP_PASSWORD') {
    const client = new pg.Client({ host, port, user, password, database: 'shop' }).on(
      'error',
      () => undefined,
    );
    clients.push(client);
    await client.connect();
    return client;
  }

  const typed = new Set<string>();
  /** Types the example with these words on the master. Only the addresses are replaced. */
  async function type(words: string) {
    const [variables, block] = [manualBlock('move-in.md', 'export SOURCE'), manualBlock('move-in.md', words)];
    typed.add(variables).add(block);
    const { host, port } = master.server;
    const script = `set -e\n${variables}\n${block}`
      .replace(
        /host=old\.example\.com(.*) sslmode=require/,
        `host=${old.server.host} port=${old.server.port}$1`,
      )
      .replace(
        'host=10.0.0.1,10.0.0.2,10.0.0.3',
        `host=${cluster.nodes.map(({ server }) => server.host)} port=${cluster.nodes.map(({ server }) => server.port)}`,
      );
    const PATH = `${installation.binDirectory}:${process.env['PATH']}`;
    const env = environment({ PATH, PGHOST: host, PGPORT: String(port), PGUSER: 'postgres' });
    const { stdout, stderr } = await promisify(execFile)('bash', ['-c', script], {
      env,
      cwd: cluster.folder,
      timeout: 90_000,
    });
    assert.doesNotMatch(stderr, /ERROR|FATAL/);
    return stdout;
  }

  before(async () => {
    await Promise.all([source.create(), cluster.create()]);
    [old, master] = [source.node('n1'), cluster.node('n1')];
    for (const { server } of [old, ...cluster.nodes]) {
      appendFileSync(join(server.dataDirectory, 'pg_hba.conf'), 'host all all 127.0.0.0/8 scram-sha-256\n');
      server.signalPostmaster('SIGHUP');
    }
    const ofProvider = installation.major >= 16 ? ', pg_create_subscription' : '';
    await old.server.query(`create role admin login replication createrole createdb password 'ADMIN_PASSWORD';
      create role app login password 'APP_PASSWORD'; create role reporting; create role provider;
      grant app, reporting to admin with admin option; grant pg_monitor${ofProvider} to admin; grant pg_monitor to reporting`);
    await old.server.query('create database shop owner app');
    await old.server.query(`alter database shop set timezone = 'Asia/Tokyo'`);
    await (await connect(old, 'app')).query(schema);
  });

  after(async () => {
    await Promise.all(clients.map((client) => client.end()));
    await Promise.all([source.remove(), cluster.remove()]);
  });

  cluster.step('a new cluster records its queries and lock waits, but no password', async () => {
    await type('pg_dumpall');
    await type('ALTER ROLE app PASSWORD');
    await master.server.query(`create role reader password 'hunter2'; create extension pg_stat_statements`);
    const sql = `select current_setting('log_lock_waits') as waits, count(*) > 0 as records,
      count(*) filter (where query ~ 'hunter[2]|APP_PASSWOR[D]')::int as leaks from pg_stat_statements`;
    for (const { server } of cluster.nodes)
      assert.deepEqual(await until('the view is there', () => server.query(sql)), [
        { waits: 'on', records: true, leaks: 0 },
      ]);
  });

  cluster.step('a dump brings the same rows, and the comparison sees a difference', async () => {
    await type('pg_dump --create "$SOURCE"');
    assert.match(await type('diff '), /the same rows/);
    const client = await connect(master, 'app');
    await client.query('update orders set price = price + 1e-9 where id = 7').finally(() => client.end());
    await assert.rejects(type('diff '), ({ stdout }) => /^> .*orders/m.test(stdout));
    await master.server.query('drop database shop');
  });

  cluster.step('the master fails during the copy, under writes', async () => {
    const writer = await connect(old, 'app');
    writes = (async () => {
      for (; ; await delay(20)) ids.push((await writer.query(write)).rows[0].id);
    })().catch(String);
    await type('REPLICA IDENTITY FULL');
    await type('--schema-only');
    // The copy waits for this row when it is half done.
    await (await connect(master, 'app')).query('begin; insert into orders values (10000)');
    await type('CREATE SUBSCRIPTION move_in');
    const sql = `select from pg_stat_activity where wait_event = 'transactionid' and backend_type ~ 'logical'`;
    await until('the copy is half done', async () => (await master.server.query(sql)).length > 0);
    await cluster.switchOff(master);
    master = await cluster.untilMaster(master);
    await until(
      'all tables are copied',
      async () => /^0$/m.test(await type('pg_subscription_rel')),
      90_000,
      500,
    );
  });

  cluster.step('after the cut-over, both sides have the same rows, and the first insert works', async () => {
    await type('NOLOGIN');
    assert.match(String(await writes), /terminat|connection error/);
    assert.match(await type('diff '), /the same rows/);
    await type('DROP SUBSCRIPTION move_in');
    await type('setval');
    if (installation.major >= 16) await type('CREATE SUBSCRIPTION move_back');
    const app = await connect(master, 'app');
    assert.equal((await app.query('select from orders where id = any($1)', [ids])).rowCount, ids.length);
    assert.ok(ids.length > 10 && Number((await app.query(write)).rows[0].id) > Number(ids.at(-1)));
    assert.ok(Number((await app.query('table totals')).rows[0].count) > 20_000);
    assert.deepEqual(
      await old.server.query(`select from pg_replication_slots where slot_type = 'logical'`),
      [],
    );
  });

  // Before PostgreSQL 16, only a superuser may subscribe.
  if (installation.major >= 16)
    cluster.step('the old server keeps up, for the way back', async () => {
      await until('the old server has the new rows', () => type('diff '), 60_000, 500);
      await type('DROP SUBSCRIPTION move_back');
      assert.deepEqual(
        manualBlocks('move-in.md').filter((block) => !typed.has(block)),
        [],
      );
    });
});
