/**
 * Switchover on real servers under constant writes. No commit is lost, also if the target crashes.
 * switchover-exceptions.test.ts has the other cases.
 */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { standbyLimits } from '../../../src/process/standby-limits.js';
import type { TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { pgkeeper } from '../../support/command-line.js';
import { FailoverCluster, registryOf, stepsOn, syncModes } from '../../support/failover-cluster.js';
import { requestSwitchover, untilFinished } from '../../support/requests.js';

for (const [title, syncNames] of syncModes) {
  describe(`switchover of three servers ${title}`, { concurrency: false }, () => {
    let three: FailoverCluster;

    before(async () => {
      three = await FailoverCluster.create({ nodes: 3, syncNames });
      await three.untilStreamingBySlot();
    });

    after(async () => {
      await three.remove();
    });

    const step = stepsOn(() => three);

    step(
      'the named node becomes master, the old master follows it, and no acknowledged commit is lost',
      async () => {
        const old = await three.master();
        await three.untilAllVote(old.name);
        const target = three.cluster.nodes.find(({ name }) => name !== old.name) as TestNode;
        const pinned = three.pin(old);
        await until('the pinned client writes', () => pinned.acknowledged.length > 5);
        const before = await registryOf(old);
        const since = performance.now();
        const id = await requestSwitchover(old, target.name);
        const next = await three.untilTakenOver(old, since);
        assert.equal(next.name, target.name);
        await three.cluster.untilSettled(target.name);
        const request = await untilFinished(target, id);
        assert.equal(request.state, 'done', request.reason);
        assert.ok((await registryOf(target)).epoch > before.epoch);
        three.assertNoOverlap(since, pinned);
        await three.assertNothingLost(target);
        const kept = old.worker
          .decisions()
          .filter(({ reason }) => reason === 'rejoined')
          .at(-1);
        assert.match(
          kept?.msg ?? '',
          /nothing to rewind/,
          'the timelines do not diverge in a clean switchover',
        );
      },
    );

    step("the dry run refuses an error in the master's files, as the worker does", async () => {
      const { server } = await three.master();
      const path = join(server.dataDirectory, 'postgresql.conf');
      const valid = readFileSync(path, 'utf8');
      writeFileSync(path, `${valid}\nwork_men = 1MB\n`);
      const { code, out } = await pgkeeper(['switchover', '--dry-run', '-d', server.conninfo()]).finally(() =>
        writeFileSync(path, valid),
      );
      assert.match(out, /^NOT +the master's configuration files contain an error: .*work_men/m);
      assert.equal(code, 4);
    });

    step('if the target crashes after it received the votes, the cluster still gets a master', async () => {
      const old = await three.master();
      await three.untilAllVote(old.name);
      const target = three.cluster.nodes.find(({ name }) => name !== old.name) as TestNode;
      const wall = Date.now();
      const id = await requestSwitchover(old, target.name);
      await old.worker.untilDecision('handed-over', wall);
      target.server.kill();
      await three.untilWriting();
      const next = await three.master();
      await three.cluster.untilSettled(next.name);
      const request = await untilFinished(next, id);
      assert.match(request.state, /^(done|failed)$/);
      await three.assertNothingLost(next);
    });

    step('two switchovers and a crash have changed no limit', async () => {
      const sql = `select name from pg_file_settings where name = any ($1) and sourcefile like '%auto.conf'`;
      for (const { server } of three.cluster.nodes)
        assert.deepEqual(await server.query(sql, [standbyLimits]), []);
    });
  });
}
