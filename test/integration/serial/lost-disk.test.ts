/**
 * A master that crashes from a disk failure must be replaced, although its worker cannot write to that disk.
 */
import { spawnSync } from 'node:child_process';
import { renameSync } from 'node:fs';
import { after, before, describe, test } from 'node:test';
import { serverProcesses, signalProcess } from '../../../src/process/processes.js';
import type { TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { FailoverCluster, failoverTimeMs, syncModes } from '../../support/failover-cluster.js';

const mount = (...args: readonly string[]) => spawnSync('mount', args).status === 0;

for (const [mode, syncNames] of syncModes) {
  describe(`the master loses its disk, ${mode}`, { concurrency: false }, () => {
    let three: FailoverCluster;
    before(async () => {
      three = await FailoverCluster.create({ nodes: 3, syncNames });
    });
    after(() => three.remove());

    async function untilReplaced(old: TestNode, since: number): Promise<void> {
      const firstWrite = () => three.writer.firstSince(since, old.name);
      await until('another server accepts writes', firstWrite, 10 * failoverTimeMs);
    }

    async function untilBack(): Promise<void> {
      const master = await three.master();
      await three.cluster.untilSettled(master.name);
      if (syncNames !== '') await three.assertNothingLost(master);
    }

    test('the disk becomes read-only, as Linux remounts it after an error', async (t) => {
      const old = await three.master();
      await three.untilAllVote(old.name);
      const { dataDirectory } = old.server;
      if (!mount('--bind', dataDirectory, dataDirectory))
        return t.skip('only root can make a disk read-only');
      try {
        if (!mount('-o', 'remount,bind,ro', dataDirectory))
          return t.skip('no disk can be made read-only here');
        const since = performance.now();
        old.server.kill();
        await untilReplaced(old, since);
      } finally {
        spawnSync('umount', ['-l', dataDirectory]);
      }
      await untilBack();
    });

    test('gone', async () => {
      const old = await three.master();
      await three.untilAllVote(old.name);
      const { dataDirectory } = old.server;
      const away = `${dataDirectory}.away`;
      renameSync(dataDirectory, away);
      try {
        const since = performance.now();
        for (const { pid } of serverProcesses(away)) signalProcess(pid, 'SIGKILL');
        await untilReplaced(old, since);
      } finally {
        renameSync(away, dataDirectory);
      }
      await untilBack();
    });
  });
}
