/** A host boots: systemd runs `pgkeeper fence-after-boot`, then starts the server, then the worker. */
import assert from 'node:assert/strict';
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { markUnfinished } from '../../../src/process/copy/unfinished-data.js';
import type { TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { pgkeeper } from '../../support/command-line.js';
import { FailoverCluster, stepsOn } from '../../support/failover-cluster.js';
import { losePower } from '../../support/guards.js';
import { assertNoneAcknowledged, assertSafe } from '../../support/safety.js';
import { startKilled } from '../../support/start-killed.js';

const isLinux = process.platform === 'linux';

const bootFile = ({ server }: TestNode) => join(server.dataDirectory, 'pgkeeper.boot');

/** Simulates a reboot by changing the boot ID that the worker recorded. */
function simulateReboot(node: TestNode): void {
  const kept = JSON.parse(readFileSync(bootFile(node), 'utf8')) as { readonly boot: string };
  assert.ok(kept.boot, 'the worker has recorded the boot ID');
  writeFileSync(bootFile(node), JSON.stringify({ ...kept, boot: 'the one before' }));
}

describe('pgkeeper fence-after-boot', {
  concurrency: false,
  skip: isLinux ? false : 'it needs Linux',
}, () => {
  let three: FailoverCluster;

  before(async () => {
    three = await FailoverCluster.create({ nodes: 3, syncNames: '' });
  });

  after(async () => {
    await three.remove();
  });

  const step = stepsOn(() => three);

  /** Does what the server's systemd unit does at boot. */
  async function boot(node: TestNode): Promise<string> {
    await until('all server processes have exited', () => !node.server.isRunning());
    const fenced = await pgkeeper(['fence-after-boot', '-D', node.server.dataDirectory]);
    assert.equal(fenced.code, 0, fenced.err);
    await startKilled(node.server);
    return fenced.err;
  }

  step('a master that lost power starts as a standby, and follows the new master', async () => {
    const old = await three.master();
    await three.untilAllVote(old.name);
    await three.untilFollowedAtOnce(old);
    const since = performance.now();
    await losePower(old);
    const next = await three.untilTakenOver(old, since);
    const pinned = three.pin(old);
    simulateReboot(old);
    assert.match(await boot(old), /starts as a standby/);
    const [row] = await old.server.query<{ standby: boolean }>('select pg_is_in_recovery() as standby');
    assertSafe(row?.standby === true, 'the deposed master is writable before its worker runs');
    old.worker.start();
    await three.cluster.untilSettled(next.name);
    assertNoneAcknowledged(pinned.acknowledged);
  });

  step('after all hosts reboot, the same node is master again and no commit is lost', async () => {
    const master = await three.master();
    await three.untilAllVote(master.name);
    await three.writer.stop();
    const { acknowledged } = three.writer;
    assert.ok(acknowledged.length > 0);
    await Promise.all(three.cluster.nodes.map(losePower));
    for (const node of three.cluster.nodes) {
      simulateReboot(node);
      await boot(node);
    }
    for (const { worker } of three.cluster.nodes) worker.start();
    const again = await until('a node is master', () => three.cluster.master(), 60_000);
    assert.equal(again.name, master.name, 'the former master has the newest data');
    await three.cluster.untilSettled(again.name);
    await three.assertNothingLost(again);
  });

  step('a server keeps its role if its worker has run since the last boot', async () => {
    const master = await three.master();
    const { server, worker } = master;
    await three.untilAllVote(master.name);
    // Kill the guard too. At its deadline it would kill a server that is slow to start.
    await losePower(master);
    assert.match(await boot(master), /nothing to do: its worker has managed this server since the last boot/);
    const [row] = await server.query<{ standby: boolean }>('select pg_is_in_recovery() as standby');
    assert.equal(row?.standby, false);
    worker.start();
    await until('a node is master', () => three.cluster.master(), 60_000);
  });

  step(
    'a half-rewound server starts as a standby, and its worker replaces it with a fresh copy',
    async () => {
      const master = await three.master();
      await three.untilAllVote(master.name);
      const { server, worker } = master;
      await losePower(master);
      // This marker file remains after a power loss during pg_rewind.
      markUnfinished(server.dataDirectory, {
        what: 'rewind',
        source: 'n0:1',
        since: new Date().toISOString(),
      });
      rmSync(bootFile(master), { force: true });
      assert.match(await boot(master), /it starts as a standby/);
      const [row] = await server.query<{ standby: boolean }>('select pg_is_in_recovery() as standby');
      assert.equal(row?.standby, true);
      const wall = Date.now();
      worker.start();
      const { fields } = await worker.untilDecision('server-started', wall, 60_000);
      assert.match(String(fields['detail']), /fresh copy/);
      await three.cluster.untilSettled((await three.master()).name);
    },
  );

  step('a standby and a node in maintenance are not fenced, and a wrong directory is refused', async () => {
    const master = await three.master();
    await three.untilAllVote(master.name);
    const standby = three.cluster.nodes.find(({ name }) => name !== master.name) as TestNode;
    simulateReboot(standby);
    const outcome = await pgkeeper(['fence-after-boot', '-D', standby.server.dataDirectory]);
    assert.match(outcome.err, /nothing to do: standby\.signal is there/);
    await pgkeeper(['maintenance', standby.name, 'on', '-d', master.server.conninfo()]);
    await until('the worker has removed the boot file', () => !existsSync(bootFile(standby)));
    const wrong = await pgkeeper(['fence-after-boot', '-D', three.cluster.folder]);
    assert.equal(wrong.code, 2);
    assert.match(wrong.err, /is not a data directory of PostgreSQL/);
  });
});
