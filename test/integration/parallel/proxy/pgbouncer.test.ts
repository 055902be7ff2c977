/**
 * Switchover with clients behind PgBouncer. They wait but see no error, and no failure leaves them paused.
 */

import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { after, before, describe, test } from 'node:test';
import { examineConsole } from '../../../../src/postgres/upkeep/pool-console.js';
import type { TestNode } from '../../../../src/testbed/cluster.js';
import { until } from '../../../../src/testbed/until.js';
import { writesTable } from '../../../../src/testbed/writer.js';
import { pgkeeper } from '../../../support/command-line.js';
import { FailoverCluster, stepsOn } from '../../../support/failover-cluster.js';
import { hasPgBouncer, PooledWriter, TestPgBouncer } from '../../../support/pgbouncer.js';
import { untilFinished } from '../../../support/requests.js';
import { assertRowsPresent } from '../../../support/safety.js';
import { skipLoudly } from '../../../support/skip.js';

const writerCount = 4;

describe('a switchover with clients behind PgBouncer', { concurrency: false }, () => {
  if (!hasPgBouncer()) {
    test('pgbouncer', (context) => skipLoudly(context, 'pgbouncer is not installed'));
    return;
  }
  let three: FailoverCluster;
  let bouncer: TestPgBouncer;
  let writers: readonly PooledWriter[] = [];

  before(async () => {
    bouncer = await TestPgBouncer.create();
    three = await FailoverCluster.create({
      nodes: 3,
      syncNames: 'ANY 1 (n1, n2, n3)',
      settings: {
        'pg_keeper.pgbouncer': bouncer.console,
        'pg_keeper.pgbouncer_timeout': '2s',
        'pg_keeper.warm_timeout': '0',
        'pg_keeper.after_command': bouncer.afterCommand,
      },
    });
    await three.untilStreamingBySlot();
    await bouncer.start(three.node('n1').server);
    writers = Array.from({ length: writerCount }, (_, i) => new PooledWriter(i));
    for (const writer of writers) writer.start(bouncer);
  });

  after(async () => {
    for (const writer of writers) await writer.stop();
    await three.remove();
    await bouncer.remove();
  });

  const step = stepsOn(() => three);

  async function ready(): Promise<{ readonly old: TestNode; readonly target: TestNode }> {
    const old = await three.master();
    await three.untilAllVote(old.name);
    await untilAllWrite();
    const target = three.cluster.nodes.find(({ name }) => name !== old.name) as TestNode;
    return { old, target };
  }

  async function requestSwitchover(node: TestNode, target: TestNode): Promise<number> {
    const [row] = await node.server.query<{ id: string }>('select pgkeeper.switchover($1) as id', [
      target.name,
    ]);
    return Number(row?.id);
  }

  async function untilAllWrite(): Promise<void> {
    const before = writers.map(({ acknowledged }) => acknowledged.length);
    await until(
      `every client writes (${writers.flatMap(({ errors }) => errors.slice(0, 2)).join('; ')})`,
      () => writers.every(({ acknowledged }, i) => acknowledged.length > (before[i] ?? 0) + 3),
    );
  }

  async function assertNoLossOrError(node: TestNode): Promise<void> {
    // Remove the errors, so that they do not fail later steps too.
    const seen = writers.flatMap(({ errors }) => errors.splice(0));
    // Collect the IDs first. The clients keep writing, so the query may miss later commits.
    const acknowledgedIds = writers.flatMap(({ acknowledged }) => acknowledged);
    const rows = await node.server.query<{ id: string }>(`select id from ${writesTable}`);
    assertRowsPresent(acknowledgedIds, rows, node.name);
    assert.deepEqual(seen, [], `no client saw an error: ${seen.join('; ')}\n${bouncer.lastLog()}`);
  }

  async function codesOf(node: TestNode): Promise<readonly string[]> {
    const rows = await node.server.query<{ code: string }>('select code from pgkeeper.events');
    return rows.map(({ code }) => code);
  }

  step('clients wait during the switchover, see no error, and then write to the new master', async () => {
    const { old, target } = await ready();
    const dryRun = await pgkeeper(['switchover', target.name, '--dry-run', '-d', old.server.conninfo()]);
    assert.match(dryRun.out, /ok {2} PgBouncer 127\.0\.0\.1:\d+ answers and accepts admin commands/);
    assert.equal(dryRun.code, 0, dryRun.out + dryRun.err);
    const before = writers.reduce((sum, { acknowledged }) => sum + acknowledged.length, 0);
    for (const writer of writers) writer.longestMs = 0;
    const asked = await pgkeeper(['switchover', target.name, '-d', old.server.conninfo()]);
    assert.equal(asked.code, 0, asked.err);
    await untilAllWrite();
    assert.equal((await three.master()).name, target.name);
    await three.cluster.untilSettled(target.name);
    await assertNoLossOrError(target);
    await until('the events record the pause and the resume', async () => {
      const codes = await codesOf(target);
      return codes.includes('pools-paused') && codes.includes('pools-resumed');
    });
    const longest = Math.max(...writers.map(({ longestMs }) => longestMs));
    const wrote = writers.reduce((sum, { acknowledged }) => sum + acknowledged.length, 0) - before;
    console.log(
      `longest wait of ${writerCount} clients: ${Math.round(longest)} ms; ${wrote} writes meanwhile`,
    );
  });

  step('an open transaction makes the switchover fail, nothing changes, and clients continue', async () => {
    const { old, target } = await ready();
    const open = await bouncer.connect();
    await open.query('begin');
    await open.query('select 1');
    const asked = await pgkeeper(['switchover', target.name, '-d', old.server.conninfo()]);
    assert.notEqual(asked.code, 0);
    assert.match(asked.err, /PgBouncer 127\.0\.0\.1:\d+: PAUSE was not done after 2000 ms.*transaction open/);
    await untilAllWrite();
    assert.equal((await three.master()).name, old.name);
    await open.query('commit');
    await open.end();
    assert.equal(await bouncer.isPaused(), false);
    await assertNoLossOrError(old);
  });

  step(
    'a PgBouncer that the operator paused stays paused, and the switchover fails with that reason',
    async () => {
      const { old, target } = await ready();
      await bouncer.command('PAUSE');
      const request = await untilFinished(old, await requestSwitchover(old, target));
      assert.equal(request.state, 'failed');
      assert.match(request.reason, /is paused already; RESUME it first/);
      assert.equal(await bouncer.isPaused(), true);
      await bouncer.command('RESUME');
      await untilAllWrite();
      await assertNoLossOrError(old);
    },
  );

  step('if the target hangs during the switchover, the old master and its clients continue', async () => {
    const { old, target } = await ready();
    const wall = Date.now();
    const id = await requestSwitchover(old, target);
    await old.worker.untilDecision('handing-over', wall);
    target.worker.freeze();
    target.server.freeze();
    const request = await untilFinished(old, id);
    assert.equal(request.state, 'failed');
    await untilAllWrite();
    assert.equal((await three.master()).name, old.name);
    target.server.thaw();
    target.worker.thaw();
    await three.cluster.untilSettled(old.name);
    await assertNoLossOrError(old);
  });

  step('if the worker is killed after PAUSE, the restarted worker resumes PgBouncer', async () => {
    const { old, target } = await ready();
    const wall = Date.now();
    const id = await requestSwitchover(old, target);
    await old.worker.untilDecision('switchover-started', wall);
    // A hung target cannot confirm the cluster state, which leaves time to kill the worker.
    target.server.freeze();
    await old.worker.untilDecision('pools-paused', wall);
    await old.worker.kill();
    target.server.thaw();
    assert.equal(await bouncer.isPaused(), true);
    old.worker.start();
    const request = await untilFinished(old, id);
    assert.equal(request.state, 'failed');
    assert.match(request.reason, /its worker was restarted/);
    await untilAllWrite();
    await three.cluster.untilSettled(old.name);
    await assertNoLossOrError(old);
  });

  step("the examination of a healthy PgBouncer leaves no error in that PgBouncer's log", async () => {
    await ready();
    const { length } = bouncer.log();
    assert.equal(await examineConsole(`${bouncer.console} dbname=pgbouncer`, 'test'), null);
    assert.doesNotMatch(bouncer.log().slice(length), /ERROR|WARNING/);
  });

  step('check and --dry-run report a PgBouncer that is unreachable or rejects admin commands', async () => {
    const { old, target } = await ready();
    const wrong = (console: string) => ({ PGKEEPER_PGBOUNCER: console });
    const { port } = bouncer;
    const own = ['-d', old.server.conninfo()];
    const looker = `host=127.0.0.1 port=${port} user=looker password=geheim`;
    const check = await pgkeeper(['check', ...own], wrong(`${looker}; host=127.0.0.1 port=1 user=a`));
    assert.match(check.out, /WARNING n\d: PgBouncer 127\.0\.0\.1:\d+: the user is not among its admin_users/);
    assert.match(check.out, /WARNING n\d: PgBouncer 127\.0\.0\.1:1: .*ECONNREFUSED/);
    assert.doesNotMatch(check.out, /geheim/);
    const dryRun = await pgkeeper(['switchover', target.name, '--dry-run', ...own], wrong(looker));
    assert.match(dryRun.out, /NOT .*not among its admin_users[\s\S]*would be refused/);
    assert.equal(dryRun.code, 4);
  });

  step('a failover pauses no clients, and after_command re-points the pool', async () => {
    const { old } = await ready();
    const wall = Date.now();
    const next = await three.crash(old);
    await untilAllWrite();
    assert.equal(await bouncer.isPaused(), false);
    const decisions = three.cluster.nodes.flatMap(({ worker }) => worker.decisions(wall));
    assert.deepEqual(
      decisions.filter(({ reason }) => reason.startsWith('pools-')),
      [],
    );
    await three.cluster.untilSettled(next.name);
  });

  step('check warns of a pool that points at a standby', async () => {
    const { old, target } = await ready();
    const check = async () => (await pgkeeper(['check', '-d', old.server.conninfo()])).out;
    assert.doesNotMatch(await check(), /points at the standby/);
    writeFileSync(bouncer.masterFile, `[databases]\n* = host=localhost port=${target.server.port}\n`);
    await bouncer.command('RELOAD');
    assert.match(await check(), new RegExp(`WARNING.* points at the standby ${target.name} `));
  });
});
