/** `pgkeeper stop` and `start` on real servers. */

import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { serverProcesses } from '../../../src/process/processes.js';
import { workerRuns } from '../../../src/process/single-worker.js';
import { markStarting } from '../../../src/process/stop-mark.js';
import { keeperRole, type TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { pgkeeper } from '../../support/command-line.js';
import { FailoverCluster, failoverTimeMs, stepsOn } from '../../support/failover-cluster.js';

const run = ({ server }: TestNode, ...args: string[]) =>
  pgkeeper([...args, '-d', server.conninfo(keeperRole)]);
const isRunning = ({ server }: TestNode) => serverProcesses(server.dataDirectory).length > 0;

describe('the stop and start of three nodes', { concurrency: false }, () => {
  let three: FailoverCluster;
  let all: readonly TestNode[];

  before(async () => {
    const settings = { wal_retrieve_retry_interval: '500ms' };
    three = await FailoverCluster.create({ nodes: 3, syncNames: 'ANY 1 (n1, n2, n3)', settings });
    all = three.cluster.nodes;
    await three.untilAllVote('n1');
  });

  after(() => three.remove());

  const step = stepsOn(() => three);
  const status = async () => JSON.parse((await run(three.node('n1'), 'status', '--json')).out);
  const start = (node: TestNode) => run(node, 'start', '-D', node.server.dataDirectory, '--json');

  step('a dry run, and a run without confirmation, stop nothing', async () => {
    const dry = await run(three.node('n2'), 'stop', '--dry-run', '--json');
    assert.deepEqual(JSON.parse(dry.out), {
      state: 'planned',
      master: 'n1',
      nodes: ['n1', 'n2', 'n3'],
      unreachable: [],
    });
    assert.equal((await run(three.node('n1'), 'stop')).code, 2);
    assert.equal((await status()).pause, null);
  });

  step('all servers stay stopped, and come back with the same master, timeline and rows', async () => {
    const [n1, n2, n3] = all as [TestNode, TestNode, TestNode];
    await n1.server.query('create table kept as select generate_series(1, 100) as n');
    const stopped = await run(n2, 'stop', '--yes');
    assert.equal(stopped.code, 0, stopped.err);
    await n2.worker.stop();
    n2.worker.start();
    await delay(failoverTimeMs + 1000);
    assert.deepEqual(all.map(isRunning), [false, false, false]);
    assert.equal(existsSync(join(n1.server.dataDirectory, 'standby.signal')), false);

    const started = await start(n3);
    assert.deepEqual(
      JSON.parse(started.out || '{}'),
      { state: 'started', master: 'n1', paused: false },
      started.err,
    );
    const { nodes } = await status();
    assert.deepEqual(
      nodes.map(({ timeline }: { timeline: number }) => timeline),
      [1, 1, 1],
    );
    await n1.server.query('insert into kept values (101)');
    await until('n2 has the rows', async () => (await n2.server.query('select from kept')).length === 101);
  });

  step("the operator's own pause outlasts the stop", async () => {
    const n1 = three.node('n1');
    await three.untilAllVote('n1');
    await n1.server.query('select pgkeeper.pause()');
    assert.equal((await run(n1, 'stop', '--yes')).code, 0);
    const started = await start(n1);
    assert.deepEqual(
      JSON.parse(started.out || '{}'),
      { state: 'started', master: 'n1', paused: true },
      started.err,
    );
  });

  step('a start that comes as soon as the worker is seen starts the server', async () => {
    const n1 = three.node('n1');
    const { dataDirectory } = n1.server;
    assert.equal((await run(n1, 'stop', '--yes')).code, 0);
    await n1.worker.stop();
    n1.worker.start();
    await until('the worker is seen', () => workerRuns(dataDirectory), 30_000, 1);
    markStarting(dataDirectory);
    await until('its server runs', () => isRunning(n1), 30_000);
  });
});
