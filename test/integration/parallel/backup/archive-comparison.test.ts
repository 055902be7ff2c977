/** A master compares pgBackRest's archive with its WAL: it repairs what it can, and a gap causes one backup. */
import assert from 'node:assert/strict';
import { appendFileSync, existsSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import { findFailureCause } from '../../../../src/process/archive/failure-cause.js';
import { until } from '../../../../src/testbed/until.js';
import { BackedUpCluster } from '../../../support/backed-up-cluster.js';
import { shortUpkeep } from '../../../support/command-line.js';
import { succeeds } from '../../../support/loopback-cluster.js';
import { whyNoPgBackRest } from '../../../support/pgbackrest.js';
import { closeCopy, openCopy, read } from '../../../support/restore-copy.js';
import { S3Server, whyNoS3Server } from '../../../support/s3-server.js';

describe('the comparison of the archive with the WAL', {
  concurrency: false,
  skip: whyNoPgBackRest(),
}, () => {
  const cluster = new BackedUpCluster();
  const { n1, backups } = cluster;
  const configFile = join(cluster.folder, 'pgbackrest.conf');
  const set = (...values: readonly string[]) => succeeds(cluster.run(n1, 'set', ...values));
  const gaps = async (): Promise<readonly string[]> =>
    (await n1.query("select details from pgkeeper.events where code = 'archive-gap' order by id")).map(
      ({ details }) => details.segments,
    );
  const backupTypes = async (): Promise<readonly string[]> =>
    (await n1.query('select type from pgkeeper.backups order by started_at')).map(({ type }) => type);
  const untilFinding = (pattern: RegExp) =>
    until(
      `a finding matches ${pattern}`,
      async () => {
        const rows = await n1.query("select message, fix from pgkeeper.findings where topic = 'archive'");
        const text = rows.map(({ message, fix }) => `${message}; ${fix}`).join('\n');
        assert.match(text, pattern);
        return { text };
      },
      90_000,
      500,
    );

  after(() => cluster.remove());

  async function commitSegment(): Promise<string> {
    await n1.query("insert into t values ('row')");
    return cluster.switchWal();
  }

  async function untilRecycled(segment: string): Promise<void> {
    const isGone = async (): Promise<boolean> => {
      await commitSegment();
      await n1.query('checkpoint');
      return !existsSync(join(n1.data, 'pg_wal', segment));
    };
    await until(`pg_wal has lost ${segment}`, isGone, 90_000, 500);
  }

  /** The marker is pushed again only after a comparison. */
  async function untilCompared(): Promise<void> {
    for (let round = 0; round < 2; round++) {
      rmSync(await until('the marker is there', () => cluster.filesLike(/00000001\.pgkeeper$/)[0]));
      await until('the marker is back', () => cluster.filesLike(/00000001\.pgkeeper$/)[0], 60_000);
    }
  }

  async function untilBackups(count: number): Promise<void> {
    await cluster.until(
      `${count} backups are done, and the catalogue counts the last`,
      `select from pgkeeper.backups where state = 'done' having count(*) >= ${count} and now() > max(ended_at) + interval '2 s'`,
    );
  }

  async function assertAllRowsRestore(): Promise<void> {
    await commitSegment();
    const rows = read(await openCopy(n1), 'select count(*) from t');
    await closeCopy(n1);
    assert.equal(rows, (await n1.query('select count(*) from t'))[0].count);
  }

  cluster.step('a deleted segment and marker are pushed again, and WAL that waits is no gap', async () => {
    n1.workerEnvironment = {
      PGKEEPER_TEST_PERIODS: `${shortUpkeep.PGKEEPER_TEST_PERIODS},archive-comparison=1000,cluster-poll=2000`,
    };
    await cluster.create(1, 'wal_keep_size=0');
    await n1.query('create table t (text text)');
    const segment = await commitSegment();
    rmSync(await cluster.untilArchived(segment));
    await cluster.untilArchived(segment);
    writeFileSync(cluster.holdOf(n1), '');
    const waiting = await commitSegment();
    await untilCompared();
    assert.deepEqual(cluster.filesLike(new RegExp(waiting)), []);
    rmSync(cluster.holdOf(n1));
    await cluster.untilArchived(waiting);
    assert.deepEqual([await gaps(), await backupTypes()], [[], ['full']]);
  });

  cluster.step('a failing archive is named with its cause, and is no gap', async () => {
    const config = readFileSync(configFile, 'utf8');
    appendFileSync(configFile, 'repo1-cipher-type=aes-256-cbc\nrepo1-cipher-pass=not-the-passphrase\n');
    const segment = await commitSegment();
    const { text } = await untilFinding(/^n1 cannot archive .*pgBackRest says .*(decrypted|CryptoError)/);
    assert.doesNotMatch(text, /another server|not-the-passphrase/);
    writeFileSync(configFile, config);
    await commitSegment();
    await cluster.untilArchived(segment);
    assert.deepEqual(await gaps(), []);
  });

  cluster.step('WAL that an overflowing queue has dropped gives a finding and one backup', async () => {
    const archive = join(backups.repository, 'archive');
    const config = readFileSync(configFile, 'utf8');
    await cluster.untilArchived(await commitSegment());
    renameSync(archive, `${archive}.away`);
    appendFileSync(configFile, 'archive-push-queue-max=32MB\n');
    const dropped = await commitSegment();
    await untilFinding(/pgBackRest says .*archive\/main\/archive\.info/);
    await untilRecycled(dropped);
    assert.deepEqual(await gaps(), []);
    // The backup cannot end before the worker has been restarted.
    const hold = `${n1.data}.backup-hold`;
    const [{ command }] = await n1.query("select current_setting('pg_keeper.backup_command') as command");
    writeFileSync(hold, '');
    await cluster.set(`backup_command=while [ -e ${hold} ]; do sleep 0.1; done; ${command}`);
    renameSync(`${archive}.away`, archive);
    await commitSegment();
    await cluster.untilFindings(new RegExp(`archive may lack ${dropped}.*until a new backup`));
    await cluster.until('a backup runs', "select from pgkeeper.backups where state = 'running'");
    writeFileSync(configFile, config);
    await n1.killWorker();
    n1.startWorker();
    await untilCompared();
    rmSync(hold);
    await untilBackups(2);
    await cluster.untilFindings(/^$/);
    await untilCompared();
    assert.deepEqual([(await gaps()).length, await backupTypes()], [1, ['full', 'incr']]);
    await assertAllRowsRestore();
  });

  cluster.step('so does an archive_command that was /bin/true for a while', async () => {
    await set('archive_command=/bin/true');
    await untilFinding(/^n1 has an archive_command that does nothing/);
    const skipped = await commitSegment();
    await untilRecycled(skipped);
    await set(`archive_command=${cluster.archiveCommand}`);
    await untilBackups(3);
    assert.match((await gaps()).slice(1).join('|'), /^[^|]+$/);
    await assertAllRowsRestore();
  });

  cluster.step('WAL from a time with archive_mode off is archived, and expired WAL is no gap', async () => {
    const restartWith = async (mode: string): Promise<void> => {
      await set(`archive_mode=${mode}`);
      await succeeds(cluster.run(n1, 'restart', '--in-place'));
    };
    await set('wal_keep_size=200MB');
    await restartWith('off');
    const unarchived = await commitSegment();
    await restartWith('on');
    await until(
      'the worker has handed the segment to the archiver',
      () =>
        ['ready', 'done'].some((one) =>
          existsSync(join(n1.data, `pg_wal/archive_status/${unarchived}.${one}`)),
        ),
      60_000,
    );
    await commitSegment();
    const file = await cluster.untilArchived(unarchived);
    await assertAllRowsRestore();
    await backups.on(n1, '--type=full --repo1-retention-full-type=count --repo1-retention-full=1 backup');
    assert.ok(!existsSync(file));
    await untilCompared();
    assert.deepEqual([(await gaps()).length, existsSync(file)], [2, false]);
  });

  cluster.step("another server's timeline is named, and the advice ends the finding", async () => {
    const { code } = await cluster.run(n1, 'check');
    const history = join(backups.repository, '00000002.history');
    writeFileSync(history, '1\t0/9000000\tno recovery target specified\n');
    await backups.shell(`${backups.tool} archive-push ${history}`);
    const { text } = await untilFinding(/^another server has written timeline 2 /);
    const checked = await cluster.run(n1, 'check');
    assert.deepEqual([checked.code, /has written\s+timeline 2/.test(checked.out)], [code, true]);
    const [, files] = /move (\S+) out of the repository/.exec(text) ?? assert.fail(text);
    await backups.shell(`cd ${backups.repository} && mkdir aside && mv ${files} aside`);
    await untilFinding(/^$/);
  });

  cluster.step('a full backup that has lost its files is reported once, and replaced', async () => {
    const before = await backupTypes();
    const full = cluster.labels().findLast((label) => label.endsWith('F')) ?? '';
    rmSync(join(backups.repository, 'backup/main', full, 'pg_data'), { recursive: true });
    await untilBackups(before.length + 1);
    await untilCompared();
    assert.deepEqual(await backupTypes(), [...before, 'full']);
    assert.deepEqual(
      await n1.query("select details ->> 'label' as label from pgkeeper.events where code = 'backup-lost'"),
      [{ label: full }],
    );
    await assertAllRowsRestore();
  });

  test('the cause is found for a wrong S3 key and for an outage', { skip: whyNoS3Server() }, async () => {
    const s3 = new S3Server(cluster.folder);
    const file = join(cluster.folder, 's3.conf');
    const causeWith = async (options: string): Promise<string> => {
      writeFileSync(file, `[global]\n${options}`);
      const call = `pgbackrest --config=${file} --stanza=main`;
      const { signal } = new AbortController();
      const request = {
        dataDirectory: n1.data,
        call,
        timeline: 1,
        systemIdentifier: '1',
        failsOn: null,
        signal,
      };
      return JSON.stringify(await findFailureCause(request));
    };
    await s3.start();
    const refusal = await causeWith(s3.options('/a').replace(s3.secret, 'wrong')).finally(() => s3.stop());
    assert.match(refusal.slice(0, 240), /403.*SignatureDoesNotMatch/);
    assert.doesNotMatch(refusal, new RegExp(s3.key));
    assert.match((await causeWith(s3.options('/a'))).slice(0, 240), /Connection refused/);
  });
});
