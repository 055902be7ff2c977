/** Benchmark case `starved`: the master crashes while each of three hosts has a small share of a core. */
import { setTimeout as delay } from 'node:timers/promises';
import type { TestCluster } from '../../src/testbed/cluster.js';
import { until } from '../../src/testbed/until.js';
import { auditWrites, Writer } from '../../src/testbed/writer.js';
import { withQuotas } from '../support/cpu-quota.js';
import { assertNoneLost } from '../support/safety.js';
import { type Figure, merged } from './figure.js';
import type { Site } from './site.js';

const cores = 0.04;
const targetMs = 150_000;
/** A new cluster still starts its guards and runs its first jobs. */
const warmUpMs = 20_000;
/** The backlog of a starved host builds up first. */
const beforeCrashMs = 10_000;
/** Shows whether the new master stays. */
const afterwardsMs = 30_000;

export async function measureStarved(site: Site, runs: number): Promise<readonly Figure[]> {
  const figures: Figure[] = [];
  for (let run = 1; run <= runs; run++) {
    figures.push(...(await crashStarved(await site.installed({ hasGate: true }))));
    await site.clear();
  }
  return merged(figures);
}

async function crashStarved(cluster: TestCluster): Promise<readonly Figure[]> {
  // The clients are patient, because their logins and polls count against the limits too.
  const patience = { pauseMs: 500, pollMs: 500, maxWaitMs: targetMs, connectTimeoutMs: targetMs };
  const writers = cluster.nodes.map(
    ({ server }, number) => new Writer({ servers: [server], number, ...patience }),
  );
  const writesSince = (since: number) =>
    writers.flatMap(({ acknowledged }) => acknowledged.filter(({ sentAt }) => sentAt > since));
  const decided = (reason: string, since: number): number =>
    cluster.nodes.flatMap(({ worker }) => worker.decisions(since)).filter((one) => one.reason === reason)
      .length;
  const figures: Figure[] = [];
  const record = (what: string, unit: string, value: number): void => {
    process.stderr.write(`starved: ${what}: ${value.toFixed(0)} ${unit}\n`);
    figures.push({
      name: `a crash with ${cores * 100} % of a core for each host: ${what}`,
      unit,
      values: [value],
    });
  };
  try {
    for (const writer of writers) writer.start();
    await until('the master takes writes', () => writesSince(0).length > 0);
    await delay(warmUpMs);
    await withQuotas(cluster.nodes, cores, async () => {
      await delay(beforeCrashMs);
      cluster.node('n1').server.kill();
      const [crashedAt, wallClock] = [performance.now(), Date.now()];
      await until('a master takes writes', () => writesSince(crashedAt).length > 0, targetMs, 100);
      record('time without writes', 's', (performance.now() - crashedAt) / 1000);
      await delay(afterwardsMs);
      const times = [...writesSince(crashedAt).map(({ at }) => at), performance.now()].sort((a, b) => a - b);
      const gaps = times.map((at, i) => at - (times[i - 1] ?? at));
      record(`longest pause in the next ${afterwardsMs / 1000} s`, 's', Math.max(...gaps) / 1000);
      record('promotions', '', decided('promoting', wallClock));
    });
    const liftedAt = performance.now();
    await until('a master takes writes without the limits', () => writesSince(liftedAt).length > 0, targetMs);
  } finally {
    await Promise.all(writers.map((writer) => writer.stop()));
  }
  const { server } = await until('there is a master', () => cluster.master());
  const { lost } = await auditWrites(writers, server);
  assertNoneLost(lost, server.name);
  record('acknowledged rows lost', 'rows', lost.length);
  return figures;
}
