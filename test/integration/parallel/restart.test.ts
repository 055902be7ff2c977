/** `pgkeeper restart` on real servers, while a client writes. No acknowledged row may be lost. */
import assert from 'node:assert/strict';
import { chmodSync, existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { keeperRole, type TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { type Outcome, pgkeeper } from '../../support/command-line.js';
import { FailoverCluster, registryOf, stepsOn } from '../../support/failover-cluster.js';

const run = ({ server }: TestNode, ...args: string[]): Promise<Outcome> =>
  pgkeeper([...args, '-d', server.conninfo(keeperRole)]);

async function setOn(nodes: readonly TestNode[], name: string, value: string): Promise<void> {
  for (const { server } of nodes) await server.query(`alter system set ${name} = '${value}'`);
}

function valuesOn(nodes: readonly TestNode[], expression: string): Promise<readonly unknown[]> {
  return Promise.all(
    nodes.map(async ({ server }) => (await server.query(`select ${expression} as v`))[0]?.['v']),
  );
}

const connections = `current_setting('max_connections')`;
const startTime = 'pg_postmaster_start_time()';

function stepsOf({ out }: Outcome): readonly string[] {
  const { steps } = JSON.parse(out) as { steps: Record<string, string>[] };
  return steps.map((step) => `${step['action']} ${step['node']} ${step['state']}`);
}

describe('the restart of three nodes', { concurrency: false }, () => {
  let three: FailoverCluster;
  let all: readonly TestNode[];

  before(async () => {
    const settings = { wal_retrieve_retry_interval: '500ms' };
    three = await FailoverCluster.create({ nodes: 3, syncNames: 'ANY 1 (n1, n2, n3)', settings });
    all = three.cluster.nodes;
    await three.untilAllVote('n1');
    await three.untilStreamingBySlot();
  });

  after(() => three.remove());

  const step = stepsOn(() => three);

  step('refusals, dry runs and requests of unprivileged roles restart nothing', async () => {
    const [n1, n3] = [three.node('n1'), three.node('n3')];
    const started = await valuesOn(all, startTime);
    await n1.server.query('create role visitor login');
    const visitor = await until('the role is on n3', () => n3.server.connect('visitor'));
    await visitor.query(`set application_name = 'pgkeeper restart standby 1234'`);
    await delay(1500);
    assert.equal((await run(n1, 'restart', 'n9')).code, 2);
    assert.equal((await run(n1, 'restart', '--pending')).out, 'nothing to restart\n');

    await setOn([n1], 'max_connections', '70');
    const uneven = await run(n1, 'restart');
    assert.match(uneven.err, /max_connections would be 60 on n2 and 70 on the master n1/);
    assert.equal(uneven.code, 4);

    await setOn(all, 'max_connections', '70');
    await n3.server.changeSettings({ shared_buffers: 'plenty' });
    const broken = await run(n1, 'restart');
    assert.match(broken.err, /n3 would not start again: .*shared_buffers = 'plenty'/);
    assert.equal(broken.code, 4);
    await n3.server.changeSettings({ shared_buffers: '16MB' });

    const [libraries = ''] = await valuesOn([n1], `current_setting('shared_preload_libraries')`);
    await n1.server.changeSettings({
      shared_preload_libraries: ['removed_module', libraries].filter(Boolean).join(),
    });
    await three.cluster.node('n2').server.changeSettings({ ssl: 'on', ssl_cert_file: 'removed.crt' });
    const lacking = await run(n1, 'restart');
    assert.match(lacking.err, /n1 refuses: .*"removed_module"/);
    assert.match(lacking.err, /n2 refuses: .*removed\.crt/);
    assert.equal(lacking.code, 4);
    assert.match((await run(n1, 'check')).out, /would not start again:[^!]*removed_module/);
    await n1.server.changeSettings({ shared_preload_libraries: String(libraries) });
    await three.cluster.node('n2').server.changeSettings({ ssl: 'off' });

    const dryRun = await run(n3, 'restart', '--dry-run');
    assert.match(
      dryRun.out,
      /^1\. .*standby n2.*\n2\. .*standby n3.*\n3\. switch over to n2, and restart n1/,
    );
    assert.deepEqual(await valuesOn(all, startTime), started);
    await visitor.end();
  });

  step('a raised max_connections reaches the standbys first, and the master by a switchover', async () => {
    const since = performance.now();
    const outcome = await run(three.node('n3'), 'restart', '--pending', '--json');
    assert.equal(outcome.code, 0, outcome.err);
    assert.deepEqual(stepsOf(outcome), [
      'restart-standby n2 done',
      'restart-standby n3 done',
      'switchover n1 done',
    ]);
    assert.deepEqual(await valuesOn(all, connections), ['70', '70', '70']);
    assert.equal((await three.master()).name, 'n2');
    await three.untilWriting();
    await three.assertNothingLost(three.node('n2'));
    three.assertNoOverlap(since);
  });

  step('a lowered max_connections reaches the master first, which stays master', async () => {
    await setOn(all, 'max_connections', '50');
    assert.equal((await run(three.node('n1'), 'restart', 'n1')).code, 4);
    const outcome = await run(three.node('n1'), 'restart', '--json');
    assert.equal(outcome.code, 0, outcome.err);
    assert.deepEqual(stepsOf(outcome), [
      'restart-master n2 done',
      'restart-standby n1 done',
      'restart-standby n3 done',
    ]);
    assert.deepEqual(await valuesOn(all, connections), ['50', '50', '50']);
    assert.deepEqual(
      await valuesOn(all, '(select count(*)::int from pg_settings where pending_restart)'),
      [0, 0, 0],
    );
    for (const { worker } of all)
      assert.deepEqual(
        worker.decisions().filter(({ reason }) => reason === 'limits-raised'),
        [],
      );
    await three.untilWriting();
    await three.assertNothingLost(three.node('n2'));
  });

  step('each command names a server that would not start again, also through another node', async () => {
    const [n1, n2] = [three.node('n1'), three.node('n2')];
    const expect = async (code: number, text: RegExp, ...args: string[]): Promise<string> => {
      const outcome = await run(n1, ...args);
      assert.match(outcome.out + outcome.err, text);
      assert.equal(outcome.code, code, outcome.out + outcome.err);
      return outcome.err;
    };
    assert.doesNotMatch((await run(n1, 'check')).out, /not start again/);
    await n1.server.changeSettings({ shared_buffers: '7TB' });
    await expect(
      0,
      /warning: n1: the server may not start again: .*shared memory/,
      'restart',
      'n1',
      '--dry-run',
    );
    await n1.server.changeSettings({ shared_buffers: '16MB' });

    chmodSync(n2.server.dataDirectory, 0o770);
    const forecast = /n2( refuses)?: the server would not start again: data directory/;
    assert.match((await run(n1, 'check')).out, forecast);
    await expect(4, forecast, 'restart');
    await expect(0, forecast, 'stop', '--dry-run');
    await expect(0, forecast, 'switchover', '--dry-run');
    const failure = /n2 does not start: FATAL: +data directory/;
    assert.match(await expect(0, forecast, 'switchover', 'n1'), failure);
    const status = await run(n1, 'status');
    assert.match(status.out + status.err, failure);
    chmodSync(n2.server.dataDirectory, 0o700);
    await three.untilAllVote('n1');
    await until('n2 can take over', async () => (await run(n1, 'switchover', 'n2', '--dry-run')).code === 0);
    await expect(0, /n1 is back/, 'switchover', 'n2');
    await until('all can restart', async () => (await run(n2, 'restart', '--dry-run')).code === 0);
  });

  step('a failing start_command ends the restart, and the master keeps accepting writes', async () => {
    const [n1, n2, n3] = [three.node('n1'), three.node('n2'), three.node('n3')];
    const mark = join(n1.server.folder, 'stop-command-ran');
    await n1.server.changeSettings({
      'pg_keeper.stop_command': `echo stopped > ${mark}`,
      'pg_keeper.start_command': 'echo no such unit >&2; exit 1',
    });
    n1.worker.signal('SIGHUP');
    await until('n1 has the new commands', () => n1.worker.log().includes('settings changed'));
    const started = await valuesOn([n2, n3], startTime);
    const outcome = await run(n2, 'restart');
    assert.match(outcome.err, /restart of n1 failed: .*no such unit/);
    assert.match(outcome.err, /Restarted: none\. Left: n1, n3, n2\.\s+n2 is master and accepts writes/);
    assert.equal(outcome.code, 1);
    assert.ok(existsSync(mark) && readFileSync(mark, 'utf8') === 'stopped\n');

    // Commits are held for a moment when n1 leaves the synchronous set, and restart would report that instead.
    await until('n1 has left', async () => (await registryOf(n2)).syncMembers.join() === 'n3');
    await three.untilWriting();
    const second = await run(n2, 'restart', 'n3');
    assert.match(second.err, /without n3, the master would hold 1 of 3 votes and needs 2/);
    assert.equal(second.code, 4);
    assert.deepEqual(await valuesOn([n2, n3], startTime), started);
    await three.untilWriting();
    await three.assertNothingLost(n2);
  });
});

for (const nodes of [1, 2])
  describe(`the restart of a cluster of ${nodes}`, { concurrency: false }, () => {
    let small: FailoverCluster;

    before(async () => {
      small = await FailoverCluster.create({
        nodes,
        syncNames: '',
        settings: { wal_retrieve_retry_interval: '500ms' },
      });
      await small.untilAllVote('n1');
    });

    after(() => small.remove());

    stepsOn(() => small)('applies a raised and a lowered max_connections, without sync', async () => {
      for (const value of ['70', '50']) {
        await setOn(small.cluster.nodes, 'max_connections', value);
        const outcome = await run(small.node('n1'), 'restart');
        assert.equal(outcome.code, 0, outcome.err);
        assert.deepEqual(await valuesOn(small.cluster.nodes, connections), Array(nodes).fill(value));
        await small.untilWriting();
        await small.assertNothingLost(await small.master());
      }
      assert.deepEqual(await valuesOn([await small.master()], '(select pause from pgkeeper.cluster_plan)'), [
        'off',
      ]);
      assert.doesNotMatch(small.node('n1').server.log(), /not properly shut down/);
    });

    if (nodes === 1)
      stepsOn(() => small)("shows PostgreSQL's error if the only server stays down", async () => {
        const { server } = small.node('n1');
        writeFileSync(join(server.dataDirectory, 'backup_label'), 'left over\n');
        const words = ['restart', '--timeout', '15s', '-d', server.conninfo(keeperRole)];
        const { code, err } = await pgkeeper(words, { PGDATA: server.dataDirectory });
        assert.match(
          err,
          /may not start again: .*backup_label.*n1 is down, and has logged: .*FATAL: .*backup_label/s,
        );
        assert.equal(code, 5);
      });
  });
