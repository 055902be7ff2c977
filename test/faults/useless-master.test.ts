/** A master that runs and streams, but serves no new client. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { serverProcesses } from '../../src/process/processes.js';
import { until } from '../../src/testbed/until.js';
import type { FaultScene } from '../support/fault-scene.js';
import { takenOver } from '../support/fault-suite.js';
import { killGuards } from '../support/guards.js';
import { whyNoFirewall } from '../support/hosts.js';
import { untilSpared } from '../support/permit.js';
import { permitSuite, stillWrites } from '../support/permit-faults.js';

/** Applies an option of prlimit to the postmaster, as the server's owner. */
function limit({ master: { server } }: FaultScene, option: (pid: number) => string): void {
  const { uid, gid } = statSync(server.dataDirectory);
  const pid = parseInt(readFileSync(join(server.dataDirectory, 'postmaster.pid'), 'utf8'), 10);
  assert.equal(spawnSync('prlimit', [`--pid=${pid}`, option(pid)], { uid, gid }).status, 0);
}

const presentSize = (pid: number): number =>
  1024 * Number(/VmSize:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]);

permitSuite('a master from init that serves no new client', { 'pg_keeper.worker_grace': '15s' }, (step) => {
  for (const hasWorker of [true, false])
    step(
      `only its streams reach it, ${hasWorker ? 'with' : 'without'} its worker`,
      { whyNot: whyNoFirewall() },
      async (scene) => {
        const { name, server, worker } = scene.master;
        await untilSpared(server);
        const sql = `select client_port as port from pg_stat_replication join pg_replication_slots on active_pid = pid`;
        const streams = await until('both standbys use their slots', async () => {
          const rows = await server.poll<{ port: number }>(sql);
          return rows.length === 2 && rows;
        });
        if (!hasWorker) await worker.kill();
        scene.strike();
        scene.hosts.dropAllBut(
          name,
          streams.map(({ port }) => port),
        );
        await stillWrites(scene, 5500);
        return takenOver(scene, ['master-ready']);
      },
    );

  step('its worker and its guard are dead, and its permit is spent', { quick: true }, async (scene) => {
    const { server, worker } = scene.master;
    await untilSpared(server);
    scene.strike();
    worker.killNow();
    killGuards(scene.master);
    await worker.kill();
    const expected = await takenOver(scene, ['master-ready']);
    assert.deepEqual(serverProcesses(server.dataDirectory), []);
    assert.ok(existsSync(join(server.dataDirectory, 'standby.signal')));
    return expected;
  });

  const limits: Record<string, (pid: number) => string> = {
    'it may start no process': () => '--nproc=1:',
    "it gets no more memory, and its worker's session ends": (pid) => `--as=${presentSize(pid)}:`,
  };
  for (const [title, option] of Object.entries(limits))
    step(title, {}, async (scene) => {
      const { server } = scene.master;
      await untilSpared(server);
      const session = await server.connect();
      scene.strike();
      limit(scene, option);
      if (title.endsWith('session ends'))
        await session.query(
          `select pg_terminate_backend(pid) from pg_stat_activity where application_name like 'pgk master:%'`,
        );
      await session.end();
      await assert.rejects(server.query('select'));
      await stillWrites(scene, 40_000);
      return takenOver(scene, ['server-unusable', 'master-ready']);
    });
});
