/** In each state, the flag, the view health and `explain` must name the node that a real crash then promotes. ROUNDS repeats them. */
import assert from 'node:assert/strict';
import { after, before } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import type { TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { program } from '../../support/command-line.js';
import { repeatWhileRefused } from '../../support/expected-refusal.js';
import { InstalledCluster } from '../../support/installed-cluster.js';
import { installation } from '../../support/setup-host.js';

const cluster = new InstalledCluster({
  nodes: 3,
  installation,
  program,
  syncNames: 'ANY 1 (*)',
  settings: { autovacuum: 'off' },
});
/** The standbys are in the order of their seqno. */
let [master, first, second] = [] as unknown as [TestNode, TestNode, TestNode];
const call = (sql: string) => master.server.query(`select pgkeeper.${sql}`);
const setZones = async (home: TestNode) => {
  for (const node of cluster.nodes)
    await call(`set_zone('${node.name}', '${node === master || node === home ? 'a' : 'b'}')`);
};

interface State {
  readonly enter: () => Promise<unknown>;
  readonly next: () => TestNode | null;
  readonly leave?: () => unknown;
}

const states: Record<string, State> = {
  'equal standbys': { enter: async () => undefined, next: () => first },
  'a higher priority': { enter: () => call(`set_priority('${second.name}', 200)`), next: () => second },
  'priority 0': { enter: () => call(`set_priority('${first.name}', 0)`), next: () => second },
  "the master's zone": { enter: () => setZones(second), next: () => second },
  maintenance: { enter: () => call(`set_maintenance('${first.name}', true)`), next: () => second },
  'a stopped worker': {
    enter: () => first.worker.stop(),
    next: () => second,
    leave: () => first.worker.start(),
  },
  'the highest priority without a worker': {
    enter: () => call(`set_priority('${second.name}', 200)`).then(() => second.worker.kill()),
    next: () => first,
    leave: () => second.worker.start(),
  },
  'a dead standby': {
    enter: () => cluster.switchOff(first),
    next: () => null,
    leave: () => first.worker.start(),
  },
  'a pause': {
    enter: () => cluster.run(master, 'pause'),
    next: () => null,
    leave: () => cluster.run(first, 'resume', '--master-is-down'),
  },
};

before(() => cluster.create());
after(() => cluster.remove());

async function reset(): Promise<void> {
  master = await cluster.untilMaster();
  await repeatWhileRefused(/was promoted, and is not the master yet/, () =>
    master.server.query(
      `select pgkeeper.set_priority(name, 100), pgkeeper.set_zone(name, null), pgkeeper.set_maintenance(name, false) from pgkeeper.node_info`,
    ),
  );
  await cluster.untilSettled(master.name);
  [first, second] = cluster.nodes.filter((node) => node !== master) as [TestNode, TestNode];
}

async function assertAnnounced(name: string | null): Promise<true> {
  const sql = `select can_fail_over, next_master, (select name from pgkeeper.node_info where is_nextmaster) as flagged from pgkeeper.health`;
  for (const { server, worker } of cluster.nodes)
    if (worker.isRunning())
      assert.deepEqual(await server.poll(sql), [
        { can_fail_over: name !== null, next_master: name, flagged: name },
      ]);
  return true;
}

for (let round = 0; round < Number(process.env['ROUNDS'] ?? 1); round++)
  for (const [title, { enter, next, leave }] of Object.entries(states))
    cluster.step(title, async () => {
      await reset();
      await enter();
      const name = next()?.name ?? null;
      await until(`${name} is announced`, () => assertAnnounced(name), 30_000, 300);
      assert.equal(JSON.parse((await cluster.attempt(master, 'explain', '--json')).text).would_promote, name);
      await cluster.switchOff(master);
      const promoted =
        name === null ? await delay(7000).then(() => cluster.master()) : await cluster.untilMaster(master);
      await leave?.();
      master.worker.start();
      assert.equal(promoted?.name ?? null, name);
    });
