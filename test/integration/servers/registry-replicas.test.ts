/** The SQL functions for replicas, on real servers without workers. */
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { withKeywords } from '../../../src/core/formats/conninfo.js';
import { replicasOf } from '../../../src/core/model/replicas.js';
import type { Registry } from '../../../src/core/model/types.js';
import { writeEpoch } from '../../../src/postgres/voting/write-epoch.js';
import { until } from '../../../src/testbed/until.js';
import { RegistryServers } from '../../support/registry-servers.js';
import { contextOf } from '../../support/session-context.js';

const servers = new RegistryServers();
const conninfo = (name: string, database = 'postgres') => servers.get(name).conninfo('postgres', database);
const run = (statement: string) => servers.master.query(statement);

async function call(name: string, ...values: readonly (string | null)[]): Promise<unknown> {
  const places = values.map((_, index) => `$${index + 1}::text`).join(', ');
  const [row] = await servers.master.query(`select pgkeeper.${name}(${places}) as done`, [...values]);
  return row?.['done'];
}

const refused = (message: RegExp, name: string, ...values: readonly (string | null)[]) =>
  servers.refused(() => call(name, ...values), message);

async function state(): Promise<Registry> {
  const [row] = await run('select version::integer, nodes, voters from pgkeeper.cluster_state');
  return row as unknown as Registry;
}

/** The replicas as the workers see them, each as NAME<UPSTREAM. */
const shown = async () => replicasOf(await state()).map(({ name, upstream }) => `${name}<${upstream ?? ''}`);
const nodeNames = async () => (await state()).nodes.map(({ name }) => name);
const zoned = async () =>
  (await run('select name from pgkeeper.zones order by name')).map(({ name }) => name);

async function configure(name: string, setting: string, value: string): Promise<void> {
  const server = servers.get(name);
  await server.query(`alter system set ${setting} = $v$${value}$v$`);
  await server.query('select pg_reload_conf()');
}

async function stream(name: string, from: string, as = name): Promise<void> {
  await configure(name, 'primary_conninfo', withKeywords(conninfo(from), { application_name: as }));
  const streaming = "select from pg_stat_replication where application_name = $1 and state = 'streaming'";
  await until(`${name} streams`, async () => (await servers.get(from).query(streaming, [as])).length === 1);
}

before(async () => {
  await servers.create(['n1', 'n2', 'r1', 'r2']);
  await (await servers.initialise('foreign')).start();
});
after(() => servers.remove());

