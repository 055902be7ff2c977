/** Neither a slow shutdown nor a full server gets a healthy master killed. */
import assert from 'node:assert/strict';
import { after, before, describe } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import pg from 'pg';
import { keeperRole, type TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { type Outcome, pgkeeper } from '../../support/command-line.js';
import { FailoverCluster, keepaliveMs, stepsOn } from '../../support/failover-cluster.js';
import { holdBackend } from '../../support/held-backend.js';

/** A worker must be able to restart within T, also on a busy machine. */
const heartbeatMs = Math.max(2000, keepaliveMs);
const failoverTimeMs = 3 * heartbeatMs;

const run = ({ server }: TestNode, ...args: string[]): Promise<Outcome> =>
  pgkeeper([...args, '-d', server.conninfo(keeperRole)]);

const crashRecoveries = ({ server }: TestNode): number =>
  server.log().match(/database system was interrupted/g)?.length ?? 0;

/** Takes every connection that becomes free, as a superuser, so that no reserved one is left in any version. */
class GreedyPool {
  readonly #clients: pg.Client[] = [];
  readonly #done: Promise<unknown>;
  readonly #full = new Set<string>();
  #isOver = false;

  constructor(nodes: readonly TestNode[]) {
    this.#done = Promise.all(nodes.map((node) => this.#fill(node)));
  }

  async #fill({ name, server: { host, port } }: TestNode): Promise<void> {
    while (!this.#isOver) {
      const client = new pg.Client({ host, port, user: 'postgres', database: 'postgres' });
      client.on('error', () => undefined);
      try {
        await client.connect();
        this.#clients.push(client);
      } catch {
        this.#full.add(name);
        await delay(100);
      }
    }
  }

  get fullServers(): number {
    return this.#full.size;
  }

  async end(): Promise<void> {
    this.#isOver = true;
    await this.#done;
    await Promise.allSettled(this.#clients.map((client) => client.end()));
  }
}

describe('a healthy master', { concurrency: false }, () => {
  let three: FailoverCluster;

  before(async () => {
    three = await FailoverCluster.create({
      nodes: 3,
      keepaliveTime: `${heartbeatMs}ms`,
      syncNames: 'ANY 1 (n1, n2, n3)',
      settings: { 'pg_keeper.startup_grace': '1s' },
    });
    await three.untilStreamingBySlot();
  });

  after(() => three?.remove());

  const step = stepsOn(() => three);

  /** Runs a command while the shutdown of `node` takes longer than T. */
  async function withSlowShutdown(node: TestNode, ...args: string[]): Promise<Outcome> {
    await three.untilAllVote(node.name);
    const [recoveries, logged] = [crashRecoveries(node), node.server.log().length];
    const release = await holdBackend(node);
    const outcome = run(node, ...args);
    try {
      await until('the shutdown begins', () => /fast shutdown/.test(node.server.log().slice(logged)), 60_000);
      await delay(1.2 * failoverTimeMs);
    } finally {
      release();
    }
    await outcome;
    await three.untilWriting();
    assert.equal(crashRecoveries(node), recoveries);
    return outcome;
  }

  step('may take longer than T to shut down for a switchover', async () => {
    const { code, err } = await withSlowShutdown(three.node('n1'), 'switchover', 'n3');
    assert.equal(code, 0, err);
    assert.equal((await three.master()).name, 'n3');
    await three.assertNothingLost(three.node('n3'));
  });

  step('may take longer than T to shut down for a restart in place', async () => {
    const wall = Date.now();
    const { code, err } = await withSlowShutdown(three.node('n3'), 'restart', 'n3', '--in-place');
    assert.equal(code, 0, err);
    assert.equal((await three.master()).name, 'n3');
    assert.ok(
      !three
        .node('n3')
        .worker.decisions(wall)
        .some(({ reason }) => reason === 'server-retired'),
    );
  });

  step('stays master if its shutdown exceeds shutdown_timeout, which the message names', async () => {
    const master = three.node('n3');
    await three.untilAllVote('n3');
    await master.server.changeSettings({ 'pg_keeper.shutdown_timeout': '2s' });
    master.worker.signal('SIGHUP');
    await until('the worker has the setting', () => /settings changed/.test(master.worker.log()));
    const release = await holdBackend(master);
    const { code, err } = await run(master, 'switchover', 'n1').finally(release);
    assert.equal(code, 1, err);
    assert.match(err, /did not stop within\s+shutdown_timeout\s+\(2s\)/);
    await three.untilWriting();
    assert.equal((await three.master()).name, 'n3');
    await three.assertNothingLost(master);
    await master.server.changeSettings({ 'pg_keeper.shutdown_timeout': '30s' });
  });

  step('survives the restart of every worker while all servers are full, and can hand over', async () => {
    const { nodes } = three.cluster;
    const master = three.node('n3');
    await three.untilAllVote('n3');
    const recoveries = crashRecoveries(master);
    const session = await master.server.connect();
    const pool = new GreedyPool(nodes);
    const firstValue = async (sql: string): Promise<unknown> => (await session.query(sql)).rows[0]?.value;
    try {
      await until('every server is full', () => pool.fullServers === 3);
      for (const { worker } of nodes) {
        await worker.stop();
        // The pool takes the connections of that worker.
        await delay(300);
        const wall = Date.now();
        worker.start();
        await worker.untilDecision(worker === master.worker ? 'lease-kept' : 'standby-connected', wall);
      }
      // By now the guard would have killed a master without a lease.
      await delay(failoverTimeMs);
      const senders = `select count(*)::int as value from pg_stat_replication where application_name like 'pgk master:%'`;
      assert.equal(await firstValue(senders), 1);
      await session.query('create table written_while_full ()');
      const checked = await run(master, 'check', '--json');
      const { findings } = JSON.parse(checked.out) as {
        findings: readonly { level: string; topic: string; text: string }[];
      };
      const about = (topic: string) => findings.filter((one) => one.topic === topic);
      assert.deepEqual(
        about('lease').map(({ text }) => text),
        ['n3 holds 3 of 3 votes, 2 needed'],
      );
      assert.deepEqual(
        findings.filter(({ level }) => level === 'problem'),
        [],
      );
      assert.match(about('reachability')[0]?.text ?? '', /no free connection/);
      const moved = await run(master, 'switchover', 'n1');
      assert.equal(moved.code, 0, moved.err);
    } finally {
      await pool.end();
      await session.end().catch(() => undefined);
    }
    await three.untilWriting();
    assert.equal(crashRecoveries(master), recoveries);
    await three.assertNothingLost(three.node('n1'));
  });
});
