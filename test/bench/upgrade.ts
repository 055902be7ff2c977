/** The time without writes of `pgkeeper upgrade`, against that of `pg_upgrade --link`: with many rows, and with many tables. */
import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { readFileOrEmpty } from '../../src/process/read-file-or-empty.js';
import { runProgram } from '../../src/process/run-command.js';
import { freePort } from '../../src/testbed/free-port.js';
import { freshFolder } from '../../src/testbed/owned-folder.js';
import { until } from '../../src/testbed/until.js';
import { succeeds } from '../support/loopback-cluster.js';
import { installation, type SetupHost } from '../support/setup-host.js';
import { target, UpgradeScene } from '../support/upgrade-scene.js';
import { type Figure, merged } from './figure.js';

const sizes = [500_000, 5_000_000];
const tables = 50;

async function run(folder: string, bin: string, name: string, ...args: readonly string[]): Promise<void> {
  const { ok, output } = await runProgram(join(bin, name), args, {
    timeoutMs: 600_000,
    asOwnerOf: folder,
    cwd: folder,
  });
  if (!ok) throw new Error(`${name}: ${output}`);
}

/** Upgrades a copy of n1 that runs no worker, while the cluster is stopped. */
async function secondsAlone(scene: UpgradeScene): Promise<number> {
  const folder = freshFolder(scene.folder, 'alone');
  const [old, fresh] = [join(folder, 'old'), join(folder, 'new')];
  await succeeds(scene.run(scene.n1, 'stop', '--yes'));
  await run(folder, '/bin', 'cp', '-a', scene.n1.data, old);
  await run(folder, target.binDirectory, 'initdb', '-D', fresh, '--data-checksums', '--encoding=UTF8');
  await run(folder, '/bin', 'sync', '-f', folder);
  const since = performance.now();
  const places = ['-b', installation.binDirectory, '-d', old, '-D', fresh];
  await run(folder, target.binDirectory, 'pg_upgrade', '--link', '--jobs=2', ...places);
  const seconds = (performance.now() - since) / 1000;
  await succeeds(scene.run(scene.n1, 'start', '-D', scene.n1.data));
  await scene.untilSettled();
  return seconds;
}

export const longestGapOf = (times: readonly number[]): number =>
  times.reduce((longest, at, i) => Math.max(longest, at - (times[i - 1] ?? at)), 0) / 1000;

async function secondsWithoutWrites(scene: UpgradeScene): Promise<number> {
  const since = performance.now();
  const { copied } = JSON.parse((await succeeds(scene.upgrade(scene.n2, '--yes', '--json'))).out);
  if (copied.length > 0) throw new Error(`${copied.join(', ')} did not link their files`);
  await scene.assertNothingLost(await scene.untilSettled());
  return longestGapOf(scene.writer.acknowledged.map(({ at }) => at).filter((at) => at > since));
}

async function measure(rows: number): Promise<readonly Figure[]> {
  const scene = new UpgradeScene();
  try {
    await scene.begin();
    for (let i = 0; i < tables; i++)
      await scene.n1.query(`create table t${i} (id int primary key, text text);
        insert into t${i} select g, md5(g::text) from generate_series(1, ${rows / tables}) g`);
    await scene.complete();
    await scene.forgetColumnVersions(scene.n1);
    const alone = await secondsAlone(scene);
    const seconds = await secondsWithoutWrites(scene);
    const name = `${installation.major} to ${target.major}, ${rows.toLocaleString('en')} rows`;
    return [
      { name: `${name}: time without writes`, unit: 's', values: [seconds] },
      { name: `${name}: pg_upgrade --link alone`, unit: 's', values: [alone] },
    ];
  } finally {
    await scene.remove();
  }
}

export async function measureUpgrade(runs: number): Promise<readonly Figure[]> {
  const figures: Figure[] = [];
  for (let done = 0; done < runs; done++) for (const rows of sizes) figures.push(...(await measure(rows)));
  return merged(figures);
}

/** Lets the worker listen, and returns a function that asks it whether it lives. */
async function probeOf(host: SetupHost): Promise<() => Promise<boolean>> {
  const address = `127.0.0.1:${await freePort('127.0.0.1')}`;
  appendFileSync(join(host.data, 'postgresql.conf'), `pg_keeper.http_listen = '${address}'\n`);
  await host.query('select pg_reload_conf()');
  const probe = () =>
    fetch(`http://${address}/liveness`)
      .then(async (answer) => (await answer.text()) !== '' && answer.ok)
      .catch(() => false);
  await until(`the worker of ${host.name} listens`, probe, 60_000);
  return probe;
}

async function longestSilence(probe: () => Promise<boolean>, signal: AbortSignal): Promise<number> {
  const times = [performance.now()];
  for (; !signal.aborted; await delay(250)) if (await probe()) times.push(performance.now());
  return longestGapOf([...times, performance.now()]);
}

export const peakMegabytesOf = ({ workerPid }: SetupHost): number =>
  Number(/VmHWM:\s+(\d+)/.exec(readFileOrEmpty(`/proc/${workerPid}/status`))?.[1]) / 1024;

/** By the master's log, from the start of pg_upgrade until the step that follows it. */
function secondsOfPgUpgrade({ workerLog }: SetupHost): number {
  const timeOf = (step: string) =>
    Date.parse(new RegExp(`^(\\S+) .*upgrade: ${step}`, 'm').exec(workerLog)?.[1] ?? '');
  return (timeOf('checking that the linked files') - timeOf('running pg_upgrade')) / 1000;
}

/** Each table has a primary key and a TOAST table, so it has four files. */
async function measureTables(count: number): Promise<readonly Figure[]> {
  const scene = new UpgradeScene();
  const ended = new AbortController();
  try {
    await scene.begin();
    for (let first = 1; first <= count; first += 200)
      await scene.n1.query(`do $$ begin for i in ${first}..${Math.min(count, first + 199)} loop
        execute format('create table t%1$s (id int primary key, text text); insert into t%1$s values (1, 1)', i);
      end loop; end $$`);
    await scene.forgetColumnVersions(scene.n1);
    await scene.complete();
    const probes = await Promise.all(scene.hosts.map(probeOf));
    const silences = Promise.all(probes.map((probe) => longestSilence(probe, ended.signal)));
    const seconds = await secondsWithoutWrites(scene);
    ended.abort();
    const inner = secondsOfPgUpgrade(scene.n1);
    const figure = (what: string, unit: string, value: number): Figure => ({
      name: `${installation.major} to ${target.major}, ${count.toLocaleString('en')} tables: ${what}`,
      unit,
      values: [value],
    });
    return [
      figure('time without writes', 's', seconds),
      figure("pg_upgrade's part", 's', inner),
      figure("pgkeeper's part", 's', seconds - inner),
      figure("target for pgkeeper's part", 's', inner / 4 + 15),
      figure('longest time between two answers of a worker', 's', Math.max(...(await silences))),
      figure("peak memory of the master's worker (target 250)", 'MB', peakMegabytesOf(scene.n1)),
      figure(
        "peak memory of a standby's worker (target 250)",
        'MB',
        Math.max(...[scene.n2, scene.n3].map(peakMegabytesOf)),
      ),
    ];
  } finally {
    ended.abort();
    await scene.remove();
  }
}

export async function measureManyTables(count: number, runs: number): Promise<readonly Figure[]> {
  const figures: Figure[] = [];
  for (let done = 0; done < runs; done++) figures.push(...(await measureTables(count)));
  return merged(figures);
}
