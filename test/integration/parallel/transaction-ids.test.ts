/** A cluster that has run out of transaction ids, because a forgotten prepared transaction keeps VACUUM away. */
import assert from 'node:assert/strict';
import { after, before } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import type { TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { program } from '../../support/command-line.js';
import { guardsOf } from '../../support/guards.js';
import { InstalledCluster } from '../../support/installed-cluster.js';
import { installation } from '../../support/setup-host.js';

const cluster = new InstalledCluster({
  nodes: 3,
  installation,
  program,
  syncNames: 'ANY 1 (*)',
  settings: {
    max_prepared_transactions: '2',
    log_min_messages: 'error',
    client_min_messages: 'error',
    autovacuum_naptime: '1h',
  },
});
before(() => cluster.create());
after(() => cluster.remove());

const decided = (reason: string) =>
  cluster.nodes.filter(({ worker }) => worker.decisions(killedAt).some((one) => one.reason === reason));
let killedAt = 0;
let winner: TestNode;

cluster.step('at the limit, the cluster says that it cannot fail over', async () => {
  const [n1, n2] = [cluster.node('n1'), cluster.node('n2')];
  await n1.server.query('create table old (id int); insert into old values (1)');
  await n1.server.query(`begin; lock old in share update exclusive mode; prepare transaction 'it''s old'`);
  await n1.server.query(`with old as (update pg_class set relfrozenxid = (txid_current() + 3002000 + 2 ^ 31)::bigint::text::xid
    where relname = 'old' returning relfrozenxid) update pg_database set datfrozenxid = relfrozenxid from old where datname = 'postgres'`);
  await n1.server.query('vacuum freeze', [], 'postgres', 'template1');
  await cluster.untilPrinted(
    n1,
    'status',
    /oldest transaction id of the database postgres is [\d,]+ transactions old/,
  );
  // The shutdown's checkpoint tells the standbys of the limit.
  await cluster.run(n1, 'switchover', 'n2');
  await cluster.untilSettled('n2');
  const sql = `do $$ begin for i in 1..3000 loop perform pg_logical_emit_message(true, '', ''); commit; end loop; end $$`;
  await assert.rejects(n2.server.query(sql), { code: '54000' });
  const { code, text } = await cluster.attempt(n2, 'check');
  assert.match(text, /has run out of transaction ids/);
  assert.notEqual(code, 0);
  const health = `select from pgkeeper.health where not can_fail_over and reason ~ 'transaction ids'`;
  await until('health says so', async () => (await n2.server.poll(health)).length > 0, 90_000, 500);
});

cluster.step('after a crash, one server stays up with its guard, and acknowledges no commit', async () => {
  killedAt = Date.now();
  cluster.node('n2').server.kill();
  winner = await until('a winner lacks ids', () => decided('no-transaction-ids')[0], 60_000, 200);
  const session = await winner.server.connect();
  await assert.rejects(
    session.query(`set synchronous_commit = local`).then(() => session.query(`commit prepared 'it''s old'`)),
    { code: '25006' },
  );
  await delay(11_000);
  await session.query('select').finally(() => session.end());
  assert.deepEqual(
    [decided('promoted'), decided('master-ready'), guardsOf(winner).length],
    [[winner], [], 1],
  );
});

cluster.step('after a restart of its worker, one server stays up again', async () => {
  await winner.worker.stop();
  killedAt = Date.now();
  winner.worker.start();
  winner = await until('a winner lacks ids', () => decided('no-transaction-ids')[0], 60_000, 200);
});

cluster.step('the steps of status make it the master', async () => {
  const [, node = '', steps = ''] = await cluster.untilPrinted(
    cluster.node('n1'),
    'status',
    /connect to (n\d) as a superuser(.*?)Then repeat/,
  );
  const session = await cluster.node(node).server.connect();
  for (const [, sql = ''] of steps.matchAll(/`(.*?)`/g)) await session.query(sql);
  await session.end();
  assert.equal(await cluster.untilMaster(), winner);
  await cluster.untilSettled(winner.name);
  assert.deepEqual(await winner.server.query('table old'), [{ id: 1 }]);
});
