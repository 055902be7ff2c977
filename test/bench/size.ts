/** Benchmark cases `size` and `backup`: the commands, a failover and the workers of a large cluster, and a full backup. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { recommendedLines } from '../../src/backup/setup/own-options.js';
import { withSession } from '../../src/cluster/connection/session.js';
import { readFileOrEmpty } from '../../src/process/read-file-or-empty.js';
import { until } from '../../src/testbed/until.js';
import { etc, fileOf, startWorker, write } from '../support/backup-hosts.js';
import type { Outcome } from '../support/command-line.js';
import { succeeds } from '../support/loopback-cluster.js';
import { pgBackRestRelease } from '../support/pgbackrest.js';
import type { SetupHost } from '../support/setup-host.js';
import { type Figure, merged } from './figure.js';
import { LargeCluster } from './large-cluster.js';
import { longestGapOf, peakMegabytesOf } from './upgrade.js';

const longMs = 1_800_000;
/** A restarted server votes only after lease_ttl, and the workers try all their logins after a change of master. */
const restMs = 10_000;

/** The longest time in s without a commit, from before `change` until another server has acknowledged one. */
async function pauseOf(
  cluster: LargeCluster,
  old: SetupHost,
  change: () => Promise<unknown>,
): Promise<number> {
  const times: number[] = [];
  let [isDone, hasMoved] = [false, false];
  const writers = cluster.hosts.map(async (host) => {
    for (; !isDone; await delay(100))
      await withSession(cluster.conninfoOf(host), async ({ client }) => {
        for (; !isDone; await delay(10)) {
          if ((await client.query('select where pg_is_in_recovery()')).rowCount === 1) continue;
          await client.query('insert into public.written default values');
          times.push(performance.now());
          hasMoved ||= host !== old;
        }
      }).catch(() => undefined);
  });
  try {
    await until('the client writes', () => times.length > 20, 60_000);
    await change();
    await until('another server acknowledges a write', () => hasMoved, 120_000);
  } finally {
    isDone = true;
    await Promise.all(writers);
  }
  return longestGapOf(times);
}

async function measureShare(share: number, runs: number): Promise<readonly Figure[]> {
  const cluster = new LargeCluster(share);
  const { n1, n2, n3, hosts, folder } = cluster;
  const figures: Figure[] = [];
  const add = (what: string, unit: string, value: number): void => {
    figures.push({ name: `size ${share}: ${what}`, unit, values: [value] });
    process.stderr.write(`size ${share}: ${what}: ${value.toFixed(2)} ${unit}\n`);
  };
  const time = async (what: string, run: () => Promise<Outcome>): Promise<void> => {
    const start = performance.now();
    await succeeds(run());
    add(what, 's', (performance.now() - start) / 1000);
  };
  const probeFile = join(folder, 'loop');
  const settled = async (old?: SetupHost): Promise<SetupHost> => {
    const master = await until(
      'the cluster is whole',
      () => cluster.untilWhole(old).catch(() => null),
      longMs,
    );
    await delay(restMs);
    return master;
  };
  try {
    await cluster.fill();
    write(probeFile, '');
    for (const host of hosts)
      host.workerEnvironment = {
        NODE_OPTIONS: `--import=${new URL('loop-probe.js', import.meta.url)}`,
        LOOP_PROBE_FILE: probeFile,
      };
    const options = [
      '--restart',
      '--repository',
      cluster.repository,
      '--set',
      'pg_keeper.restore_test_every=off',
    ];
    await time('init', () => cluster.init('-D', etc(n1), ...options));
    await cluster.fillArchive();
    await n1.query('create table written (); grant insert on written to pgkeeper');
    startWorker(n1);
    const isBackedUp = async () => (await n1.query("select from pgkeeper.backups where state = 'done'"))[0];
    await until('the first backup has ended', isBackedUp, longMs, 500);
    for (const host of [n2, n3]) {
      await time('join', () => cluster.join(host, '-D', etc(host)));
      startWorker(host);
    }
    let master = await settled();
    await time('backup now --full', () => cluster.run(master, 'backup', 'now', '--full'));
    for (let run = 1; run <= runs; run++) {
      write(join(folder, 'rules'), cluster.rules(run));
      const commands = {
        hba: ['hba', '--file', join(folder, 'rules')],
        set: ['set', `work_mem=${4 + run}MB`],
        status: ['status'],
        check: ['check'],
        'backup now': ['backup', 'now'],
        'backup list': ['backup', 'list'],
      };
      for (const [what, args] of Object.entries(commands))
        await time(what, () => cluster.run(master, ...args));
    }
    for (let run = 0; run < runs; run++) {
      const switchOver = () => time('switchover', () => cluster.run(master, 'switchover'));
      add('the pause of a switchover', 's', await pauseOf(cluster, master, switchOver));
      master = await settled(master);
    }
    add('peak memory of a worker', 'MB', Math.max(...hosts.map(peakMegabytesOf)));
    for (let run = 1; run <= runs; run++) {
      const old = master;
      add('a failover', 's', await pauseOf(cluster, old, () => old.switchOff()));
      if (run === runs) break;
      startWorker(old);
      master = await settled(old);
    }
    const records = readFileOrEmpty(probeFile)
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line));
    add("longest delay of a worker's loop", 'ms', Math.max(...records.map((one) => one.delay)));
    add("most work in one turn of a worker's loop", 'ms', Math.max(...records.map((one) => one.work)));
  } catch (error) {
    process.stderr.write(hosts.map(({ workerLog }) => workerLog.slice(-4000)).join('\n'));
    throw error;
  } finally {
    await cluster.remove();
  }
  return merged(figures);
}

