/** `pgkeeper backup now`, and the restore tests that the standbys run in turn: what they find, and when they give way. */
import assert from 'node:assert/strict';
import {
  closeSync,
  existsSync,
  openSync,
  readFileSync,
  renameSync,
  rmSync,
  truncateSync,
  writeFileSync,
  writeSync,
} from 'node:fs';
import { join } from 'node:path';
import { after, describe } from 'node:test';
import { runningDataDirectories } from '../../../../src/process/processes.js';
import { readFileOrEmpty } from '../../../../src/process/read-file-or-empty.js';
import { workerPid } from '../../../../src/process/single-worker.js';
import { freshFolder } from '../../../../src/testbed/owned-folder.js';
import { until } from '../../../../src/testbed/until.js';
import { BackedUpCluster } from '../../../support/backed-up-cluster.js';
import { succeeds } from '../../../support/loopback-cluster.js';
import { whyNoPgBackRest } from '../../../support/pgbackrest.js';
import { restore } from '../../../support/restore-copy.js';
import type { SetupHost } from '../../../support/setup-host.js';

describe('restore tests', { concurrency: false, skip: whyNoPgBackRest() }, () => {
  const cluster = new BackedUpCluster();
  const { n1, n2, n3, folder } = cluster;
  const events = join(folder, 'events');
  const tests = 'pgkeeper.restore_tests';
  const newest = `(select * from ${tests} order by started_at desc limit 1) t`;
  const copyOf = ({ data }: SetupHost): string => `${data}.pgkeeper-restore`;

  after(() => cluster.remove());

  async function fails(host: SetupHost, pattern: RegExp): Promise<void> {
    const { code, err } = await restore(host, 'test');
    assert.equal(code, 1, err);
    assert.match(err, pattern);
    assert.match(
      (await cluster.until('it is recorded', `select * from ${newest} where state = 'failed'`)).detail,
      pattern,
    );
    assert.ok(!existsSync(copyOf(host)));
  }

  /** Lets an hour pass for the schedule. */
  const age = (): Promise<unknown> =>
    cluster.master.query(`update ${tests} set started_at = started_at - interval '1 h', ended_at = ended_at - interval '1 h',
      changed_at = changed_at - interval '1 h' where state <> 'running'; notify pgkeeper, 'backup'`);

  /** The test then waits for the master's archiver. */
  async function startHeldTest(): Promise<SetupHost> {
    writeFileSync(cluster.holdOf(cluster.master), '');
    await age();
    const { node } = await cluster.until('a test runs', `select node from ${newest} where state = 'running'`);
    const host = cluster.hosts.find(({ name }) => name === node) ?? assert.fail();
    await until('it has its folder', () => existsSync(join(copyOf(host), 'data')), 60_000);
    return host;
  }

  async function untilInterrupted(host: SetupHost, pattern: RegExp): Promise<void> {
    const { state, detail } = await cluster.until(
      'it has ended',
      `select * from ${newest} where state <> 'running'`,
    );
    assert.match(`${state}: ${detail}`, new RegExp(`^interrupted: ${pattern.source}`));
    await until('its copy is removed', () => !existsSync(copyOf(host)), 60_000);
    assert.ok(!runningDataDirectories().some((path) => path.startsWith(copyOf(host))));
  }

  cluster.step('backup now takes an incremental backup from any node, and so does SQL', async () => {
    await cluster.create(3, 'pg_keeper.event_mode=warnings', `pg_keeper.event_command=echo %v >> ${events}`);
    await n1.query('create table t as select generate_series(1, 1000) as g');
    assert.match((await succeeds(cluster.run(n2, 'backup', 'now'))).out, /incremental backup on n1 is done/);
    await assert.rejects(n1.query("select pgkeeper.backup('diff')"), /must be full or incr/);
    await n1.query("select pgkeeper.backup('full')");
    await cluster.until('it is done', "select from pgkeeper.backups where state = 'done' offset 2");
    assert.match(cluster.labels().join(), /^[^,]+F,[^,]+I,[^,]+F$/);
  });

  cluster.step('the standbys take turns, and the result is shown', async () => {
    await cluster.set('restore_test_every=10s');
    await cluster.until(
      'both have passed',
      `select from ${tests} where state = 'passed' having count(distinct node) = 2`,
      240_000,
    );
    await cluster.set('restore_test_every=2min');
    await cluster.until('none runs', `select from ${newest} where state <> 'running'`);
    const { detail, backup } = await cluster.until(
      'a row',
      `select * from ${tests} where state = 'passed' and duration > '0'`,
    );
    assert.equal(backup, cluster.labels().at(-1));
    assert.match(detail, /the checksums of \d+ pages are right; all databases open/);
    assert.equal((await n1.query('table pgkeeper.backups')).length, 3);
    assert.match(
      (await succeeds(cluster.run(n3, 'backup', 'list'))).out,
      /where the archive ends.*on n[23] passed after/s,
    );
  });

  cluster.step('a test gives way to a command, and leaves nothing after a kill', async () => {
    let host = await startHeldTest();
    assert.match((await succeeds(restore(host, 'close'))).err, /ending the restore test/);
    await untilInterrupted(host, /an operator/);
    host = await startHeldTest();
    process.kill(workerPid(`${host.data}.pgkeeper-restore-test-lock`) ?? assert.fail(), 'SIGKILL');
    await untilInterrupted(host, /it was killed/);
    // No test starts in a pause.
    await succeeds(cluster.run(n1, 'pause'));
    await cluster.set('restore_test_every=10s');
    await cluster.untilFindings(
      /restore test overdue: the last one passed at .* was interrupted: it was killed/,
    );
    assert.doesNotMatch(readFileOrEmpty(events), /restore-test-failed/);
    await cluster.set('restore_test_every=2min');
    await succeeds(cluster.run(n1, 'resume'));
  });

  cluster.step('a test gives way to a lost node', async () => {
    const host = await startHeldTest();
    const other = host === n2 ? n3 : n2;
    await other.switchOff();
    await untilInterrupted(host, new RegExp(`${other.name} did not keep up`));
    await other.boot();
    other.startWorker();
    await cluster.untilWhole();
    await cluster.set('restore_test_every=off');
    await cluster.until('none runs', `select from ${newest} where state <> 'running'`);
    rmSync(cluster.holdOf(n1));
    // No test is due from here on.
    await cluster.set('restore_test_every=30d');
  });

  cluster.step('a test finds a missing mount, a truncated file and a gap', async () => {
    const empty = `${cluster.backups.tool} --repo1-path=${freshFolder(folder, 'empty')} archive-push %p`;
    await n2.query(`alter system set archive_command = '${empty}'`);
    await fails(n2, /does not show the stanza main .* Is it mounted/);
    await n2.query('alter system reset archive_command');
    await cluster.untilFindings(/^the restore test failed on n2: /);
    await until('the event', () => /restore-test-failed/.test(readFileOrEmpty(events)), 30_000);

    const label = cluster.labels().at(-1);
    const [file = ''] = cluster.filesLike(new RegExp(`${label}/bundle/1$`));
    const whole = readFileSync(file);
    truncateSync(file, 100);
    await fails(n2, new RegExp(`the backup ${label} cannot be used`));
    writeFileSync(file, whole);

    const segment = await cluster.untilArchived(await cluster.switchWal());
    renameSync(segment, join(folder, 'gap'));
    await fails(n2, /the archive has a gap/);
    renameSync(join(folder, 'gap'), segment);
    assert.match((await succeeds(restore(n2, 'test'))).out, /^The restore test passed after/);
    await cluster.untilFindings(/^$/);
  });

  cluster.step('a damaged page is a finding until a sound full backup, and fails a test', async () => {
    await n1.query('vacuum freeze t');
    await n1.query('checkpoint');
    const [{ path }] = await n1.query("select pg_relation_filepath('t') as path");
    const sound = readFileSync(join(n1.data, path));
    const file = openSync(join(n1.data, path), 'r+');
    writeSync(file, 'damage', 5000);
    closeSync(file);
    const { code, err } = await cluster.run(n1, 'backup', 'now', '--full');
    assert.equal(code, 1);
    assert.match(err, new RegExp(`is stored, but has damaged pages: .*${path}`));
    await cluster.untilFindings(/the backup tool has found damaged pages/);
    await until('the event', () => /backup-damaged/.test(readFileOrEmpty(events)), 30_000);
    writeFileSync(join(n1.data, path), sound);
    await fails(n3, new RegExp(`1 of its pages are damaged, first: .*${path}`));
    await cluster.set('restore_test_every=off');
    assert.match((await succeeds(cluster.run(n1, 'backup', 'list'))).out, /has damaged pages/);
    await cluster.backUp('--full');
    await cluster.untilFindings(/^$/);
  });

  cluster.step('a test gives way to a failover', async () => {
    await n1.query(`delete from ${tests} where state <> 'passed'`);
    writeFileSync(cluster.holdOf(n1), '');
    await cluster.set('restore_test_every=2min');
    const host = await startHeldTest();
    await cluster.loseMaster();
    await until('the copy is removed', () => !existsSync(copyOf(host)), 60_000);
    const ended = /test was interrupted: the (state of its node|master took no commit)/;
    await until('the test has ended', () => ended.test(host.workerLog), 60_000);
  });
});
