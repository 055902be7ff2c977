/** What a contender costs in a minute without clients. */

import assert from 'node:assert/strict';
import { setTimeout as delay } from 'node:timers/promises';
import type pg from 'pg';
import { checkEveryMs } from '../../../src/check/check-watch.js';
import { serverProcesses } from '../../../src/process/processes.js';
import { costOf, type ProcessCost } from '../../../src/testbed/process-cost.js';
import type { TestServer } from '../../../src/testbed/server.js';
import { until } from '../../../src/testbed/until.js';
import type { Comparison } from './comparison.js';
import type { Contender } from './contender.js';

export const countingSettings = { shared_preload_libraries: 'pg_stat_statements', log_connections: 'on' };
/** A worker runs its first checks in this time. */
export const warmUpMs = 80_000;
const memorySamples = 6;

type Counters = Readonly<Record<string, number>>;

async function readCounts(client: pg.Client): Promise<Counters> {
  const { rows } = await client.query<Counters>(
    `select (select sum(calls)::int from public.pg_stat_statements where query !~ 'pg_ls_logdir') as statements,
      (select count(*)::int from pg_ls_logdir(), regexp_matches(pg_read_file('log/' || name), 'connection received', 'g')) as logins`,
  );
  return rows[0] ?? assert.fail('the counters have no row');
}

function daemonGroups(contender: Contender, master: TestServer): Record<string, readonly number[]> {
  const { servers, etcdPids } = contender;
  return {
    "the master's daemon": contender.daemonPids(master),
    'one etcd member': etcdPids,
    'three daemons and etcd': [...servers.flatMap((server) => contender.daemonPids(server)), ...etcdPids],
  };
}

/** A process may exit between the scan and the reading. */
function sumCosts(
  groups: () => Record<string, readonly number[]>,
  part: (cost: ProcessCost) => number,
): Promise<Counters> {
  const sumOf = (pids: readonly number[]) => pids.reduce((sum, pid) => sum + part(costOf(pid)), 0);
  return until('the costs are read', () =>
    Object.fromEntries(Object.entries(groups()).map(([name, pids]) => [name, sumOf(pids)])),
  );
}

function meansOf(samples: readonly Counters[]): Counters {
  const meanOf = (name: string) => samples.reduce((sum, one) => sum + (one[name] ?? 0), 0) / samples.length;
  return Object.fromEntries(Object.keys(samples[0] ?? {}).map((name) => [name, meanOf(name)]));
}

export async function measureIdleCost(comparison: Comparison, contender: Contender): Promise<void> {
  const master = await contender.untilReady();
  const pidsOf = ({ dataDirectory }: TestServer) => serverProcesses(dataDirectory).map(({ pid }) => pid);
  const daemons = () => daemonGroups(contender, master);
  const all = () => ({
    ...daemons(),
    "the master's server": pidsOf(master),
    'three servers': contender.servers.flatMap(pidsOf),
  });
  const readCpu = () => sumCosts(all, (cost) => cost.cpuSeconds + cost.childCpuSeconds);
  const record = (what: string, unit: string, now: Counters, before: Counters = {}) => {
    for (const [name, value] of Object.entries(now))
      comparison.add(contender.name, `idle minute: ${what} ${name}`, unit, value - (before[name] ?? 0));
  };
  const client = await master.connect();
  try {
    await client.query('create extension pg_stat_statements');
    const readPrograms = () => sumCosts(daemons, (cost) => (cost.childCpuSeconds * 60_000) / checkEveryMs);
    const programs = await readPrograms();
    await delay(warmUpMs);
    record('share of the ten-minute checks of', 's', await readPrograms(), programs);
    const [counts, cpu] = [await readCounts(client), await readCpu()];
    const [resident, unshared]: [Counters[], Counters[]] = [[], []];
    for (let sample = 0; sample < memorySamples; sample++) {
      await delay(60_000 / memorySamples);
      resident.push(await sumCosts(daemons, (cost) => cost.residentMb));
      unshared.push(await sumCosts(daemons, (cost) => cost.privateMb));
    }
    record('CPU of', 's', await readCpu(), cpu);
    record("the master's", '', await readCounts(client), counts);
    record('resident memory of', 'MB', meansOf(resident));
    record('private memory of', 'MB', meansOf(unshared));
  } finally {
    await client.end();
  }
}
