/**
 * No fault, only an application that takes all it can get. The master must stay. The load lasts for
 * PGKEEPER_SATURATION_SECONDS, 60 by default.
 */
import assert from 'node:assert/strict';
import { setTimeout as delay } from 'node:timers/promises';
import type { TestNode } from '../../src/testbed/cluster.js';
import { until } from '../../src/testbed/until.js';
import type { FaultScene } from '../support/fault-scene.js';
import { type Case, faultSuite } from '../support/fault-suite.js';
import { Saturation, whyNoSaturation } from '../support/saturation.js';

const seconds = Number(process.env['PGKEEPER_SATURATION_SECONDS'] ?? 60);
assert.ok(seconds > 0, 'set PGKEEPER_SATURATION_SECONDS to a positive number, such as 600');

// `npm run faults` keeps the servers of other files in memory.
const disk = '/var/tmp';
process.env['TMPDIR'] = disk;

/** Runs `during` and asserts that the master's server was neither killed nor restarted meanwhile. */
async function undisturbed(scene: FaultScene, during: () => Promise<void>): Promise<void> {
  const startOf = () => scene.master.server.query('select pg_postmaster_start_time()::text');
  const before = await startOf();
  scene.strike();
  await during();
  assert.equal(scene.decided('guard-ends-server'), 0, 'no guard killed a server');
  assert.deepEqual(await startOf(), before, 'the master was not restarted');
}

/** Takes session-level advisory locks, and each one that becomes free, until `ms` have passed. */
async function fillLockTable({ server }: TestNode, ms: number): Promise<void> {
  const client = await server.connect();
  try {
    const end = performance.now() + ms;
    while (performance.now() < end) {
      const locking = client.query('select count(pg_try_advisory_lock(g)) from generate_series(1, 100000) g');
      await assert.rejects(locking, { code: '53200' });
      await delay(100);
    }
    await client.query('select pg_advisory_unlock_all()');
  } finally {
    await client.end();
  }
}

function saturation(step: Case): void {
  step('processors and disk saturated', { whyNot: whyNoSaturation(disk) }, async (scene) => {
    await undisturbed(scene, async () => {
      const load = new Saturation(scene.cluster.folder, scene.master.server);
      await delay(seconds * 1000).finally(() => load.end());
      assert.deepEqual(load.failures, [], 'the application saw no error');
    });
    return { master: 'same', codes: [] };
  });
}

/** T is 3 s, however slow the machine is. */
const cluster = { nodes: 3, keepaliveTime: '1s', keepaliveCount: 3 };

faultSuite('a greedy application without synchronous replication', { ...cluster, syncNames: '' }, saturation);

faultSuite('a greedy application on three hosts', { ...cluster, syncNames: 'ANY 1 (n1, n2, n3)' }, (step) => {
  for (const where of ['the master', 'every server'] as const) {
    step(`lock table of ${where} full for 8 s`, {}, async (scene) => {
      const nodes = where === 'the master' ? [scene.master] : scene.cluster.nodes;
      await undisturbed(scene, async () => {
        await Promise.all(nodes.map((node) => fillLockTable(node, 8000)));
        await until('the master accepts a connection', () => scene.master.server.query('select'));
      });
      assert.equal(scene.decided('server-lost'), 0, 'every worker kept its local session');
      assert.equal(scene.decided('lease-lapsed'), 0, 'the master kept its lease');
      return { master: 'same', codes: [] };
    });
  }

  saturation(step);
});
