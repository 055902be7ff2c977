/** A cluster of release 0.6.0 gets its permit, while the standbys keep their workers. */
import assert from 'node:assert/strict';
import { after, before, describe } from 'node:test';
import { until } from '../../../src/testbed/until.js';
import { program } from '../../support/command-line.js';
import { gateFolder, gateSettings, whyNoGate } from '../../support/gate-module.js';
import { guardsOf } from '../../support/guards.js';
import { InstalledCluster } from '../../support/installed-cluster.js';
import { assertStays, permitOf } from '../../support/permit.js';
import { ReleasedProgram } from '../../support/released-program.js';
import { installation } from '../../support/setup-host.js';

const gate = gateFolder(installation);
const release = gate === null ? null : ReleasedProgram.build('0.6.0');
const skip = gate === null ? whyNoGate : release === null && 'it needs the git history';

describe('permits beside release 0.6.0', { skip }, () => {
  const cluster = new InstalledCluster({
    nodes: 3,
    installation,
    program: release?.path ?? '',
    syncNames: 'ANY 1 (*)',
    settings: gateSettings(gate ?? ''),
  });
  before(() => cluster.create());
  after(() => cluster.remove().finally(() => release?.end()));
  const grace = ['--worker-grace', '25s'];

  cluster.step('an old worker gives no permit, and a new one replaces its guard', async () => {
    const n1 = cluster.node('n1');
    assert.equal((await permitOf(n1.server)).state, 'none');
    const old = await until('a guard runs', () => guardsOf(n1)[0]);
    await n1.worker.stop();
    n1.worker.program = program;
    n1.worker.start(grace);
    await until('a new guard runs', () => guardsOf(n1).length === 1 && guardsOf(n1)[0] !== old);
  });

  cluster.step('the master stays without its worker, and the next worker keeps the guard', async () => {
    const n1 = cluster.node('n1');
    const guards = guardsOf(n1);
    await assertStays(n1.server, async () => {
      await n1.worker.kill();
      await n1.worker.untilDecision('guard-spares-server', Date.now());
      await n1.server.query('create table without_worker ()');
      n1.worker.start(grace);
    });
    await cluster.untilSettled('n1');
    assert.deepEqual(guardsOf(n1), guards);
  });

  cluster.step("the old workers' polls make worker_grace run, and one of them takes over", async () => {
    const n1 = cluster.node('n1');
    await n1.worker.kill();
    await until('worker_grace runs', async () => (await permitOf(n1.server)).graceLeftMs !== null);
    await (await cluster.untilMaster(n1)).server.query('table without_worker');
  });
});
