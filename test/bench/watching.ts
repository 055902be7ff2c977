/** Benchmark case `watching`: what an idle master from `init` pays for being watched, against the last release. */

import { setTimeout as delay } from 'node:timers/promises';
import { serverProcesses } from '../../src/process/processes.js';
import type { TestNode } from '../../src/testbed/cluster.js';
import { costOf } from '../../src/testbed/process-cost.js';
import { until } from '../../src/testbed/until.js';
import { guardsOf } from '../support/guards.js';
import { lastRelease } from '../support/released-program.js';
import type { Figure } from './figure.js';
import { withLastRelease } from './release.js';
import type { Site } from './site.js';

const warmUpMs = 15_000;
const settings = { shared_preload_libraries: 'pg_stat_statements', log_connections: 'on' };

async function readCounters(node: TestNode) {
  const { server, worker } = node;
  const cpu = (pids: readonly number[]) =>
    pids.map(costOf).reduce((sum, cost) => sum + cost.cpuSeconds + cost.childCpuSeconds, 0);
  const [row] = await server.poll<{ statements: number; logins: number }>(
    `select (select sum(calls)::int from public.pg_stat_statements) as statements,
      (select count(*)::int from pg_ls_logdir(), regexp_matches(pg_read_file('log/' || name), 'connection received', 'g')) as logins`,
  );
  return {
    statements: row?.statements ?? 0,
    logins: row?.logins ?? 0,
    'CPU of worker and guard': cpu([worker.pid ?? 0, ...guardsOf(node)]),
    // A process may exit between the scan and the reading.
    'CPU of the server': await until('the costs are read', () =>
      cpu(serverProcesses(server.dataDirectory).map(({ pid }) => pid)),
    ),
  };
}

/** Both clusters run at the same time, so that the machine's speed is the same for both. */
export function measureWatching(site: Site, hasGate: boolean): Promise<readonly Figure[]> {
  return withLastRelease(async (release) => {
    const masters = {
      [lastRelease]: (await site.installed({ hasGate, settings, release })).node('n1'),
      'this release': (await site.installed({ hasGate, settings })).node('n1'),
    };
    const measured = Object.entries(masters).map(async ([version, master]) => {
      await master.server.query('create extension pg_stat_statements');
      await delay(warmUpMs);
      const before: Record<string, number> = await readCounters(master);
      await delay(60_000);
      return Object.entries(await readCounters(master)).map(([what, value]) => ({
        name: `idle minute of ${version}, ${hasGate ? 'with' : 'without'} the gate: ${what}`,
        unit: what.startsWith('CPU') ? 's' : '',
        values: [value - (before[what] ?? 0)],
      }));
    });
    return (await Promise.all(measured)).flat();
  });
}
