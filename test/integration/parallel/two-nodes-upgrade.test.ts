/** Two nodes of the last release get the new program one at a time, while a client writes. */
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { program } from '../../support/command-line.js';
import { FailoverCluster, failoverTimeMs, registryOf, stepsOn } from '../../support/failover-cluster.js';
import { losePower } from '../../support/guards.js';
import { lastRelease, ReleasedProgram, whyNoNodesOf } from '../../support/released-program.js';
import { skipLoudly } from '../../support/skip.js';

const skip = whyNoNodesOf(lastRelease);
const released = skip ? null : ReleasedProgram.build(lastRelease);

if (released === null) {
  test(`two nodes of ${lastRelease}`, { skip }, (context) =>
    skipLoudly(context, `the history of this repository is not here, so ${lastRelease} cannot be built`),
  );
} else {
  describe(`two nodes of ${lastRelease}`, { concurrency: false }, () => {
    let two: FailoverCluster;

    before(async () => {
      two = await FailoverCluster.create({
        nodes: 2,
        syncNames: 'ANY 1 (n1, n2)',
        program: released.path,
        release: released,
      });
    });

    after(async () => {
      await two?.remove();
      released.end();
    });

    const step = stepsOn(() => two);

    step('the standby and then the master get the new worker, and the master stays as it is', async () => {
      const master = two.node('n1');
      const started = () => master.server.query('select pg_postmaster_start_time()');
      await two.untilAllVote('n1');
      const [{ epoch }, startedBefore, wall] = [await registryOf(master), await started(), Date.now()];
      for (const name of ['n2', 'n1']) {
        const { worker } = two.node(name);
        assert.equal(await worker.stop(), 0);
        worker.program = program;
        worker.start();
        await two.untilAllVote('n1');
        await two.untilWriting();
      }
      assert.deepEqual([(await registryOf(master)).epoch, await started()], [epoch, startedBefore]);
      const reasons = two.cluster.nodes
        .flatMap(({ worker }) => worker.decisions(wall))
        .map(({ reason }) => reason);
      assert.deepEqual(
        reasons.filter((reason) => /lapsed|claim-failed|went-async|promoting|sync-change/.test(reason)),
        [],
      );
      await two.assertNothingLost(master);
    });

    step("the standby takes over from a crashed server, and no longer from a host's silence", async () => {
      const [first, second] = [two.node('n1'), two.node('n2')];
      const since = performance.now();
      first.server.kill();
      assert.equal((await two.untilTakenOver(first, since)).name, 'n2');
      await two.untilAllVote('n2');
      await two.assertNothingLost(second);
      const wall = Date.now();
      await losePower(second);
      await first.worker.untilDecision('no-tie-break', wall);
      await delay(failoverTimeMs);
      assert.deepEqual(await first.server.query('select pg_is_in_recovery() as standby'), [
        { standby: true },
      ]);
    });
  });
}
