/** Frozen, slow or full disks. Each node has one disk for pg_wal, and one for its data and logs. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import type { ClusterStatus } from '../../src/cluster/diagnosis/cluster-status.js';
import type { ReasonCode } from '../../src/core/model/reasons.js';
import { archiveDefaultFile } from '../../src/process/archive/archive-access.js';
import { isMarkedFenced } from '../../src/process/clean-stop.js';
import { Disk, type DiskPath } from '../../src/process/disk/disk.js';
import { countsAsEnded } from '../../src/process/kill.js';
import { readStat } from '../../src/process/process-stat.js';
import { serverProcesses } from '../../src/process/processes.js';
import { makeServers, type TestCluster, type TestNode } from '../../src/testbed/cluster.js';
import { until } from '../../src/testbed/until.js';
import { pgkeeper } from '../support/command-line.js';
import { failoverTimeMs } from '../support/failover-cluster.js';
import type { FaultScene } from '../support/fault-scene.js';
import { faultSuite, takenOver } from '../support/fault-suite.js';
import { LoopDisk, whyNoLoopDisks, whyNoThrottle } from '../support/loop-disk.js';
import { preparedServers } from '../support/prepared-servers.js';

const whyNot = whyNoLoopDisks();
const diskMb = 500;
const disks = new Map<string, LoopDisk>();
const placeNames: Readonly<Record<DiskPath, string>> = { wal: 'pg_wal', data: 'data directory' };

function diskOf({ name }: TestNode, place: DiskPath): LoopDisk {
  const disk = disks.get(`${name} ${place}`);
  assert.ok(disk !== undefined);
  return disk;
}

function makeDisks(folder: string): void {
  if (whyNot !== null) return;
  for (const name of ['n1', 'n2', 'n3']) {
    disks.set(`${name} data`, new LoopDisk(join(folder, name), diskMb));
    disks.set(`${name} wal`, new LoopDisk(join(folder, `${name}-wal`), diskMb));
  }
}

async function makeServersWithWalDisks(cluster: TestCluster, names: readonly string[]): Promise<void> {
  await (preparedServers().makeServers ?? makeServers)(cluster, names);
  if (whyNot !== null) return;
  for (const node of cluster.nodes) {
    await node.server.stop();
    const [link, target] = [join(node.server.dataDirectory, 'pg_wal'), join(diskOf(node, 'wal').path, 'wal')];
    execFileSync('mv', [link, target]);
    symlinkSync(target, link);
    await node.server.start();
  }
}

async function diskInStatus(asked: TestNode, node: TestNode): Promise<string | null | undefined> {
  const { out } = await pgkeeper(['status', '--json', '-d', asked.server.conninfo()]);
  return (JSON.parse(out) as ClusterStatus).nodes.find(({ name }) => name === node.name)?.disk;
}

/** Asserts that `status` and `check`, run on `asked`, report the disk problem of `node`. */
async function assertReported(asked: TestNode, node: TestNode, trouble: string, text: RegExp): Promise<void> {
  await until(`status reports ${trouble}`, async () => (await diskInStatus(asked, node)) === trouble);
  const { code, out } = await pgkeeper(['check', '-d', asked.server.conninfo()]);
  assert.match(out, text);
  assert.equal(code, 1);
}

async function untilEvent(scene: FaultScene, master: TestNode, code: ReasonCode): Promise<void> {
  const isThere = async () => (await scene.events(master)).some((event) => event.code === code);
  await until(`pgkeeper events shows ${code}`, isThere, 15_000, 300);
}

async function synchronousStandby({ master, cluster }: FaultScene): Promise<TestNode> {
  const sql = `select application_name as name from pg_stat_replication where sync_state = 'sync'`;
  const { name } = await until(
    'a standby is synchronous',
    async () => (await master.server.query<{ name: string }>(sql))[0],
  );
  return cluster.node(name);
}

