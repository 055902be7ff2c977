/** Benchmark cases `restoretest` and `archive`: what a restore test costs the commits, and restores after lost hosts. */
import assert from 'node:assert/strict';
import { randomInt } from 'node:crypto';
import { rmSync, writeFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { withSession } from '../../src/cluster/connection/session.js';
import { BackedUpCluster } from '../support/backed-up-cluster.js';
import { closeCopy, openCopy, read } from '../support/restore-copy.js';
import type { Figure } from './figure.js';
import { fillTable } from './restore.js';

const quietMs = 15_000;
const longMs = 900_000;

/** The times of the commits that one client makes, 20 ms apart, while `work` runs. Sorted. */
async function commitTimes(
  cluster: BackedUpCluster,
  work: () => Promise<unknown>,
): Promise<readonly number[]> {
  const times: number[] = [];
  let isDone = false;
  const write = withSession(cluster.conninfoOf(cluster.master), async ({ client }) => {
    await client.query('set synchronous_commit = on');
    for (; !isDone; await delay(20)) {
      const start = performance.now();
      await client.query('insert into public.written default values');
      times.push(performance.now() - start);
    }
  });
  await Promise.all([write, work().finally(() => (isDone = true))]);
  return times.sort((a, b) => a - b);
}

export async function measureRestoreTest(
  nodes: number,
  megabytes: number,
  runs: number,
): Promise<readonly Figure[]> {
  const cluster = new BackedUpCluster();
  const figures = new Map<string, Figure>();
  const add = (name: string, unit: string, value: number): void =>
    void figures.set(name, {
      name: `restore test of ${megabytes} MB, ${nodes} nodes: ${name}`,
      ...{ unit, digits: 1, values: [...(figures.get(name)?.values ?? []), value] },
    });
  const addTimes = (when: string, times: readonly number[]): void => {
    for (const [name, share] of Object.entries({ median: 0.5, '99th percentile': 0.99, longest: 1 }))
      add(`commits ${when}, ${name}`, 'ms', times[Math.ceil(share * times.length) - 1] ?? 0);
  };
  try {
    await cluster.create(nodes);
    await cluster.n1.query('create table written (); grant insert on written to pgkeeper');
    await fillTable(cluster.n1, megabytes);
    await cluster.backUp('--full');
    for (let run = 0; run < runs; run++) {
      addTimes('before', await commitTimes(cluster, () => delay(quietMs)));
      await cluster.n1.query('delete from pgkeeper.restore_tests');
      await cluster.set('restore_test_every=1min');
      await cluster.until('a test runs', 'table pgkeeper.restore_tests');
      const ended =
        "select *, extract(epoch from duration)::float8 as seconds from pgkeeper.restore_tests where state <> 'running'";
      addTimes('during it', await commitTimes(cluster, () => cluster.until('it has ended', ended, longMs)));
      const { state, detail, seconds } = await cluster.until('it has ended', ended);
      await cluster.set('restore_test_every=off');
      assert.notEqual(state, 'failed', detail);
      add(state === 'passed' ? 'its duration' : 'it gave way after', 's', seconds);
    }
  } finally {
    await cluster.remove();
  }
  return [...figures.values()];
}

/** Each lost host stays away until a later commit has been restored. */
export async function measureLostHosts(runs: number): Promise<readonly Figure[]> {
  const cluster = new BackedUpCluster();
  const count = async (code: string): Promise<number> =>
    (await cluster.master.query('select from pgkeeper.events where code = $1', [code])).length;
  const outcomes = { 'the new master pushed segments': 0, 'a gap remained, and a backup followed': 0 };
  try {
    await cluster.create(3);
    await cluster.n1.query('create table bulk (text text); create table later (run int)');
    for (let run = 0; run < runs; run++) {
      const bulk =
        'truncate bulk; insert into bulk select repeat(md5(g::text), 30) from generate_series(1, 50000) g';
      const { master } = cluster;
      const before = [await count('wal-archived'), await count('archive-gap')];
      // In every other run, the archiver lags behind by the whole load.
      if (run % 2 === 0) writeFileSync(cluster.holdOf(master), '');
      const load = (async () => {
        for (;;) await master.query(bulk);
      })().catch(() => undefined);
      await delay(randomInt(1500, 4000));
      const old = await cluster.loseMaster();
      await load;
      rmSync(cluster.holdOf(master), { force: true });
      await cluster.master.query('insert into later values ($1)', [run]);
      // The new master waits 4 T for the old one, and at least 10 s.
      await delay(25_000);
      await cluster.untilFindings(/^$/);
      await delay(1100);
      assert.equal(read(await openCopy(cluster.master), 'select max(run) from later'), String(run));
      await closeCopy(cluster.master);
      outcomes['the new master pushed segments'] += Number((await count('wal-archived')) > (before[0] ?? 0));
      outcomes['a gap remained, and a backup followed'] += Number(
        (await count('archive-gap')) > (before[1] ?? 0),
      );
      process.stderr.write(`lost host ${run + 1}/${runs}: restored; ${JSON.stringify(outcomes)}\n`);
      await old.boot();
      old.startWorker();
      await cluster.untilWhole();
      // Otherwise each restore would replay all earlier runs.
      await cluster.backUp();
    }
  } finally {
    await cluster.remove();
  }
  return Object.entries({ 'a later commit was restored': runs, ...outcomes }).map(([name, value]) => ({
    name: `of ${runs} lost hosts: ${name}`,
    unit: 'times',
    values: [value],
  }));
}
