/** A cluster that is made with add_node, and with no setting about replication, is as safe as one from init. */
import assert from 'node:assert/strict';
import { appendFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { keeperRole, type TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { pgkeeper, program } from '../../support/command-line.js';
import { FailoverCluster, stepsOn } from '../../support/failover-cluster.js';
import { gateFolder } from '../../support/gate-module.js';
import { ReleasedProgram } from '../../support/released-program.js';
import { installation } from '../../support/setup-host.js';

/** The master's worker reads the configuration files every 5 s. */
const readOfFilesMs = 6000;

const run = ({ server }: TestNode, ...words: readonly string[]): ReturnType<typeof pgkeeper> =>
  pgkeeper([...words, '-d', server.conninfo(keeperRole)]);

async function syncOf({ server }: TestNode): Promise<string> {
  const sql = `select sync_needed || ' of ' || sync_wish as sync from pgkeeper.cluster_state`;
  return String((await server.poll(sql))[0]?.['sync']);
}

const untilSync = (master: TestNode, sync: string): Promise<unknown> =>
  until(`commits wait for ${sync}`, async () => (await syncOf(master)) === sync, 45_000);

async function addNode(cluster: FailoverCluster, name: string): Promise<void> {
  const master = await cluster.master();
  const { server, worker } = await cluster.addServer(name);
  await server.copyOf(master.server, keeperRole);
  await server.start();
  worker.start();
  await cluster.cluster.register(name, master.server);
  await cluster.cluster.untilSettled(master.name);
}

describe('a new cluster from add_node', { concurrency: false }, () => {
  let three: FailoverCluster;
  before(async () => {
    three = await FailoverCluster.create({ nodes: 3 });
    await three.untilAllVote('n1');
  });
  after(() => three.remove());
  const step = stepsOn(() => three);

  step('acknowledges no commit that the standbys lack, and loses none in a failover', async () => {
    const old = three.node('n1');
    await untilSync(old, '1 of ANY 1 (*)');
    await three.untilStreamingBySlot();
    assert.equal((await run(old, 'check')).code, 0);
    const senders = await old.server.query<{ pid: number }>('select pid from pg_stat_replication');
    for (const { pid } of senders) process.kill(pid, 'SIGSTOP');
    await delay(300);
    const master = await three.crash(old);
    await three.assertNothingLost(master);
    await three.untilAllVote(master.name);
    await untilSync(master, '1 of ANY 1 (*)');
  });

  if (gateFolder(installation) !== null)
    step('does not lose the commit gate to a later line, an include or ALTER SYSTEM', async () => {
      const master = await three.master();
      const { name, server } = three.cluster.nodes.find((node) => node !== master) ?? assert.fail();
      const file = join(server.dataDirectory, 'postgresql.conf');
      const line = "shared_preload_libraries = 'auto_explain'\n";
      writeFileSync(join(server.dataDirectory, 'more.conf'), line, { mode: 0o644 });
      for (const edit of [
        () => appendFileSync(file, line),
        () => appendFileSync(file, "include 'more.conf'\n"),
        () => server.query('alter system set shared_preload_libraries = auto_explain'),
      ]) {
        await edit();
        const check = await run(master, 'check');
        assert.match(check.out, new RegExp(`^PROBLEM +${name}.*lacks pg_keeper`, 'm'));
        assert.equal(check.code, 1);
        const restart = await run(master, 'restart');
        assert.match(restart.err, new RegExp(`${name} would start without the commit gate`));
        assert.equal(restart.code, 4);
        const advised =
          /pgkeeper set '(shared_preload_libraries=.*)'/.exec(check.out)?.[1] ?? assert.fail(check.out);
        assert.equal(advised, 'shared_preload_libraries=auto_explain, pg_keeper');
        assert.equal((await run(master, 'set', advised)).code, 0);
        assert.equal((await run(master, 'restart', name, '--dry-run')).code, 0);
      }
      assert.equal((await run(master, 'set', 'pg_keeper.gate=off', 'shared_preload_libraries=')).code, 0);
      assert.equal((await run(master, 'restart', name, '--dry-run')).code, 0);
      assert.equal(
        (await run(master, 'set', 'pg_keeper.gate=on', 'shared_preload_libraries=pg_keeper')).code,
        0,
      );
    });

  step('waits for two standbys once it has five nodes, and for one when they have left', async () => {
    await three.writer.stop();
    const master = await three.master();
    for (const name of ['n4', 'n5']) await addNode(three, name);
    await untilSync(master, '2 of ANY 2 (*)');
    assert.equal((await run(master, 'del-node', 'n5')).code, 0);
    await untilSync(master, '1 of ANY 1 (*)');
  });

  step("yields to the user's list and to auto_sync = off", async () => {
    const master = await three.master();
    const alter = async (clause: string): Promise<void> => {
      await master.server.query(`alter system ${clause}`);
      await master.server.query('select pg_reload_conf()');
    };
    await alter(`set synchronous_standby_names = 'ANY 2 (*)'`);
    await untilSync(master, '2 of ANY 2 (*)');
    await master.worker.stop();
    master.worker.start();
    await delay(readOfFilesMs);
    assert.equal(await syncOf(master), '2 of ANY 2 (*)');
    await master.server.changeSettings({ 'pg_keeper.auto_sync': 'off' });
    await untilSync(master, '0 of ');
  });
});

const release = ReleasedProgram.build('0.9.0');

describe('an asynchronous cluster of 0.9.0', {
  concurrency: false,
  skip: release === null && 'it needs the git history',
}, () => {
  let old: FailoverCluster;
  before(async () => {
    assert.ok(release);
    old = await FailoverCluster.create({ nodes: 3, program: release.path, release });
  });
  after(() => old.remove().finally(() => release?.end()));
  const step = stepsOn(() => old);

  step('stays so through an upgrade and a failover, and check fails until somebody has chosen', async () => {
    for (const name of ['n3', 'n2', 'n1']) {
      const { worker } = old.node(name);
      await worker.stop();
      worker.program = program;
      worker.start();
      await old.untilAllVote('n1');
    }
    const migrated = await pgkeeper(['migrate', '-d', old.node('n1').server.conninfo('postgres')]);
    assert.equal(migrated.code, 0, migrated.err);
    const master = await old.crash(old.node('n1'));
    await old.untilAllVote(master.name);
    await delay(readOfFilesMs);
    assert.equal(await syncOf(master), '0 of ');
    const check = await run(master, 'check');
    assert.match(check.out, /^PROBLEM.*synchronous replication is off.*auto_sync=on\n.*auto_sync=off$/ms);
    assert.equal(check.code, 1);
    assert.equal((await run(master, 'set', 'pg_keeper.auto_sync=off')).code, 0);
    assert.doesNotMatch((await run(master, 'check')).out, /auto_sync=off/);
    assert.equal((await run(master, 'set', 'pg_keeper.auto_sync=on')).code, 0);
    await untilSync(master, '1 of ANY 1 (*)');
  });
});
