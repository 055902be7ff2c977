/** A paused master is starved for longer than T, before its new worker can rely on the pause. */
import assert from 'node:assert/strict';
import { after, describe } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { readPidFile } from '../../../src/process/pid-file.js';
import { serverProcesses, signalProcess } from '../../../src/process/processes.js';
import { until } from '../../../src/testbed/until.js';
import { program } from '../../support/command-line.js';
import { InstalledCluster } from '../../support/installed-cluster.js';
import { installation } from '../../support/setup-host.js';
import { UpgradeScene, whyNoUpgrade } from '../../support/upgrade-scene.js';

describe('the new master of a major upgrade', { skip: whyNoUpgrade }, () => {
  const scene = new UpgradeScene();
  const { n1 } = scene;
  after(() => scene.remove());

  scene.step('keeps its server, and the upgrade ends', async () => {
    await scene.begin();
    await scene.complete();
    await scene.forgetColumnVersions(n1);
    const command = scene.startUpgrade(n1);
    await scene.untilPhase(n1, 'finishing');
    const heldSql = `select from pgkeeper.cluster_plan
      where pause <> 'off' and current_setting('synchronous_standby_names') = 'pgkeeper_hold'`;
    await until('n1 waits for its votes', async () => (await n1.query(heldSql)).length > 0);
    await delay(300);
    const { pid } = readPidFile(n1.data);
    const starved = [...serverProcesses(n1.data).map((one) => one.pid)];
    for (const one of starved) signalProcess(one, 'SIGSTOP');
    await delay(12_000);
    for (const one of starved) signalProcess(one, 'SIGCONT');
    assert.equal(readPidFile(n1.data).pid, pid, 'n1 keeps its server');
    assert.equal(await command.ended, 0, command.out());
    assert.equal(await scene.untilSettled(), n1);
    assert.equal(readPidFile(n1.data).pid, pid, 'n1 keeps its server');
    await scene.assertNothingLost(n1);
  });
});

describe('a paused master with sync off and without the commit gate', () => {
  const cluster = new InstalledCluster({ nodes: 3, installation, program, syncNames: '', gate: false });
  after(() => cluster.remove());

  cluster.step('has to be killed, and is started again', async () => {
    await cluster.create();
    const n1 = cluster.node('n1');
    assert.deepEqual(await n1.server.query('show shared_preload_libraries'), [
      { shared_preload_libraries: 'pg_stat_statements' },
    ]);
    await cluster.run(n1, 'pause');
    await n1.worker.stop();
    await n1.server.restart();
    const since = Date.now();
    n1.worker.start();
    await n1.worker.untilDecision('cluster-paused', since);
    // The claim begins with the next poll, and waits lease_ttl for the vote of the restarted server.
    await delay(500);
    n1.server.freeze();
    await n1.worker.untilDecision('server-retired', since);
    assert.equal(await cluster.untilMaster(), n1);
  });
});
