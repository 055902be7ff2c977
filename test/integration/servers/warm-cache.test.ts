/** A standby reads what its master has in its buffers: which files, with which rights, and what stops it. */

import assert from 'node:assert/strict';
import { statSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import {
  type WarmingOptions,
  type WarmingProgress,
  warmCache,
} from '../../../src/postgres/upkeep/warm-cache.js';
import { keeperRole, makeServers, TestCluster } from '../../../src/testbed/cluster.js';
import type { TestServer } from '../../../src/testbed/server.js';
import { until } from '../../../src/testbed/until.js';
import { program } from '../../support/command-line.js';
import { withDefaultGate } from '../../support/default-gate.js';
import { cachedBytes, evict, whyNoEviction } from '../../support/page-cache.js';
import { installation } from '../../support/registry-servers.js';
import { skipLoudly } from '../../support/skip.js';

const cluster = new TestCluster(
  withDefaultGate({
    nodes: 2,
    installation,
    program,
    tablespace: 'elsewhere',
    settings: { shared_buffers: '64MB', autovacuum: 'off' },
  }),
);
let master: TestServer;
let standby: TestServer;
/** Relative to the data directory. */
const paths: Record<string, string> = {};
const pathOf = (name: string): string => paths[name] ?? assert.fail(`no path of ${name}`);

before(async () => {
  await makeServers(cluster, ['n1', 'n2']);
  master = cluster.node('n1').server;
  standby = cluster.node('n2').server;
  await master.query('create database shop');
  await master.query('revoke all on database shop from public');
  const shop = await master.connect('postgres', 'shop');
  const rows = `select g, repeat('x', 500) from generate_series(1, 4000) g`;
  await shop.query(`create table unused as ${rows}; create table plain as ${rows}; create unlogged table scratch as ${rows};
    create table far tablespace elsewhere as ${rows}; create table long (g integer, t text)`);
  for (const name of ['unused', 'plain', 'scratch', 'far', 'long'])
    paths[name] = (await shop.query('select pg_relation_filepath($1) as path', [name])).rows[0].path;
  // A sparse first segment: the rows go into the second.
  truncateSync(join(master.dataDirectory, pathOf('long')), 2 ** 30);
  await shop.end();
  await master.restart();
  const again = await master.connect('postgres', 'shop');
  await again.query(
    `insert into long ${rows}; select count(*) from plain, (select count(*) from far) f, (select count(*) from scratch) s`,
  );
  await again.query('select count(*) from far; select count(*) from scratch');
  await again.end();
  const [now] = await master.query<{ lsn: string }>('select pg_current_wal_flush_lsn() as lsn');
  const replayed = 'select where pg_last_wal_replay_lsn() >= $1';
  await standby.restart();
  await until(
    'n2 has replayed the tables',
    async () => (await standby.poll(replayed, [now?.lsn])).length > 0,
  );
});
after(() => cluster.remove());

function warm(options: Partial<WarmingOptions> = {}): Promise<number> {
  return warmCache({
    master: master.conninfo(keeperRole),
    standby: standby.conninfo(keeperRole),
    readers: 4,
    timeoutMs: 60_000,
    signal: new AbortController().signal,
    mustWait: () => false,
    ...options,
  });
}

const untilNoSessions = (): Promise<unknown> =>
  until('the sessions have ended', async () => {
    const sql = `select from pg_stat_activity where application_name = 'pgkeeper warm'`;
    return (await master.poll(sql)).length + (await standby.poll(sql)).length === 0;
  });

test('the list has the buffered parts of every database, tablespace and segment, and installs nothing', async () => {
  const ranges = await master.query<{ path: string; first: string; bytes: string }>(
    `select r ->> 0 as path, min((r ->> 1)::bigint) as first, sum((r ->> 2)::bigint) as bytes
     from pgkeeper.buffered_ranges(), json_array_elements(ranges::json) r group by 1`,
  );
  const listed = new Map(ranges.map(({ path, first, bytes }) => [path, [Number(first), Number(bytes)]]));
  const sizeOf = (path: string): number => statSync(join(master.dataDirectory, path)).size;
  for (const path of [pathOf('plain'), pathOf('far')])
    assert.deepEqual(listed.get(path), [0, sizeOf(path)], path);
  assert.equal(listed.get(`${pathOf('long')}.1`)?.[0], 0);
  assert.deepEqual(listed.get(pathOf('long')), [2 ** 30 - 8192, 8192]);
  assert.equal(listed.has(pathOf('unused')), false);
  assert.ok([...listed.keys()].some((path) => path.startsWith('global/')));
  for (const path of listed.keys()) assert.ok(sizeOf(path) > 0, path);
  assert.deepEqual(await master.query(`select from pg_proc where probin like '%pg_buffercache'`), []);
});

test("the workers' role warms a database that it may not connect to, and passes over an unlogged table", async (context) => {
  const [plain = '', far = '', unused = ''] = ['plain', 'far', 'unused'].map((name) =>
    join(standby.dataDirectory, pathOf(name)),
  );
  await standby.query('checkpoint');
  evict([plain, far, unused]);
  const seen: WarmingProgress[] = [];
  const bytes = await warm({ onProgress: (progress) => seen.push(progress) });
  const { doneBytes = 0, totalBytes = 0 } = seen.at(-1) ?? {};
  assert.deepEqual([seen[0]?.doneBytes, doneBytes], [0, totalBytes]);
  assert.ok(bytes >= 2 * statSync(plain).size && bytes < totalBytes, `${bytes} of ${totalBytes}`);
  await untilNoSessions();
  const why = whyNoEviction() ?? (cachedBytes(plain) === null ? 'fincore is not installed' : null);
  if (why !== null) return skipLoudly(context, `the kernel's cache was not examined: ${why}`);
  assert.deepEqual([plain, far, unused].map(cachedBytes), [statSync(plain).size, statSync(far).size, 0]);
});

test("a user's own pg_buffercache and event triggers are no obstacle, and see nothing", async () => {
  await master.query(`create extension pg_buffercache;
    create function public.no_ddl() returns event_trigger language plpgsql as $$ begin raise 'no DDL'; end $$;
    create event trigger no_ddl on ddl_command_start execute function public.no_ddl()`);
  try {
    assert.ok((await warm()) > 0);
    const sql = `select current_setting('session_replication_role') as role from (select count(*) from pgkeeper.buffered_ranges()) r`;
    assert.deepEqual(await master.query(sql), [{ role: 'origin' }]);
  } finally {
    await master.query('drop event trigger no_ddl');
  }
});

test('the signal ends a warming that waits, and its sessions end', async () => {
  const end = new AbortController();
  const mustWait = (): boolean => {
    end.abort(new Error('enough'));
    return true;
  };
  await assert.rejects(warm({ signal: end.signal, mustWait }), /enough/);
  await untilNoSessions();
});

test('each obstacle is named with its remedy', async () => {
  const name = 'pgkeeper.buffered_ranges()';
  const [own] = await master.query<{ text: string }>('select pg_get_functiondef($1::regprocedure) as text', [
    name,
  ]);
  const text = own?.text ?? '';
  await master.query('create role plain');
  const cases: readonly (readonly [change: string, message: RegExp, undo: string])[] = [
    [text.replace('$libdir/pg_buffercache', '$libdir/absent'), /install PostgreSQL's contrib package/, text],
    [
      `alter function ${name} rename to absent`,
      /does not exist in this database; on the master, run pgkeeper migrate/,
      'alter function pgkeeper.absent rename to buffered_ranges',
    ],
    [
      `alter function ${name} owner to plain`,
      /must belong to a superuser/,
      `alter function ${name} owner to postgres`,
    ],
  ];
  for (const [change, message, undo] of cases) {
    await master.query(change);
    await assert.rejects(warm(), message);
    await master.query(undo);
  }
  await assert.rejects(warm({ master: master.conninfo('absent') }), /absent/);
  await master.query('alter role plain login');
  await assert.rejects(warm({ master: master.conninfo('plain') }), /run deploy\/grants\.sql/);
  await until(
    'n2 knows the role',
    async () =>
      (await standby.poll(`select from pg_roles where rolname = 'plain' and rolcanlogin`)).length > 0,
  );
  await assert.rejects(
    warm({ standby: standby.conninfo('plain') }),
    /pg_read_binary_file.*deploy\/grants\.sql/,
  );
});
