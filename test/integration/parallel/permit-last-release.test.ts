/** Workers and modules of the last release beside the present ones, when the master's worker dies. */
import assert from 'node:assert/strict';
import { after, before, describe } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import type { TestNode } from '../../../src/testbed/cluster.js';
import { program } from '../../support/command-line.js';
import { gateFolder, whyNoGate } from '../../support/gate-module.js';
import { InstalledCluster } from '../../support/installed-cluster.js';
import { untilPermit, untilSpared } from '../../support/permit.js';
import { lastRelease, ReleasedProgram } from '../../support/released-program.js';
import { installation } from '../../support/setup-host.js';

const gate = gateFolder(installation);
const release = gate === null ? null : ReleasedProgram.build(lastRelease);
const skip = gate === null ? whyNoGate : release === null && 'it needs the git history';

describe(`permits beside release ${lastRelease}`, { skip }, () => {
  const oldGate = gateFolder(installation, release?.extension);
  const pathOf = (folder: string | null) => ({ dynamic_library_path: `${folder}:$libdir` });
  const cluster = new InstalledCluster({
    nodes: 3,
    installation,
    program,
    syncNames: 'ANY 1 (*)',
    settings: { ...pathOf(gate), 'pg_keeper.worker_grace': '10s' },
    settingsOf: { n1: pathOf(oldGate) },
  });
  before(() => cluster.create());
  after(() => cluster.remove().finally(() => release?.end()));
  const hasModuleFrom = async (folder: string | null, { server }: TestNode) =>
    (
      await server.query(`select where strpos(pg_read_file('/proc/self/maps'), $1) > 0`, [
        `${folder}/pg_keeper.so`,
      ])
    ).length > 0;

  cluster.step('the old module keeps its master until a new worker could take over', async () => {
    const [n1, n3] = [cluster.node('n1'), cluster.node('n3')];
    assert.ok(await hasModuleFrom(oldGate, n1));
    await untilSpared(n1.server);
    await n1.worker.kill();
    n3.server.freeze();
    await delay(14_000);
    assert.equal((await untilPermit(n1.server, 'in-use')).graceLeftMs, null);
    await n1.server.query('create table without_worker ()');
    n3.server.thaw();
    await (await cluster.untilMaster(n1)).server.query('table without_worker');
  });

  cluster.step('the new module ends its master for old workers', async () => {
    const master = await cluster.untilMaster();
    assert.ok(await hasModuleFrom(gate, master));
    for (const { worker } of cluster.nodes.filter((node) => node !== master)) {
      if (worker.isRunning()) await worker.stop();
      worker.program = release?.path ?? '';
      worker.start();
    }
    await cluster.untilSettled(master.name);
    await untilSpared(master.server);
    await master.worker.kill();
    await (await cluster.untilMaster(master)).server.query('table without_worker');
  });
});
