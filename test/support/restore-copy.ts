/** Runs `restore open` and `restore close` on a host, and checks what they leave. */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { findRestoreCopy, innerFolderOf, removeRestoreCopy } from '../../src/process/copy/restore-copy.js';
import { runningDataDirectories } from '../../src/process/processes.js';
import { until } from '../../src/testbed/until.js';
import type { Outcome } from './command-line.js';
import { type LoopbackCluster, succeeds } from './loopback-cluster.js';
import { withLogs } from './safety.js';
import { installation, type SetupHost } from './setup-host.js';

interface Opened {
  readonly conninfo: string;
  readonly directory: string;
  readonly lastCommit: string;
  readonly timeline: number;
  readonly databases: readonly string[];
  readonly copyBack: string;
  readonly copyDatabaseBack: string;
  readonly warnings: readonly string[];
}

export const now = async (host: SetupHost): Promise<string> =>
  (await host.query('select clock_timestamp()::text as time'))[0].time;

export const restore = (host: SetupHost, ...args: readonly string[]): Promise<Outcome> =>
  host.run(['restore', '-D', host.data, ...args]);

export async function openCopy(host: SetupHost, ...args: readonly string[]): Promise<Opened> {
  return JSON.parse((await succeeds(restore(host, 'open', '--json', ...args))).out);
}

export function read({ conninfo }: Pick<Opened, 'conninfo'>, sql: string): string {
  const options = { encoding: 'utf8', stdio: 'pipe', timeout: 60_000 } as const;
  return execFileSync(join(installation.binDirectory, 'psql'), ['-XAtc', sql, conninfo], options).trim();
}

function assertNoCopy({ data }: SetupHost): void {
  for (const folder of [`${data}.pgkeeper-restore`, innerFolderOf(data)]) {
    assert.ok(!existsSync(folder), folder);
    assert.ok(!runningDataDirectories().some((path) => path.startsWith(folder)));
  }
}

export async function closeCopy(host: SetupHost): Promise<void> {
  await succeeds(restore(host, 'close'));
  assertNoCopy(host);
}

export async function failsToOpen(
  host: SetupHost,
  args: readonly string[],
  code: number,
  message: RegExp,
): Promise<void> {
  const found = await restore(host, 'open', ...args);
  assert.equal(found.code, code, found.err);
  assert.match(found.err, message);
  assertNoCopy(host);
}

export async function removeCopy({ data }: SetupHost): Promise<void> {
  const copy = await findRestoreCopy(data);
  if (copy !== null) await removeRestoreCopy(copy);
}

export async function untilSynchronous(master: SetupHost): Promise<void> {
  const sql =
    "select from pg_stat_replication, pgkeeper.cluster_state where sync_state <> 'async' and sync_needed > 0";
  await until(
    `${master.name} has a synchronous standby`,
    async () => (await master.query(sql)).length > 0,
    60_000,
    250,
  );
}

/** Options of `init` with which one of two nodes replaces a lost host. A forced failover would remove that host. */
export const survivorTakesOver = ['--set', 'pg_keeper.quorum=survivor'] as const;

/** Switches the master off after a write that its standby lacks, so that it needs a rewind. See `survivorTakesOver`. */
export async function failOver(cluster: LoopbackCluster, old: SetupHost, next: SetupHost): Promise<void> {
  const isReady = (): boolean =>
    old.workerLog.includes(`next master is ${next.name}`) && !existsSync(join(next.data, 'pgkeeper.stale'));
  await until(`${next.name} can take over`, isReady, 60_000);
  const [{ pid }] = await old.query('select pid from pg_stat_replication where application_name = $1', [
    next.name,
  ]);
  process.kill(pid, 'SIGSTOP');
  await old.query('set synchronous_commit = local; create table lost ()');
  await old.switchOff();
  await until(
    `${next.name} is master`,
    async () => (await cluster.run(next, 'role', '--is', 'master')).code === 0,
    60_000,
    1000,
  ).catch((error: unknown) => Promise.reject(withLogs(error, old.workerLog + next.workerLog)));
}

/** `pgkeeper rebuild` would refuse the only standby. */
export async function rebuild(host: SetupHost): Promise<void> {
  await host.killWorker();
  await host.switchOff();
  await succeeds(host.run(['rejoin', '-D', host.data, '--copy']));
  host.startWorker();
}
