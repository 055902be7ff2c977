/** Hosts with 4 % of a core and no master: what `explain` says, and the manual's way to a longer failover timeout. */
import assert from 'node:assert/strict';
import { after, before, describe } from 'node:test';
import type { TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { program } from '../../support/command-line.js';
import { whyNoQuota, withQuotas } from '../../support/cpu-quota.js';
import { installation } from '../../support/failover-cluster.js';
import { InstalledCluster } from '../../support/installed-cluster.js';
import { manualBlock } from '../../support/manual.js';

const page = 'failover-timeout.md';
const cores = 0.04;
const timeoutMs = 150_000;

/** The failover timeout and lease_ttl that the worker has logged last. */
function timesOf({ worker }: TestNode): string {
  const line =
    worker
      .log()
      .split('\n')
      .findLast((one) => one.includes('"keepaliveCount"')) ?? '{}';
  const { keepaliveTimeMs, keepaliveCount, leaseTtlMs } = JSON.parse(line);
  return `${keepaliveTimeMs * keepaliveCount} ${leaseTtlMs}`;
}

describe('starved hosts without a master', { skip: whyNoQuota() ?? false }, () => {
  // No node is promoted until the test allows it, however fast the machine is.
  const settings = { 'pg_keeper.priority': '0' };
  const cluster = new InstalledCluster({ nodes: 3, installation, program, syncNames: 'ANY 1 (*)', settings });
  const cause = /there is too little CPU time on n\d.* raise their CPU limit/;

  async function runEverywhere(text: string, times: string): Promise<void> {
    for (const { server } of cluster.nodes) {
      const client = await server.connect();
      try {
        for (const statement of manualBlock(page, text).split('\n')) await client.query(statement);
      } finally {
        await client.end();
      }
    }
    const isTaken = (node: TestNode): boolean => timesOf(node) === times;
    await until(`every worker has the times ${times}`, () => cluster.nodes.every(isTaken), timeoutMs, 500);
  }

  before(() => cluster.create());
  after(() => cluster.remove());

  cluster.step('explain does not blame the CPU while there is enough', async () => {
    const wall = Date.now();
    cluster.node('n1').server.kill();
    await cluster.node('n1').worker.untilDecision('former-master', wall);
    const { text } = await cluster.attempt(cluster.node('n2'), 'explain');
    assert.match(text, /The last master, n1/);
    assert.doesNotMatch(text, cause);
  });

  cluster.step('explain names the lack of CPU time, and the steps of the manual lead to a master', () =>
    withQuotas(cluster.nodes, cores, async () => {
      await cluster.untilPrinted(cluster.node('n2'), 'explain', cause);
      await runEverywhere('SET pg_keeper.keepalive_count = 30', '30000 3333');
      await runEverywhere('RESET pg_keeper.lease_ttl', '30000 20000');
      const wall = Date.now();
      await cluster.node('n1').server.query('alter system set pg_keeper.priority = 100');
      await cluster.node('n1').server.query('select pg_reload_conf()');
      const isReady = ({ worker }: TestNode): boolean =>
        worker.decisions(wall).some(({ reason }) => reason === 'master-ready');
      await until('there is a master', () => cluster.nodes.some(isReady), timeoutMs, 500);
    }),
  );

  cluster.step('pgkeeper set then takes the timeout over', async () => {
    const master = await cluster.untilMaster();
    await cluster.untilSettled(master.name, timeoutMs);
    const [, ...args] = manualBlock(page, 'set pg_keeper.keepalive_count=30').split(' ');
    await cluster.run(master, ...args);
    for (const node of cluster.nodes) {
      assert.equal(timesOf(node), '30000 20000');
      const sql = `select from pg_file_settings where name ~ 'keepalive_count|lease_ttl' and sourcefile ~ 'auto.conf'`;
      assert.deepEqual(await node.server.query(sql), []);
    }
  });
});