describe('replicas in the registry', { concurrency: false }, () => {
  test('need a master', async () => {
    await refused(/^register the master first/, 'add_replica', 'r1', conninfo('r1'));
    for (const name of ['n1', 'n2']) await servers.add(name, conninfo(name));
    await call('add_witness', 'w', conninfo('foreign'));
    assert.ok((await state()).nodes.every((node) => !('replicas' in node)));
  });

  test('need a WAL sender and a slot on the master', async () => {
    await configure('n1', 'max_replication_slots', '1');
    await servers.master.restart();
    await refused(/^no room for replica "r1": .* at least 2$/, 'add_replica', 'r1', conninfo('r1'));
    await configure('n1', 'max_replication_slots', '10');
    await servers.master.restart();
    for (const name of ['n2', 'r1', 'r2']) await stream(name, 'n1');
  });

  test('are not made of the last synchronous standby in strict mode', async () => {
    const strict = `begin; set local pg_keeper.sync_mode = strict;
      update pgkeeper.cluster_state set sync_members = '{n2}', sync_needed = 1, sync_wished = 1, version = version + 1;`;
    for (const change of ['make_replica', 'del_node'])
      await assert.rejects(
        run(`${strict} select pgkeeper.${change}('n2')`),
        /"n2" is the last synchronous standby/,
      );
  });

  test('pass the checks of a node', async () => {
    const add = (message: RegExp, ...values: readonly (string | null)[]) =>
      refused(message, 'add_replica', ...values);
    const secret = servers.secretConninfo('r1');
    await add(/must not be NULL$/, null, secret);
    await add(/is reserved$/, '*', secret);
    await add(/^node "n2" is registered already$/, 'n2', secret);
    await add(/^witness "w" is registered already$/, 'W', secret);
    await add(/^conninfo must not be empty$/, 'r1', ' ');
    await add(/cannot use the conninfo/, 'r1', `${secret} replication=true`);
    await add(/does not answer/, 'r1', withKeywords(secret, { port: '1' }));
    await add(/leads to this server/, 'r1', conninfo('n1'));
    await add(/belongs to another cluster/, 'r1', conninfo('foreign'));
    await add(/streams as "r2", not as "r1"$/, 'r1', conninfo('r2'));
    await add(/another database/, 'r1', conninfo('r1', 'template1'));
    await add(/neither a node nor a replica$/, 'r1', secret, 'nobody');
    await add(/is a witness/, 'r1', secret, 'w');
    await add(/would be a cycle \(r1 -> r1\)$/, 'r1', secret, 'r1');
    servers.assertSilentLogs();
  });

  test('are a key of the first node, and no entry of the nodes or the views', async () => {
    const { version } = await state();
    assert.equal(await call('add_replica', 'r1', conninfo('r1'), 'n2'), true);
    await stream('r2', 'r1');
    assert.equal(await call('add_replica', 'r2', conninfo('r2'), 'r1'), true);
    const now = await state();
    assert.equal(now.version, version + 2);
    assert.deepEqual(now.nodes[0]?.replicas, [
      { name: 'r1', conninfo: conninfo('r1'), upstream: 'n2', seqno: 4 },
      { name: 'r2', conninfo: conninfo('r2'), upstream: 'r1', seqno: 5 },
    ]);
    assert.deepEqual(
      now.nodes.map((node) => [node.name, 'replicas' in node]),
      [
        ['n1', true],
        ['n2', false],
        ['w', false],
      ],
    );
    assert.equal((await run('select from pgkeeper.status')).length, 3);
    assert.equal((await run('select from pgkeeper.repl_status')).length, 2);
  });

  test('keep their name and their server to themselves', async () => {
    for (const add of ['add_node', 'add_witness', 'add_replica'])
      await refused(/^replica "r1" is registered already$/, add, 'R1', conninfo('r1'));
    await refused(/"r1" is a replica, not a node$/, 'switchover', 'r1');
    await stream('r2', 'n1', 'other');
    for (const add of ['add_node', 'add_replica'])
      await refused(/^the server is registered already, as "r2"$/, add, 'other', conninfo('r2'));
    await stream('r2', 'r1');
  });

  test('get no bad upstream, by function or by hand', async () => {
    const bad = { r2: /cycle \(r1 -> r2 -> r1\)$/, w: /is a witness/, '': /neither a node nor a replica$/ };
    for (const [upstream, message] of Object.entries(bad)) {
      await refused(message, 'set_upstream', 'r1', upstream);
      await servers.refused(
        () => run(`update pgkeeper.replica_info set upstream = '${upstream}' where name = 'r1'`),
        message,
      );
    }
    await refused(/"n2" is a node, not a replica$/, 'set_upstream', 'n2', null);
    await refused(/no replica is registered as "r9"$/, 'set_upstream', 'r9', null);
    assert.equal(await call('set_upstream', 'r1', 'n2'), false);
    assert.equal(await call('set_upstream', 'r1', null), true);
    assert.deepEqual(await shown(), ['r1<', 'r2<r1']);
    await run("update pgkeeper.replica_info set upstream = 'n2' where name = 'r1'");
    assert.deepEqual(await shown(), ['r1<n2', 'r2<r1']);
  });

  test('get no cycle from two transactions at once', async () => {
    await call('set_upstream', 'r2', null);
    const [first, second] = [await servers.master.connect(), await servers.master.connect()];
    try {
      await first.query("begin; update pgkeeper.replica_info set upstream = 'r1' where name = 'r2'");
      const closing = second.query("update pgkeeper.replica_info set upstream = 'r2' where name = 'r1'");
      const isRefused = assert.rejects(closing, /would be a cycle/);
      await until(
        'the second waits',
        async () => (await run('select from pg_locks where not granted')).length > 0,
      );
      await first.query('commit');
      await isRefused;
    } finally {
      await Promise.all([first.end(), second.end()]);
    }
  });

  test('refuse other edits by hand', async () => {
    const edit = (statement: string, message: RegExp) => servers.refused(() => run(statement), message);
    await edit(
      "insert into pgkeeper.replica_info (name, conninfo) values ('x', 'host=x')",
      /registered by INSERT$/,
    );
    await edit("update pgkeeper.replica_info set name = 'x' where name = 'r2'", /changed by UPDATE$/);
    await edit("update pgkeeper.replica_info set conninfo = 'nonsense=1'", /cannot use the conninfo/);
    await edit('truncate pgkeeper.replica_info', /^the replicas cannot be removed by TRUNCATE$/);
    const { hint } = await edit("delete from pgkeeper.replica_info where name = 'r2'", /removed by DELETE$/);
    assert.equal(hint, "SELECT pgkeeper.del_replica('r2');");
  });

  test('become nodes only if they stream from the master without a delay', async () => {
    await refused(/no replica is registered as "r9"$/, 'make_node', 'r9');
    const { hint } = await refused(
      /streams from "n2", and a node must stream from the master$/,
      'make_node',
      'r1',
    );
    assert.match(hint, /set_upstream\('r1', NULL\)/);
    await call('set_upstream', 'r1', 'n1');
    await configure('r1', 'recovery_min_apply_delay', '1h');
    await refused(/is delayed by 1h/, 'make_node', 'r1');
    await configure('r1', 'recovery_min_apply_delay', '0');
    const { version } = await state();
    assert.equal(await call('make_node', 'r1'), true);
    assert.equal(await call('make_node', 'r1'), false);
    assert.equal((await state()).version, version + 1);
    assert.deepEqual(await nodeNames(), ['n1', 'n2', 'w', 'r1']);
    assert.deepEqual(await shown(), ['r2<r1']);
  });

  test('are made from standby nodes, and keep their downstream replicas', async () => {
    await refused(/is the master and cannot become a replica$/, 'make_replica', 'n1');
    await refused(/is a witness/, 'make_replica', 'w');
    await refused(/no node is registered as "r9"$/, 'make_replica', 'r9');
    await refused(/cycle \(r1 -> r2 -> r1\)$/, 'make_replica', 'r1', 'r2');
    await run(
      "select pgkeeper.set_priority('r1', 7), pgkeeper.set_zone(n, n) from unnest('{n2,r1,r2,w}'::text[]) n",
    );
    await refused(/is not the name of a zone$/, 'set_zone', 'n1', 'a b');
    await refused(/only in case$/, 'set_zone', 'n1', 'R1');
    await refused(/no node is registered as "r9"$/, 'set_zone', 'r9', 'a');
    assert.equal(await call('make_replica', 'r1', 'n2'), true);
    assert.equal(await call('make_replica', 'r1', 'n2'), false);
    await refused(/with another upstream$/, 'make_replica', 'r1');
    assert.deepEqual(await nodeNames(), ['n1', 'n2', 'w']);
    assert.deepEqual(await shown(), ['r2<r1', 'r1<n2']);
    assert.deepEqual(await run('select name from pgkeeper.node_plan'), []);
    assert.deepEqual(await zoned(), ['n2', 'r1', 'r2', 'w']);
  });

  test('go to the master when their upstream is removed', async () => {
    await servers.del('n2');
    assert.deepEqual(await shown(), ['r2<r1', 'r1<']);
    assert.equal(await call('del_replica', 'r1'), true);
    assert.equal(await call('del_replica', 'r1'), false);
    await refused(/must not be NULL$/, 'del_replica', null);
    assert.deepEqual(await shown(), ['r2<']);
    assert.deepEqual(await zoned(), ['r2', 'w']);
  });

  test("are adopted with a witness's newer cluster state", async () => {
    const ours = await state();
    const [master, witness] = ours.nodes;
    assert.ok(master !== undefined && witness !== undefined);
    const replicas = [
      { name: 'r7', conninfo: 'host=r7', upstream: 'r8', seqno: 70 },
      { name: 'r8', conninfo: 'host=r8', upstream: 'r2', seqno: 80 },
    ];
    const nodes = [
      { ...master, replicas, zone: 'a' },
      witness,
      { name: 'r2', kind: 'node', conninfo: 'host=r2', database: 'postgres', seqno: 60, zone: 'b' } as const,
    ];
    const basis = { ...ours, epoch: 1, version: ours.version + 5, nodes };
    const sync = { desiredSync: '', members: [], needed: 0, wished: 0 };
    const client = await servers.master.connect();
    try {
      await writeEpoch(contextOf(client), { kind: 'write-epoch', epoch: 2, sync, promoted: false, basis });
    } finally {
      await client.end();
    }
    assert.deepEqual((await state()).nodes, nodes);
    assert.deepEqual(await run("select nextval('pgkeeper.node_info_seqno_seq')::integer"), [{ nextval: 81 }]);
  });

  test('go with the last node', async () => {
    await run('set pg_keeper.edit_node_info = on; delete from pgkeeper.node_info');
    assert.deepEqual(await run('select name from pgkeeper.replica_info'), []);
    assert.deepEqual(await zoned(), ['w']);
  });
});
