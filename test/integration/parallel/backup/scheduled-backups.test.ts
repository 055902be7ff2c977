/** backup_command with pgBackRest and a retention of two full backups, on two nodes. */

import assert from 'node:assert/strict';
import { appendFileSync, existsSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, describe } from 'node:test';
import { readProcFile } from '../../../../src/process/process-stat.js';
import { readFileOrEmpty } from '../../../../src/process/read-file-or-empty.js';
import { freePort } from '../../../../src/testbed/free-port.js';
import { until } from '../../../../src/testbed/until.js';
import { fetchWith, tokenIn } from '../../../support/http-token.js';
import { LoopbackCluster, succeeds } from '../../../support/loopback-cluster.js';
import { PgBackRest, whyNoPgBackRest } from '../../../support/pgbackrest.js';
import type { SetupHost } from '../../../support/setup-host.js';

describe('scheduled backups', { concurrency: false, skip: whyNoPgBackRest() }, () => {
  const cluster = new LoopbackCluster();
  const { n1, n2 } = cluster;
  const backups = new PgBackRest(cluster, 'repo1-retention-full=2');
  const { tool } = backups;
  const command = `${tool} --pg1-path=%d --pg1-port=%p --pg1-socket-path="$(sed -n 5p %d/postmaster.pid)" --archive-timeout=600 --type=%v backup`;
  /** While this file exists, nothing is archived, and so pgBackRest hangs in its backup. */
  const hold = join(cluster.folder, 'hold');
  const events = join(cluster.folder, 'events');
  let master = n1;
  let url = '';

  after(() => cluster.remove());

  const soon = (what: string, holds: () => Promise<boolean> | boolean) =>
    until(what, async () => holds(), 90_000, 500);
  const set = (...values: readonly string[]) =>
    succeeds(cluster.run(master, 'set', ...values.map((one) => `pg_keeper.${one}`)));
  const runs = async (): Promise<readonly string[]> =>
    (await master.query('select * from pgkeeper.backups order by 1')).map(
      (r) => `${r.node} ${r.type} ${r.state}`,
    );
  const untilLast = (...last: readonly string[]) =>
    soon(last.join(', '), async () => (await runs()).slice(-last.length).join() === last.join());
  const output = async (name: string): Promise<string> =>
    (await cluster.run(master, name)).out.replaceAll(/\s+/g, ' ');
  const findings = async (): Promise<string> =>
    (await master.query("select message from pgkeeper.findings where topic = 'backup'"))
      .map((r) => r.message)
      .join();
  const get = async (path: string): Promise<string> =>
    (await fetchWith(await tokenIn(n1.data), url + path)).text();
  const labels = (): readonly string[] =>
    readdirSync(join(backups.repository, 'backup/main')).filter((name) => /^\d/.test(name));
  const toolPids = (): readonly string[] =>
    readdirSync('/proc').filter((pid) => {
      const line = readProcFile(Number(pid), 'cmdline').replaceAll('\0', ' ');
      return line.includes(cluster.folder) && /^\S*pgbackrest .* backup $/.test(line);
    });
  const untilSynchronous = () =>
    soon('the standby is synchronous', async () => {
      const sql = `select from pg_stat_replication where sync_state <> 'async'`;
      return (await master.query(sql)).length === 1;
    });
  /** Lets time pass for the schedule. A reload makes the worker read the table again. */
  const age = async (interval: string): Promise<void> => {
    await master.query(
      `update pgkeeper.backups set started_at = started_at - $1::interval, ended_at = ended_at - $1::interval`,
      [interval],
    );
    for (const host of [n1, n2]) if (host.workerRuns) process.kill(host.workerPid ?? assert.fail(), 'SIGHUP');
  };
  const startHangingBackup = async (interval: string, type: string): Promise<void> => {
    writeFileSync(hold, '');
    await age(interval);
    await untilLast(`${master.name} ${type} running`);
    await soon('pgBackRest runs', () => toolPids().length === 1);
  };

  cluster.step('check advises backups for an archiving cluster, and set refuses a bad schedule', async () => {
    const address = `127.0.0.1:${await freePort('127.0.0.1')}`;
    url = `http://${address}`;
    // No period begins during the test, and the full one has lasted for days.
    const at = new Date(Date.now() - 6 * 3_600_000);
    const day = Math.floor((at.getTime() - Date.UTC(1970, 0, 4)) / 86_400_000);
    const settings = [
      'archive_mode=on',
      `archive_command=while [ -e ${hold} ]; do sleep 0.2; done; ${tool} --pg1-path="$PWD" archive-push %p`,
      'pg_keeper.event_mode=warnings',
      `pg_keeper.event_command=echo %n %v >> ${events}`,
      `pg_keeper.http_listen=${address}`,
      `pg_keeper.backup_at=${at.toISOString().slice(11, 16)}`,
      `pg_keeper.backup_full_every=${[300, 307, 331, 360].find((days) => day % days > 10)}d`,
    ];
    await succeeds(cluster.init(...settings.flatMap((one) => ['--set', one])));
    n1.startWorker();
    await backups.on(n1, 'stanza-create');
    await succeeds(cluster.join(n2, '--set', 'pg_keeper.http_listen=off'));
    n2.startWorker();
    await untilSynchronous();
    await soon('check advises', async () =>
      /no backup is scheduled.*backup_command.*backup_status_file/.test(await output('check')),
    );
    assert.doesNotMatch(await get('/metrics'), /last_backup/);
    const { code, err } = await cluster.run(n1, 'set', 'pg_keeper.backup_at=2am');
    assert.notEqual(code, 0);
    assert.match(err.replaceAll(/\s+/g, ' '), /time of day in UTC/);
  });

  cluster.step('a failure is reported, and the corrected command runs at once', async () => {
    await set(`backup_command=${command.replace('=main', '=typo')}`);
    await soon('the finding', async () =>
      /last backup failed: exit code \d+: ERROR.*typo/.test(await findings()),
    );
    await soon('the event', () => readFileOrEmpty(events).includes('n1 backup-failed'));
    await set(`backup_command=${command}`);
    await untilLast('n1 full failed', 'n1 full done');
    assert.equal(labels().length, 1);
    await soon('no finding', async () => (await findings()) === '');
    assert.match(
      await get('/metrics'),
      /last_backup_time_seconds\S* [1-9].*backup_interval_seconds\S* 86400/s,
    );
  });

  cluster.step('a backup that hangs becomes overdue', async () => {
    await startHangingBackup('2 days', 'incr');
    await soon('the finding', async () => /backup overdue/.test(await findings()));
    assert.match(await output('status'), /backup overdue.*running since/);
    assert.match((await succeeds(cluster.run(n1, 'check'))).out, /backup overdue/);
    await soon('the metric', async () => /code="backup-overdue",topic="backup"/.test(await get('/metrics')));
    await soon('the event', () => readFileOrEmpty(events).includes('backup-overdue'));
    assert.deepEqual(readFileOrEmpty(events).match(/.*backup-overdue/g), ['n1 backup-overdue']);
    assert.match(await get('/ui/data'), /backup overdue/);
  });

  cluster.step('the backup outlives its worker, and the next worker records it', async () => {
    const pids = toolPids();
    await succeeds(cluster.run(n1, 'pause'));
    process.kill(n1.workerPid ?? assert.fail(), 'SIGTERM');
    await soon('the worker has stopped', () => !n1.workerRuns);
    n1.startWorker();
    await soon('the worker has read the table', async () =>
      /last_backup/.test(await get('/metrics').catch(() => '')),
    );
    assert.deepEqual(toolPids(), pids);
    rmSync(hold);
    await untilLast('n1 full done', 'n1 incr done');
    await succeeds(cluster.run(n1, 'resume'));
    await soon('no finding', async () => (await findings()) === '');
  });

  cluster.step('a switchover ends a frozen backup, and the new master makes up for it', async () => {
    await startHangingBackup('1 year', 'full');
    process.kill(Number(toolPids()[0]), 'SIGSTOP');
    rmSync(hold);
    await succeeds(cluster.run(n1, 'switchover', 'n2'));
    master = n2;
    await soon('pgBackRest has ended', () => toolPids().length === 0);
    await untilLast('n1 full interrupted');
    await age('1 min');
    await untilLast('n1 full interrupted', 'n2 full done');
    assert.ok(!existsSync(join(n1.data, 'pg_logical/pgsql_tmp_backup')));
    await untilSynchronous();
  });

  cluster.step("an empty command ends the backup, and another node's backup_status_file counts", async () => {
    await startHangingBackup('1 day', 'incr');
    const record = (host: SetupHost, at: number, seconds: number): void =>
      writeFileSync(join(host.data, 'last-backup'), `${Math.floor(at / 1000)} ${seconds}\n`);
    record(n1, Date.UTC(2020, 0, 2), 10);
    record(n2, Date.UTC(2020, 0, 1), 10);
    await set('backup_command=', 'backup_status_file=last-backup');
    await untilLast('n2 incr interrupted');
    await soon('pgBackRest has ended', () => toolPids().length === 0);
    await soon('the warning', async () => /backup overdue.*backup_status_file/.test(await output('status')));
    await soon('the event', () => /ended at 2020-01-02.*backup-overdue/.test(n2.workerLog));
    record(n1, Date.now(), 86_400);
    await soon('no warning', async () => !/backup overdue/.test(await output('status')));
  });

  cluster.step(
    'the master is lost halfway; the survivor takes the backup, and the oldest expire',
    async () => {
      const oldest = labels().slice(0, 2);
      assert.match(oldest.join(), /F,.*I$/);
      await age('1 year');
      await set(`backup_command=${command}`, 'backup_status_file=');
      await soon('pgBackRest runs', () => toolPids().length === 1);
      // This commit waits until the standby has the row.
      await n2.query('create table t ()');
      await n2.switchOff();
      await soon('pgBackRest has ended without a worker', () => toolPids().length === 0);
      rmSync(hold);
      await soon('n1 waits for an operator', () => n1.workerLog.includes('no-tie-break'));
      await succeeds(cluster.run(n1, 'failover', 'n1', '--accept-data-loss', '--yes'));
      master = n1;
      await untilLast('n2 full interrupted');
      // It is the second interruption in a row, so the wait has doubled.
      await age('2 min');
      await untilLast('n2 full interrupted', 'n1 full done');
      assert.deepEqual(
        labels().map((label) => oldest.includes(label)),
        [false, false],
      );
    },
  );

  cluster.step(
    'a registry without the table is reported; with it, backups recur and old rows go',
    async () => {
      await n1.query(`insert into pgkeeper.backups select now() - g * interval '1 day', now(), 'n2', 'incr', 'failed', '', 1
      from generate_series(1, 1100) g; alter table pgkeeper.backups rename to hidden`);
      appendFileSync(
        join(n1.data, 'postgresql.auto.conf'),
        "pg_keeper.backup_command = 'echo %v on %n'\npg_keeper.backup_every = '2s'\n",
      );
      await n1.query('select pg_reload_conf()');
      await soon('the finding', async () =>
        /backups does not exist.*pgkeeper migrate/.test(await findings()),
      );
      await n1.query('alter table pgkeeper.hidden rename to backups');
      await soon(
        'two backups',
        async () => (await n1.query("select from pgkeeper.backups where detail = 'incr on n1'")).length >= 2,
      );
      assert.ok((await runs()).length <= 1002);
    },
  );
});
