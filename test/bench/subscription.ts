/** Benchmark case `subscription`: how many small transactions a second a subscription on the master applies. */
import type { TestCluster } from '../../src/testbed/cluster.js';
import type { TestServer } from '../../src/testbed/server.js';
import { until } from '../../src/testbed/until.js';
import type { Results } from './figure.js';
import { gatedCluster } from './gate.js';
import type { Site } from './site.js';

interface Side {
  readonly name: string;
  readonly cluster: TestCluster;
  readonly synchronousCommit: string;
  readonly transactions: number;
}

export async function measureSubscription(site: Site, runs: number): Promise<Results> {
  const source = await site.unmanaged({
    nodes: 1,
    settings: { wal_level: 'logical', synchronous_commit: 'local' },
  });
  const publisher = source.node('n1').server;
  const [gated, base] = [await gatedCluster(site), await site.managed({ gate: false })];
  for (const server of [publisher, gated.node('n1').server, base.node('n1').server])
    await server.query('create table feed (g int)');
  await publisher.query('create publication feed for table feed');
  const sides: readonly Side[] = [
    { name: 'with the commit gate', cluster: gated, synchronousCommit: 'off', transactions: 50_000 },
    {
      name: 'without it, which can lose rows',
      cluster: base,
      synchronousCommit: 'off',
      transactions: 50_000,
    },
    {
      name: 'without it, and synchronous_commit = on',
      cluster: base,
      synchronousCommit: 'on',
      transactions: 2000,
    },
  ];
  const figures = sides.map(({ name }) => ({
    name: `transactions of one row that a subscription applies and confirms, ${name}`,
    unit: '1/s',
    values: [] as number[],
  }));
  for (let run = 0; run < runs; run++)
    for (const [i, side] of sides.entries()) figures[i]?.values.push(await backlogRate(publisher, side));
  return { ratios: [], figures };
}

/** The time is from the first row on the subscriber until the publisher's slot has passed the last one. */
async function backlogRate(publisher: TestServer, side: Side): Promise<number> {
  const { server } = side.cluster.node('n1');
  const untilRow = (on: TestServer, sql: string) =>
    until(sql, async () => (await on.poll(sql)).length > 0, 120_000, 20);
  await server.query('truncate feed');
  await server.query(`create subscription feed connection '${publisher.conninfo()}' publication feed
    with (enabled = false, copy_data = false, synchronous_commit = ${side.synchronousCommit})`);
  await publisher.query(`do $$ begin set synchronous_commit = off;
    for g in 1 .. ${side.transactions} loop insert into feed values (g); commit; end loop; end $$`);
  const [last] = await publisher.query(
    'insert into feed values (0) returning pg_current_wal_insert_lsn() as lsn',
  );
  await server.query('alter subscription feed enable');
  await untilRow(server, 'select from public.feed limit 1');
  const started = performance.now();
  await untilRow(
    publisher,
    `select from pg_replication_slots where slot_name = 'feed' and confirmed_flush_lsn > '${last?.['lsn']}'`,
  );
  const rate = (1000 * side.transactions) / (performance.now() - started);
  await server.query('drop subscription feed');
  return rate;
}