export async function measureSizes(shares: readonly number[], runs: number): Promise<readonly Figure[]> {
  const figures: Figure[] = [];
  for (const share of shares) figures.push(...(await measureShare(share, runs)));
  return figures;
}

/** Rows like an application's: numbers, times, words and random keys. A megabyte has about 8,100. */
const ordersSql = (megabytes: number): string => `create table orders as
  select g as id, (random() * 1e5)::int as customer, now() - random() * interval '900 days' as at,
    (random() * 500)::numeric(8, 2) as amount, md5(g::text)::uuid as key,
    'order of ' || (array['books', 'shoes', 'tools', 'games'])[1 + g % 4] || ' for user' || g % 9973 || '@example.org, paid by card' as note
  from generate_series(1, ${megabytes * 8100}) g`;

/** One process each, so the times are those of one core. */
export async function measureBackup(megabytes: number, runs: number): Promise<readonly Figure[]> {
  const cluster = new LargeCluster(0);
  const { n1 } = cluster;
  const figures: Figure[] = [];
  try {
    await cluster.fill();
    await n1.query(ordersSql(megabytes));
    await n1.query('vacuum freeze orders');
    await succeeds(cluster.init('-D', etc(n1), '--restart', '--repository', cluster.repository));
    const tool = `pgbackrest --config=${fileOf(n1)} --lock-path=${etc(n1)}/lock --log-level-file=off --stanza=main`;
    const blocks = recommendedLines(pgBackRestRelease(), 1).some(({ name }) => name === 'repo1-block');
    const kinds = {
      "0.9.0's options": `--compress-type=gz --no-repo1-bundle ${blocks ? '--reset-repo1-block' : ''}`,
      'the options of a new repository': '',
    };
    startWorker(n1);
    await until(
      'the first backup has ended',
      async () => (await n1.query("select from pgkeeper.backups where state = 'done'"))[0],
      longMs,
      500,
    );
    for (let run = 0; run < runs; run++)
      for (const [kind, options] of Object.entries(kinds)) {
        const start = performance.now();
        await cluster.shell(`${tool} --process-max=1 --type=full ${options} backup`);
        const seconds = (performance.now() - start) / 1000;
        const sizes = /"delta":(\d+),"repository":\{"delta":(\d+)(?!.*"repository")/.exec(
          await cluster.shell(`${tool} --output=json info | tail -c 1500`),
        );
        const [data = 0, stored = 0] = (sizes ?? assert.fail('info has no sizes'))
          .slice(1)
          .map((bytes) => Number(bytes) / 2 ** 20);
        const name = `a full backup of ${(data / 1024).toFixed(1)} GB with ${kind}`;
        figures.push({ name, unit: 'MB/s', values: [data / seconds] });
        figures.push({ name: `${name}: stored`, unit: 'MB', values: [stored] });
      }
  } finally {
    await cluster.remove();
  }
  return merged(figures);
}
