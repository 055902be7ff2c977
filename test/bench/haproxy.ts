/** Benchmark case `haproxy`: what deploy/haproxy.cfg adds to the time from a crash to the first write. */
import { setTimeout as delay } from 'node:timers/promises';
import type { TestCluster } from '../../src/testbed/cluster.js';
import { failOver } from '../../src/testbed/failover.js';
import { until } from '../../src/testbed/until.js';
import { auditWrites, type Writer } from '../../src/testbed/writer.js';
import { startListeners, TestHaproxy } from '../support/haproxy.js';
import type { Figure } from './figure.js';

/** A restarted server votes only once it has run for lease_ttl. */
const restMs = 3000;

/** Both clients write during every crash, so each run gives a pair. `direct` must be running. */
export async function measureHaproxy(
  cluster: TestCluster,
  direct: Writer,
  times: number,
): Promise<readonly Figure[]> {
  await startListeners(cluster);
  const proxy = await TestHaproxy.start(cluster);
  const proxied = proxy.writer(2, 5);
  const runs: { readonly directMs: number; readonly extraMs: number }[] = [];
  let lost = 0;
  proxied.start();
  try {
    for (let run = 1; run <= times; run++) {
      await delay(restMs);
      const { first, outageMs, newMaster } = await failOver(cluster, direct, 'kill');
      const crashAt = first.at - outageMs;
      const through = await until('the new master acknowledges a write through HAProxy', () =>
        proxied.acknowledged.find(({ at, serverStart }) => at > crashAt && serverStart === first.serverStart),
      );
      const extraMs = through.at - first.at;
      runs.push({ directMs: outageMs, extraMs });
      process.stderr.write(`haproxy ${run}/${times}: ${outageMs.toFixed(0)} ms + ${extraMs.toFixed(0)} ms\n`);
      await cluster.untilSettled(newMaster.name);
      lost += (await auditWrites([proxied], newMaster.server)).lost.length;
    }
  } finally {
    await proxied.stop();
    proxy.remove();
  }
  const what = 'crash (SIGKILL): to the first acknowledged write';
  return [
    { name: `${what} through HAProxy`, unit: 'ms', values: runs.map((run) => run.directMs + run.extraMs) },
    { name: 'HAProxy: directly, in the same runs', unit: 'ms', values: runs.map(({ directMs }) => directMs) },
    { name: 'HAProxy: difference', unit: 'ms', values: runs.map(({ extraMs }) => extraMs) },
    { name: 'HAProxy: acknowledged rows lost, all runs', unit: 'rows', values: [lost] },
  ];
}
