/** The master is lost while another node still needs a rewind or a copy. Commits wait until that node follows. */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { copyFrom } from '../../src/process/copy/base-copy.js';
import { copyFolderOf } from '../../src/process/copy/unfinished-data.js';
import { knownNodes } from '../../src/process/known-nodes.js';
import { freshFolder } from '../../src/testbed/owned-folder.js';
import { until } from '../../src/testbed/until.js';
import { failoverTimeMs } from '../support/failover-cluster.js';
import type { FaultScene } from '../support/fault-scene.js';
import { type Expected, faultSuite } from '../support/fault-suite.js';
import { oldMasterReturns, promotedStandbyReturns, type SecondFault } from '../support/second-faults.js';
import { whyNoSlowLinks } from '../support/slow-link.js';

/** Writes resume while the dead master stays down, and the rejoin does not wait for it. */
async function resumesWithoutDead(scene: FaultScene, fault: SecondFault): Promise<Expected> {
  const { returning, dead, survivor, bootedAt } = fault;
  await scene.untilWriting(survivor);
  assert.ok(!dead.server.isRunning(), `${dead.name} is still down`);
  const { msg } = await returning.worker.untilDecision('rejoined', bootedAt);
  assert.match(msg, /rewound|fresh copy/);
  // A worker counts a voter's silence from its own start.
  const [first] = returning.worker.decisions(bootedAt);
  const later = returning.worker.decisions((first?.time ?? bootedAt) + failoverTimeMs);
  assert.deepEqual(
    later.filter(({ reason }) => reason === 'rejoin-waits'),
    [],
    'the rejoin does not wait for a voter that has been silent for T',
  );
  return { master: 'either', codes: ['rejoined', 'master-ready'] };
}

/** pg_rewind prepares this statement when it connects. */
const fetchSql = `select from pg_stat_activity where pid <> pg_backend_pid() and query ~ 'pg_read_binary_file.*\\mchunk\\M'`;

faultSuite('a second fault before a rejoin', { nodes: 3, syncNames: 'ANY 1 (n1, n2, n3)' }, (step) => {
  step(
    'the old master boots with WAL that nobody has, as the new one loses power',
    { quick: true },
    async (scene) => resumesWithoutDead(scene, await oldMasterReturns(scene)),
  );

  step(
    'a standby that was promoted by hand boots, as the master loses power',
    { quick: true },
    async (scene) => resumesWithoutDead(scene, await promotedStandbyReturns(scene)),
  );

  step(
    'the old master boots as the new one loses power, and the source of its rewind loses power too',
    { quick: true, whyNot: whyNoSlowLinks() },
    async (scene) => {
      // A checkpoint on the present timeline lets pg_rewind work after the earlier cases.
      await scene.master.server.query('checkpoint');
      const { returning, survivor } = await oldMasterReturns(scene);
      // The delay makes the rewind last for seconds.
      await scene.hosts.slow(returning.name, { delayMs: 20 });
      const isConnected = async () => (await survivor.server.poll(fetchSql)).length > 0;
      await until('pg_rewind has connected', isConnected, 60_000, 10);
      // The worker has removed this folder, and pg_rewind's first change creates it.
      const folder = join(returning.server.dataDirectory, 'pg_snapshots');
      await until('pg_rewind has changed the data', () => existsSync(folder), 60_000, 2);
      await scene.powerOff(survivor);
      await scene.lasting(2000);
      const since = Date.now();
      await scene.untilWhole();
      // The copy is part of the next rejoin, or of the next start if the rejoin has failed meanwhile.
      const results = returning.worker
        .decisions(since)
        .filter(({ reason }) => reason === 'rejoined' || reason === 'server-started')
        .map(({ fields }) => fields['detail']);
      // The worker ends the rewind, unless the source's new kernel has reset the connection before.
      const copied =
        /^fresh copy.*, since a rewind (from .* was interrupted|was not possible \(pg_rewind: exit)/m;
      assert.match(results.join('\n'), copied);
      return { master: 'either', codes: ['rejoined', 'master-ready'] };
    },
  );

  step(
    'the master freezes during a copy; the copy ends when another node is master',
    { quick: true },
    async (scene) => {
      const { server } = scene.master;
      const dataDirectory = freshFolder(scene.cluster.folder, 'copy');
      const copying = copyFrom({
        source: server.conninfo(),
        dataDirectory,
        binDirectory: server.installation.binDirectory,
        rateLimit: '1M',
        nodes: knownNodes(scene.standby(0).server.dataDirectory),
      });
      const failed = assert.rejects(copying, /the source does not answer, and n\d is the master now/);
      await until('the copy has started', () => existsSync(join(copyFolderOf(dataDirectory), 'base')));
      scene.strike();
      scene.freeze(scene.master);
      await failed;
      return { master: 'another', codes: ['master-ready'] };
    },
  );
});
