/**
 * Synchronous replication off. Rows that only the old master had may be lost, so losses are counted but
 * allowed. Two masters must never acknowledge at the same time, except at the moment when a frozen master
 * resumes. The cluster has no commit gate, which would hide a late kill.
 */
import assert from 'node:assert/strict';
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { until } from '../../src/testbed/until.js';
import { keepaliveMs } from '../support/failover-cluster.js';
import type { FaultScene } from '../support/fault-scene.js';
import { faultSuite, takenOver } from '../support/fault-suite.js';
import { guardsOf } from '../support/guards.js';
import { whyNoFirewall } from '../support/hosts.js';

/** Waits until `phase` (0 to 1) of the interval between two polls of the master's worker has passed. */
async function untilPhase(scene: FaultScene, phase: number): Promise<void> {
  const heartbeatMs = keepaliveMs / 2;
  const [row] = await scene.standby(0).server.query<{ at: number }>(
    `select extract(epoch from max(state_change))::float8 * 1000 as at from pg_stat_activity
      where application_name like 'pgk master:%'`,
  );
  const sincePollMs = Date.now() - (row?.at ?? 0);
  await delay(((1 + phase) * heartbeatMs - (sincePollMs % heartbeatMs)) % heartbeatMs);
}

faultSuite(
  'synchronous replication off, without the gate',
  { nodes: 3, syncNames: '', gate: false },
  (step) => {
    step('sync off: master cut off from all, packets dropped', {}, async (scene) => {
      scene.strike();
      scene.hosts.isolate(scene.master.name);
      return takenOver(scene, ['master-suspected', 'master-ready', 'lease-lapsed']);
    });

    step(
      'sync off: master cut off from all, connections refused (TCP reset)',
      { quick: true, whyNot: whyNoFirewall() },
      async (scene) => {
        scene.strike();
        scene.hosts.isolate(scene.master.name, (a, b) => scene.hosts.refuse(a, b));
        return takenOver(scene, ['master-ready', 'lease-lapsed']);
      },
    );

    step('sync off: one-way cut: all packets from the master are dropped', {}, async (scene) => {
      scene.strike();
      for (const { name } of scene.standbys) scene.hosts.cutOneWay(scene.master.name, name);
      return takenOver(scene, ['master-ready', 'lease-lapsed']);
    });

    step('sync off: one-way cut: all packets to the master are dropped', {}, async (scene) => {
      scene.strike();
      for (const { name } of scene.standbys) scene.hosts.cutOneWay(name, scene.master.name);
      return takenOver(scene, ['master-ready', 'lease-lapsed']);
    });

    step('sync off: master frozen for 1 s: shorter than the lease', {}, async (scene) => {
      await scene.freezeFor([scene.master], 1000);
      return { master: 'same', codes: [] };
    });

    step('sync off: master cut off for 1.2 s, at five phases of the renewal', {}, async (scene) => {
      const { hosts, master } = scene;
      scene.strike();
      for (const phase of [0.1, 0.3, 0.5, 0.7, 0.9]) {
        await untilPhase(scene, phase);
        const lasted = scene.lasting(1200);
        hosts.isolate(master.name);
        await lasted;
        hosts.isolate(master.name, (a, b) => hosts.endCut(a, b));
        await scene.lasting(1500);
        assert.equal(scene.decided('lease-lapsed'), 0, `the lease survives a cut at phase ${phase}`);
        await scene.untilWhole();
      }
      return { master: 'same', codes: [] };
    });

    step('sync off: worker stalled until the standbys block the renewal of its lease', {}, async (scene) => {
      const { worker } = scene.master;
      const noticeSql = `select from pg_locks where locktype = 'advisory' and objsubid = 2 and mode = 'ShareLock'`;
      scene.strike();
      worker.freeze();
      await until('both standbys hold the notice lock', async () => {
        const found = await Promise.all(scene.standbys.map(({ server }) => server.query(noticeSql)));
        return found.every((rows) => rows.length > 0);
      });
      worker.thaw();
      return { master: 'same', codes: ['under-notice'] };
    });

    step('sync off: worker killed and not restarted; the guard kills the server', {}, async (scene) => {
      scene.strike();
      await scene.master.worker.kill();
      return takenOver(scene, ['master-ready']);
    });

    step('sync off: worker stalled until the guard kills the server', {}, async (scene) => {
      scene.strike();
      scene.master.worker.freeze();
      return takenOver(scene, ['master-ready']);
    });

    step(
      'sync off: worker stalled until the guard kills the server, which then fails to start',
      {},
      async (scene) => {
        const { server, worker } = scene.master;
        const path = join(server.dataDirectory, 'postgresql.conf');
        scene.strike();
        worker.freeze();
        await until('the guard has killed the server', () => !server.isRunning());
        const settings = readFileSync(path, 'utf8');
        appendFileSync(path, 'no_such_setting = 1\n');
        const thawedAt = Date.now();
        worker.thaw();
        try {
          await scene.untilWriting(await scene.untilTakenOver());
          // The failover may finish before the restarting server has read the file.
          await worker.untilDecision('server-start-failed', thawedAt);
        } finally {
          writeFileSync(path, settings);
        }
        return { master: 'another', codes: ['server-start-failed', 'master-ready'] };
      },
    );

    step('sync off: worker killed, and the host cut off', {}, async (scene) => {
      scene.strike();
      await scene.master.worker.kill();
      scene.hosts.isolate(scene.master.name);
      return takenOver(scene, ['master-ready']);
    });

    step('sync off: worker and guard stalled for 6 s', {}, async (scene) => {
      scene.strike();
      for (const pid of guardsOf(scene.master)) process.kill(pid, 'SIGSTOP');
      scene.master.worker.freeze();
      await scene.lasting(6000);
      return { master: 'either', codes: ['lease-lapsed'] };
    });

    step('sync off: master’s server crashes', {}, async (scene) => {
      await scene.crashMaster('server');
      return takenOver(scene, ['master-crashed', 'master-ready']);
    });

    step('sync off: master frozen until 2 s after the failover', {}, async (scene) => {
      scene.strike();
      scene.freeze(scene.master);
      const expected = await takenOver(scene, ['master-suspected', 'master-ready', 'lease-lapsed']);
      // The master resumes with a commit in progress. It is killed as soon as its guard or worker runs.
      return { ...expected, mayOverlap: true };
    });
  },
);
