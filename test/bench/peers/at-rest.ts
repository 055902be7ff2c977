/** Benchmark case `rest`: what idle clusters of pgkeeper and Patroni cost, side by side, without and with proxies. */

import assert from 'node:assert/strict';
import { setTimeout as delay } from 'node:timers/promises';
import type pg from 'pg';
import type { PostgresInstallation } from '../../../src/process/find-postgres.js';
import { serverProcesses } from '../../../src/process/processes.js';
import { costOf, type ProcessCost } from '../../../src/testbed/process-cost.js';
import { until } from '../../../src/testbed/until.js';
import type { Figure } from '../figure.js';
import { withLastRelease } from '../release.js';
import type { Site } from '../site.js';
import { allFinished } from './contender.js';
import { type IdleCluster, withIdleClusters } from './idle-clusters.js';

/** A worker runs its first checks in this time. */
export const warmUpMs = 80_000;
const samplesPerMinute = 6;

/** For one minute of three nodes. */
interface Cost {
  readonly daemons: number;
  readonly servers: number;
  readonly proxies: number;
  readonly megabytes: number;
  readonly statements: number;
  readonly logins: number;
}

const rows: readonly (readonly [key: keyof Cost, what: string, unit: string])[] = [
  ['daemons', 'CPU of the daemons', 's'],
  ['servers', 'CPU of the servers', 's'],
  ['proxies', 'CPU of HAProxy and PgBouncer', 's'],
  ['megabytes', 'private memory of the daemons', 'MB'],
  ['statements', 'statements on the master', ''],
  ['logins', 'logins on the master', ''],
];

async function readCounts(client: pg.Client): Promise<Pick<Cost, 'statements' | 'logins'>> {
  const { rows } = await client.query(
    `select (select sum(calls)::int from public.pg_stat_statements where query !~ 'pg_ls_logdir') as statements,
      (select count(*)::int from pg_ls_logdir(), regexp_matches(pg_read_file('log/' || name), 'connection authorized', 'g')) as logins`,
  );
  return rows[0] ?? assert.fail('the counters have no row');
}

/** A process may exit between the scan and the reading. */
async function sumOf(pids: () => readonly number[], part: (cost: ProcessCost) => number): Promise<number> {
  const read = () => [pids().reduce((sum, pid) => sum + part(costOf(pid)), 0)] as const;
  return (await until('the costs are read', read))[0];
}

async function measure({ contender, proxyPids }: IdleCluster, minutes: number): Promise<Cost> {
  const { servers, etcdPids } = contender;
  const daemonPids = () => [...servers.flatMap((server) => contender.daemonPids(server)), ...etcdPids];
  const serverPids = () => servers.flatMap((one) => serverProcesses(one.dataDirectory).map(({ pid }) => pid));
  const cpuOf = (pids: () => readonly number[]) => sumOf(pids, (one) => one.cpuSeconds + one.childCpuSeconds);
  const readCpu = async () => ({
    daemons: await cpuOf(daemonPids),
    servers: await cpuOf(serverPids),
    proxies: await cpuOf(() => proxyPids),
  });
  const master = await contender.untilReady();
  const client = await master.connect();
  try {
    await client.query('create extension if not exists pg_stat_statements');
    await delay(warmUpMs);
    const before = { ...(await readCounts(client)), ...(await readCpu()) };
    const samples = Math.ceil(minutes * samplesPerMinute);
    let megabytes = 0;
    for (let sample = 0; sample < samples; sample++) {
      await delay((minutes * 60_000) / samples);
      megabytes += (await sumOf(daemonPids, (one) => one.privateMb)) / samples;
    }
    const after = { ...(await readCpu()), ...(await readCounts(client)) };
    assert.equal(await contender.untilReady(), master, `the master of ${contender.name} has changed`);
    const perMinute = (key: keyof typeof after) => (after[key] - before[key]) / minutes;
    return {
      daemons: perMinute('daemons'),
      servers: perMinute('servers'),
      proxies: perMinute('proxies'),
      statements: perMinute('statements'),
      logins: perMinute('logins'),
      megabytes,
    };
  } finally {
    await client.end();
  }
}

export async function measureAtRest(
  site: Site,
  installation: PostgresInstallation,
  minutes: number,
): Promise<readonly Figure[]> {
  const figures: Figure[] = [];
  const compare = async (clusters: readonly IdleCluster[]): Promise<void> => {
    const costs = await allFinished(clusters.map((one) => measure(one, minutes)));
    const [ours, tight, , oursProxied, tightProxied] = costs;
    const ratio = (what: string, target: number, part: (cost: Cost) => number, a = ours, b = tight) => ({
      name: `at rest, against Patroni's tightest timers: ${what} (target: ${target})`,
      unit: 'times',
      values: [a === undefined || b === undefined ? Number.NaN : part(a) / part(b)],
      digits: 2,
    });
    const cpuOfAll = ({ daemons, servers, proxies }: Cost) => daemons + servers + proxies;
    figures.push(
      ratio('CPU of the daemons', 0.75, ({ daemons }) => daemons),
      ratio('CPU of daemons and servers', 0.9, cpuOfAll),
      ratio('CPU of all programs, with proxies and TLS', 1, cpuOfAll, oursProxied, tightProxied),
      ratio('memory of the daemons', 1.3, ({ megabytes }) => megabytes),
      ...clusters.flatMap(({ name, proxyPids }, i) =>
        rows
          .filter(([key]) => key !== 'proxies' || proxyPids.length > 0)
          .map(([key, what, unit]) => ({
            name: `idle minute of ${name}: ${what}`,
            unit,
            values: [costs[i]?.[key] ?? Number.NaN],
            ...(key === 'logins' && { digits: 1 }),
          })),
      ),
    );
  };
  await withLastRelease((release) => withIdleClusters(site, installation, release, compare));
  return figures;
}
