/** The master's worker stops or stalls just after it has given a permit, before any of its polls has shown that permit. */
import assert from 'node:assert/strict';
import { after, before, describe } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import type { TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { program } from '../../support/command-line.js';
import { gateFolder, whyNoGate } from '../../support/gate-module.js';
import { guardsOf, killGuards } from '../../support/guards.js';
import { InstalledCluster } from '../../support/installed-cluster.js';
import { permitOf, untilPermit, untilSpared } from '../../support/permit.js';
import { lastRelease, ReleasedProgram } from '../../support/released-program.js';
import { installation } from '../../support/setup-host.js';

const skip = gateFolder(installation) === null && whyNoGate;
const release = skip ? null : ReleasedProgram.build(lastRelease);
/** T is 5 s. */
const beyondDeadlineMs = 7000;
/** Before PostgreSQL 17, ALTER SYSTEM knows the setting only if a file has it. */
const settings = { 'pg_keeper.worker_grace': '60s' };

describe('a permit that the worker has not seen yet', { skip }, () => {
  const cluster = new InstalledCluster({ nodes: 3, installation, program, syncNames: 'ANY 1 (*)', settings });
  let n1: TestNode;
  before(async () => {
    await cluster.create();
    n1 = cluster.node('n1');
    await n1.server.query('create table t ()');
  });
  after(() => cluster.remove().finally(() => release?.end()));

  /** Withdraws the permit, and returns as soon as the server has the next. */
  async function untilNewPermit(): Promise<void> {
    await n1.server.query(`alter system set pg_keeper.worker_grace = 0`);
    await n1.server.query('select pg_reload_conf()');
    n1.worker.signal('SIGHUP');
    await untilPermit(n1.server, 'none');
    await delay(1500);
    await n1.server.query('alter system reset pg_keeper.worker_grace');
    await n1.server.query('select pg_reload_conf()');
    n1.worker.signal('SIGHUP');
    await until('n1 has a permit', async () => (await permitOf(n1.server)).state !== 'none', 30_000, 1);
  }

  /** The master commits without its worker, and keeps its server when the worker is back. */
  async function assertSpared(bringBack: () => void): Promise<void> {
    const session = await n1.server.connect();
    try {
      await delay(beyondDeadlineMs);
      await session.query('insert into t default values');
      bringBack();
      await untilPermit(n1.server, 'ready');
      await cluster.untilSettled('n1');
      await session.query('insert into t default values');
    } finally {
      await session.end().catch(() => undefined);
    }
  }

  cluster.step('spares the server of a worker that stops', async () => {
    // Now and then a poll falls into the few milliseconds before the signal.
    for (let round = 1; ; round++) {
      await untilNewPermit();
      const since = Date.now();
      assert.equal(await n1.worker.stop(), 0);
      const { msg } = await n1.worker.untilDecision('master-left', since);
      await assertSpared(() => n1.worker.start());
      if (msg.includes('has got no permit')) return;
      assert.ok(round < 5, 'the worker has seen its permit every time');
    }
  });

  cluster.step('spares the server of a worker that stalls', async () => {
    await untilNewPermit();
    n1.worker.freeze();
    await assertSpared(() => n1.worker.thaw());
  });

  async function startWorker(path: string): Promise<void> {
    const since = Date.now();
    n1.worker.program = path;
    n1.worker.start();
    await n1.worker.untilDecision('lease-kept', since);
  }

  if (release === null) return;
  for (const [title, ofGuard, ofWorker] of [
    ['a guard of the last release obeys the present worker', release.path, program],
    ['the present guard obeys a worker of the last release', program, release.path],
  ] as const)
    cluster.step(title, async () => {
      await n1.worker.stop();
      killGuards(n1);
      await startWorker(ofGuard);
      const guards = await until('a guard runs', () => guardsOf(n1).length === 1 && guardsOf(n1));
      await n1.worker.stop();
      await startWorker(ofWorker);
      await untilNewPermit();
      await untilSpared(n1.server);
      await n1.worker.stop();
      await assertSpared(() => n1.worker.start());
      assert.deepEqual(guardsOf(n1), guards);
    });
});
