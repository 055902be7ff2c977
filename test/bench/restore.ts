/** The time from a dropped table to a copy in which it can be read: by `restore open`, and by hand. */
import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { ownerFor } from '../../src/host/machine/owner.js';
import { readPidFile } from '../../src/process/pid-file.js';
import { hasServerProcess } from '../../src/process/processes.js';
import { freshFolder } from '../../src/testbed/owned-folder.js';
import { until } from '../../src/testbed/until.js';
import { LoopbackCluster, succeeds } from '../support/loopback-cluster.js';
import { PgBackRest } from '../support/pgbackrest.js';
import { closeCopy, now, openCopy, read, removeCopy } from '../support/restore-copy.js';
import { installation, type SetupHost } from '../support/setup-host.js';
import type { Figure } from './figure.js';

/** A page has 7 rows. */
const rowsPerMegabyte = 7 * 128;

export async function fillTable(host: SetupHost, megabytes: number): Promise<void> {
  await host.query(
    `create table filler as select repeat(md5(g::text), 34) from generate_series(1, ${Math.round(megabytes * rowsPerMegabyte)}) g`,
  );
  await host.query('vacuum freeze filler');
}

async function secondsToRead(open: () => Promise<{ readonly conninfo: string }>): Promise<number> {
  const start = performance.now();
  assert.equal(read(await open(), 'select count(*) from dropped'), '1');
  return (performance.now() - start) / 1000;
}

async function archive(host: SetupHost): Promise<void> {
  await host.query('select pg_current_xact_id()');
  const [{ name }] = await host.query('select pg_walfile_name(pg_switch_wal()) as name');
  const sql = 'select from pg_stat_archiver where last_archived_wal >= $1';
  await until(`${name} is archived`, async () => (await host.query(sql, [name])).length > 0, 300_000, 100);
}

/** Like the copy, this server runs without fsync. */
async function byHand({ n1, folder }: LoopbackCluster, backups: PgBackRest, time: string): Promise<number> {
  const data = freshFolder(folder, 'by-hand');
  const pgCtl = `${join(installation.binDirectory, 'pg_ctl')} -D ${data}`;
  try {
    return await secondsToRead(async () => {
      await archive(n1);
      await backups.shell(
        `${backups.tool} --pg1-path=${data} --type=time --target='${time}' --target-action=promote --archive-mode=off restore`,
      );
      await backups.shell(
        `${pgCtl} -l ${data}/start.log -o '-F -p 5432 -k ${data} -c listen_addresses= -c shared_preload_libraries= -c hot_standby=off' start`,
      );
      await until('the recovery has ended', () => readPidFile(data).status === 'ready', 300_000, 20);
      await backups.shell(`echo 'local all all trust' > ${data}/pg_hba.conf && ${pgCtl} reload`);
      return { conninfo: `host=${data} port=5432 dbname=postgres user=${ownerFor(data).name}` };
    });
  } finally {
    if (hasServerProcess(data)) await backups.shell(`${pgCtl} -m immediate stop`);
    rmSync(data, { recursive: true });
  }
}

export async function measureRestore(megabytes: number, runs: number): Promise<readonly Figure[]> {
  const cluster = new LoopbackCluster();
  const { n1 } = cluster;
  const backups = new PgBackRest(cluster);
  const [managed, manual]: [number[], number[]] = [[], []];
  try {
    const push = `archive_command=${backups.tool} --pg1-path="$PWD" archive-push %p`;
    await succeeds(cluster.init('--set', 'archive_mode=on', '--set', push));
    n1.startWorker();
    await backups.on(n1, 'stanza-create');
    await fillTable(n1, megabytes);
    await archive(n1);
    await backups.on(n1, 'backup');
    // pgBackRest compares whole seconds.
    await delay(1100);
    await n1.query('create table dropped as select 1');
    const time = await now(n1);
    await n1.query('drop table dropped');
    for (let run = 0; run < runs; run++) {
      managed.push(await secondsToRead(() => openCopy(n1, '--target-time', time)));
      await closeCopy(n1);
      manual.push(await byHand(cluster, backups, time));
    }
  } finally {
    await removeCopy(n1);
    await cluster.remove();
  }
  const beyond = managed.map((seconds, i) => seconds - (manual[i] ?? 0));
  return Object.entries({
    'restore open': managed,
    'restore by hand': manual,
    'restore open beyond the restore by hand': beyond,
  }).map(([name, values]) => ({ name: `${name}, ${megabytes} MB`, unit: 's', values }));
}
