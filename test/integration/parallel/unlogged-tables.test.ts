/** Planned work keeps unlogged rows, or is refused. Clients of a PgBouncer write all the while. */

import assert from 'node:assert/strict';
import { after, before, describe } from 'node:test';
import { serverProcesses, signalProcess } from '../../../src/process/processes.js';
import { keeperRole, type TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { type Outcome, pgkeeper } from '../../support/command-line.js';
import { FailoverCluster, stepsOn } from '../../support/failover-cluster.js';
import { hasPgBouncer, PooledWriter, TestPgBouncer } from '../../support/pgbouncer.js';
import { requestSwitchover, untilFinished } from '../../support/requests.js';

const run = ({ server }: TestNode, ...args: readonly string[]): Promise<Outcome> =>
  pgkeeper([...args, '-d', server.conninfo(keeperRole)]);

async function inShop({ server }: TestNode, sql: string): Promise<readonly unknown[]> {
  const client = await server.connect('postgres', 'shop');
  return (await client.query(sql).finally(() => client.end())).rows;
}

describe('unlogged tables', {
  concurrency: false,
  skip: !hasPgBouncer() && 'no pgbouncer is installed',
}, () => {
  let three: FailoverCluster;
  let bouncer: TestPgBouncer;
  const writer = new PooledWriter(0);

  before(async () => {
    bouncer = await TestPgBouncer.create();
    three = await FailoverCluster.create({
      nodes: 3,
      syncNames: 'ANY 1 (n1, n2, n3)',
      settings: {
        logging_collector: 'on',
        'pg_keeper.pgbouncer': bouncer.console,
        'pg_keeper.after_command': bouncer.afterCommand,
      },
    });
    await three.untilStreamingBySlot();
    const n1 = three.node('n1');
    await n1.server.query('create database shop');
    await inShop(n1, 'create unlogged table cart (id int primary key); insert into cart values (1)');
    await bouncer.start(n1.server);
    writer.start(bouncer);
  });

  after(async () => {
    await writer.stop();
    await three.remove();
    await bouncer.remove();
  });

  const step = stepsOn(() => three);

  async function untilPoolWrites(): Promise<void> {
    const { length } = writer.acknowledged;
    await until('the pooled client writes', () => writer.acknowledged.length > length + 3, 60_000);
  }

  step('a restart starts a standby again whose log collector does not exit', async () => {
    const n2 = three.node('n2');
    await three.untilAllVote('n1');
    const logger = serverProcesses(n2.server.dataDirectory).find(({ title }) => title.endsWith('logger'));
    signalProcess(logger?.pid ?? assert.fail('no log collector runs'), 'SIGSTOP');
    const { code, err } = await run(n2, 'restart', 'n2', '--timeout', '60s');
    assert.equal(code, 0, err);
    assert.ok(!serverProcesses(n2.server.dataDirectory).some(({ pid }) => pid === logger?.pid));
  });

  step('a restart keeps the rows, and the pooled client only waits', async () => {
    const n1 = three.node('n1');
    await three.untilAllVote('n1');
    await untilPoolWrites();
    const { code, err } = await run(n1, 'restart', 'n1');
    assert.equal(code, 0, err);
    assert.match(err, /in place.*database "shop".*public\.cart/);
    assert.deepEqual(await inShop(n1, 'table cart'), [{ id: 1 }]);
    await untilPoolWrites();
    assert.deepEqual(writer.errors, []);
  });

  step(
    'the command and the function refuse to lose the rows, also in a database that is closed to the workers',
    async () => {
      const n1 = three.node('n1');
      await three.untilAllVote('n1');
      for (const flags of [[], ['--force'], ['--dry-run']]) {
        const { code, out, err } = await run(n1, 'switchover', ...flags);
        assert.equal(code, 4, out + err);
        assert.match(out + err, /public\.cart/);
        assert.match(out + err, /--accept-data-loss/);
      }
      for (const isOpen of [false, true]) {
        await n1.server.query(`alter database shop allow_connections ${isOpen}`);
        const { state, reason } = await untilFinished(n1, await requestSwitchover(n1, null));
        assert.equal(state, 'refused');
        assert.match(reason, /database "shop".*SET pg_keeper\.accept_data_loss/);
      }
      assert.deepEqual(await inShop(n1, 'table cart'), [{ id: 1 }]);
    },
  );

  step('the flag gives the rows up, and an empty table needs no flag', async () => {
    const [n1, n2] = [three.node('n1'), three.node('n2')];
    const accepted = await run(n1, 'switchover', 'n2', '--accept-data-loss');
    assert.equal(accepted.code, 0, accepted.err);
    assert.deepEqual(await inShop(n2, 'table cart'), []);
    await three.cluster.untilSettled('n2');
    await three.untilAllVote('n2');
    const back = await run(n2, 'switchover', 'n1');
    assert.equal(back.code, 0, back.err);
    await three.cluster.untilSettled('n1');
  });

  step('if the master is lost during its restart, its successor resumes the pool', async () => {
    const n1 = three.node('n1');
    await three.untilAllVote('n1');
    const wall = Date.now();
    const restart = run(n1, 'restart', 'n1', '--in-place');
    await n1.worker.untilDecision('server-lost', wall);
    await n1.worker.kill();
    n1.server.kill();
    assert.equal(await bouncer.isPaused(), true);
    await untilPoolWrites();
    assert.equal(await bouncer.isPaused(), false);
    assert.equal((await restart).code, 1);
    n1.worker.start();
  });
});