faultSuite(
  'frozen, slow and full disks',
  {
    nodes: 3,
    syncNames: 'FIRST 1 (n1, n2, n3)',
    settings: { wal_keep_size: '64MB', max_wal_size: '96MB', min_wal_size: '32MB' },
    makeServers: makeServersWithWalDisks,
    prepare: makeDisks,
    dismantle: () => {
      for (const disk of disks.values()) disk.remove();
    },
  },
  (step) => {
    for (const place of ['wal', 'data'] as const) {
      step(`${placeNames[place]} of the master frozen`, { whyNot, quick: place === 'data' }, (scene) =>
        diskOf(scene.master, place).whileFrozen(async () => {
          scene.strike();
          const next = await scene.untilTakenOver();
          await assertReported(next, scene.master, 'stalled', /accepts no writes/);
          await untilEvent(scene, next, 'disk-stalled');
          return { master: 'another', codes: ['disk-stalled', 'server-retired', 'master-ready'] };
        }),
      );

      step(`${placeNames[place]} of the FIRST 1 standby frozen`, { whyNot }, async (scene) => {
        const standby = await synchronousStandby(scene);
        const receiver = () => standby.server.query('select pid from pg_stat_wal_receiver');
        const receiverBefore = await receiver();
        await diskOf(standby, place).whileFrozen(async () => {
          scene.strike();
          await assertReported(scene.master, standby, 'stalled', /accepts no writes/);
          await scene.lasting(failoverTimeMs);
          await scene.untilWriting(scene.master);
          // With its WAL on another disk, the standby may go on confirming commits.
          if (place === 'wal') assert.notEqual(await synchronousStandby(scene), standby);
        });
        await until(
          'status reports no disk problem',
          async () => (await diskInStatus(scene.master, standby)) === null,
        );
        assert.deepEqual(await receiver(), receiverBefore, 'a slow disk keeps its stream');
        return { master: 'same', codes: [] };
      });
    }

    step('both disks of the FIRST 1 standby frozen', { whyNot }, async (scene) => {
      const standby = await synchronousStandby(scene);
      await diskOf(standby, 'data').whileFrozen(() =>
        diskOf(standby, 'wal').whileFrozen(async () => {
          scene.strike();
          await scene.untilWriting(scene.master);
          assert.notEqual(await synchronousStandby(scene), standby);
        }),
      );
      return { master: 'same', codes: [] };
    });

    step(
      'data directory of a standby frozen while its worker has files to write',
      { whyNot },
      async (scene) => {
        const [standby] = scene.standbys as [TestNode];
        const file = join(standby.server.dataDirectory, archiveDefaultFile);
        await standby.worker.stop();
        rmSync(file);
        await diskOf(standby, 'data').whileFrozen(async () => {
          scene.strike();
          standby.worker.start();
          // The worker first asks its server for the settings, and that may wait for the disk until its timeout.
          await until(
            'the worker has started',
            () => readFileSync(`/proc/${standby.worker.pid}/cmdline`, 'utf8').startsWith('pg_keeper:'),
            30_000,
          );
          await scene.lasting(3000);
          assert.equal(await standby.worker.stop(), 0);
        });
        standby.worker.start();
        await until('the file is written', () => existsSync(file));
        return { master: 'same', codes: [] };
      },
    );

    step('both disks of the master frozen, and its worker restarted', { whyNot }, (scene) =>
      diskOf(scene.master, 'data').whileFrozen(() =>
        diskOf(scene.master, 'wal').whileFrozen(async () => {
          scene.strike();
          const next = await scene.untilTakenOver();
          assert.equal(await scene.master.worker.stop(), 0);
          scene.master.worker.start();
          await assertReported(next, scene.master, 'stalled', /accepts no writes/);
          return { master: 'another', codes: ['master-ready'] };
        }),
      ),
    );

    step(
      'data directory of the master frozen; it crashes, and a supervisor starts it',
      { whyNot },
      async (scene) => {
        const { server } = scene.master;
        const { expected, started } = await diskOf(scene.master, 'data').whileFrozen(async () => {
          scene.strike();
          server.kill();
          const expected = await takenOver(scene, ['server-retired', 'master-ready']);
          assert.ok(!isMarkedFenced(server.dataDirectory));
          const started = server.start().catch(() => undefined);
          await scene.lasting(1000);
          return { expected, started };
        });
        await started;
        assert.ok(existsSync(join(server.dataDirectory, 'standby.signal')));
        return expected;
      },
    );

    step('data directory of the master frozen, and its worker killed', { whyNot }, async (scene) => {
      const { server, worker } = scene.master;
      const expected = await diskOf(scene.master, 'data').whileFrozen(async () => {
        scene.strike();
        await worker.kill();
        const expected = await takenOver(scene, ['master-ready']);
        assert.ok(serverProcesses(server.dataDirectory).every(countsAsEnded));
        for (const { pid } of serverProcesses(server.dataDirectory)) assert.equal(readStat(pid)?.state, 'D');
        return expected;
      });
      await until('the guard has fenced the server', () => isMarkedFenced(server.dataDirectory));
      return expected;
    });

    step('pg_wal of the master frozen for half of T, three times', { whyNot }, async (scene) => {
      scene.strike();
      for (let i = 0; i < 3; i++) {
        await diskOf(scene.master, 'wal').whileFrozen(() => scene.lasting(1500));
        await scene.lasting(500);
      }
      assert.equal(scene.decided('disk-stalled'), 0);
      return { master: 'same', codes: [] };
    });

    step(
      'pg_wal of the master saturated: a write takes longer than T',
      { whyNot: whyNot ?? whyNoThrottle() },
      async (scene) => {
        const { server, worker } = scene.master;
        const pids = [
          worker.pid ?? 0,
          process.pid,
          ...serverProcesses(server.dataDirectory).map(({ pid }) => pid),
        ];
        await diskOf(scene.master, 'wal').whileSaturated(pids, Math.ceil(failoverTimeMs / 500), async () => {
          scene.strike();
          await scene.lasting(1000);
          const { startedAt, done } = new Disk(server.dataDirectory).write('wal');
          await done;
          assert.ok(performance.now() - startedAt > failoverTimeMs, 'the disk is slow enough for this case');
          await scene.lasting(6000);
        });
        assert.equal(scene.decided('disk-stalled'), 0);
        return { master: 'same', codes: [] };
      },
    );

    step('disk of pg_wal of the master full', { whyNot }, (scene) =>
      diskOf(scene.master, 'wal').whileFull(async () => {
        scene.strike();
        const sql = `select pg_logical_emit_message(false, 'x', 'x'), pg_switch_wal()`;
        // The server panics when it has used up its recycled segments.
        await until('the master fails', () =>
          scene.master.server.query(sql).then(
            () => false,
            () => true,
          ),
        );
        const next = await scene.untilTakenOver();
        await assertReported(next, scene.master, 'full', /the disk of pg_wal on \w+ is full/);
        await untilEvent(scene, next, 'disk-full');
        return { master: 'another', codes: ['disk-full', 'master-ready'] };
      }),
    );
  },
);
