/** `backup list` with pgBackRest: every listed time opens, also after a lag, a loss of files and an expiry. */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, describe } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { BackedUpCluster } from '../../../support/backed-up-cluster.js';
import { listed, listText, openListedTimes } from '../../../support/backup-list.js';
import { whyNoPgBackRest } from '../../../support/pgbackrest.js';

/** Moves backups in pgBackRest's catalogue, by which it expires them. The checksum is that of the file's values as JSON. */
function shiftBackups(repository: string, days: Readonly<Record<string, number>>): void {
  const path = join(repository, 'backup/main/backup.info');
  const text = readFileSync(path, 'utf8').replace(/^(\d{8}-\w+(?:-\w+)?)=.*/gm, (line, label: string) =>
    line.replace(/(?<="backup-timestamp-st(?:art|op)":)\d+/g, (at) =>
      String(Number(at) + (days[label] ?? 0) * 86_400),
    ),
  );
  const sections = [...text.matchAll(/^\[(.*)\]\n((?:.+\n)+)/gm)].flatMap(([, name, body = '']) => {
    const values = body.match(/^(?!backrest-checksum=).+/gm)?.map((line) => line.replace(/^(.*?)=/, '"$1":'));
    return values === undefined ? [] : `"${name}":{${values.join(',')}}`;
  });
  const checksum = createHash('sha1')
    .update(`{${sections.join(',')}}`)
    .digest('hex');
  for (const file of [path, `${path}.copy`])
    writeFileSync(file, text.replace(/(?<=^backrest-checksum=")\w+/m, checksum));
}

describe('backup list', { concurrency: false, skip: whyNoPgBackRest() }, () => {
  const cluster = new BackedUpCluster();
  const { n1, backups, folder } = cluster;
  const label = { first: '', second: '', incremental: '', third: '' };
  const rows = 'select count(*) from t';
  after(() => cluster.remove());

  /** A listed time has whole seconds, so the row gets a second of its own. */
  async function addRow(): Promise<void> {
    await n1.query('insert into t default values');
    await delay(1100);
    await cluster.untilArchived(await cluster.switchWal());
  }

  async function without(path: string, body: () => Promise<void>): Promise<void> {
    renameSync(path, join(folder, 'aside'));
    await body().finally(() => renameSync(join(folder, 'aside'), path));
  }

  const problems = async (): Promise<readonly (string | null)[]> =>
    (await listed(n1)).backups.map(({ problem }) => problem);

  cluster.step('a period ends at a commit, and not when a late segment was archived', async () => {
    await cluster.create(1);
    label.first = cluster.labels()[0] ?? '';
    await n1.query('create table t (id int)');
    await addRow();
    label.second = await cluster.backUp('--full');
    await n1.killWorker();
    await delay(1100);
    writeFileSync(cluster.holdOf(n1), '');
    await n1.query('insert into t default values');
    await delay(1100);
    await cluster.switchWal();
    const [{ at }] = await n1.query('select clock_timestamp() as at');
    let last = '';
    for (let i = 0; i < 3; i++) {
      await n1.query("select pg_create_restore_point('no commit')");
      last = (await n1.query('select pg_walfile_name(pg_switch_wal() - 1) as name'))[0].name;
    }
    await delay(2100);
    rmSync(cluster.holdOf(n1));
    await cluster.untilArchived(last);
    // With a master, `restore open` would archive a later commit.
    await n1.switchOff();
    const { restorable } = await listed(n1);
    assert.deepEqual(
      restorable.map(({ end, gap }) => [end, gap]),
      [['archive', null]],
    );
    assert.ok(new Date(restorable[0]?.to ?? '') < at);
    const sql = "select count(*) from pg_class where relname = 'pg_class'";
    assert.deepEqual(await openListedTimes(n1, sql), ['1', '1']);
    await n1.boot();
    if (!n1.workerRuns) n1.startWorker();
    await cluster.until('the server is writable', 'select where not pg_is_in_recovery()');
  });

  cluster.step('a backup that lacks files has a problem, and its times are left out', async () => {
    label.incremental = await cluster.backUp();
    await addRow();
    label.third = await cluster.backUp('--full');
    await addRow();
    const inBackup = (name: string, path = ''): string => join(backups.repository, 'backup/main', name, path);
    assert.deepEqual(await problems(), [null, null, null, null]);
    const needs = `needs the lost files of ${label.second}`;
    await without(inBackup(label.second), async () => {
      const { backups: all, restorable } = await listed(n1);
      assert.deepEqual(
        all.map(({ problem }) => problem),
        [null, 'its files are gone', needs, null],
      );
      assert.deepEqual(
        restorable.map(({ end }) => end),
        ['backup', 'archive'],
      );
      assert.equal((await openListedTimes(n1, 'select 1')).length, 4);
    });
    await without(inBackup(label.second, 'backup.manifest'), async () =>
      assert.deepEqual(await problems(), [null, 'lacks backup.manifest', needs, null]),
    );
    await without(inBackup(label.third, 'bundle/1'), async () =>
      assert.match((await problems()).join(), /^,,,lacks .* of its files$/),
    );
    const start = /backup-archive-start="(\w+)"/.exec(
      readFileSync(inBackup(label.third, 'backup.manifest'), 'utf8'),
    )?.[1];
    // The worker would push the segment again.
    await n1.killWorker();
    await without(await cluster.untilArchived(start ?? ''), async () => {
      assert.deepEqual(await problems(), [null, null, null, `lacks ${start}`]);
      assert.deepEqual(
        (await listed(n1)).restorable.map(({ gap }) => gap),
        [start],
      );
    });
    n1.startWorker();
  });

  cluster.step(
    'after 14 days, old backups and their WAL expire, and the last 14 days still open',
    async () => {
      const segments = (): readonly string[] => cluster.filesLike(/[0-9A-F]{24}-\w+\.zst$/).toSorted();
      const manifest = readFileSync(
        join(backups.repository, 'backup/main', label.second, 'backup.manifest'),
        'utf8',
      );
      const days = { [label.first]: 22, [label.second]: 15, [label.incremental]: 14, [label.third]: 8 };
      const before = segments();
      shiftBackups(
        backups.repository,
        Object.fromEntries(Object.entries(days).map(([key, age]) => [key, -age])),
      );
      const newest = await cluster.backUp();
      shiftBackups(backups.repository, days);
      // The second backup is older than 14 days, but the oldest of those days need it.
      const kept = [label.second, label.incremental, label.third, newest];
      assert.deepEqual(cluster.labels(), kept);
      assert.notEqual(segments()[0], before[0]);
      assert.match(
        segments()[0] ?? '',
        new RegExp(`/${/backup-archive-start="(\w+)"/.exec(manifest)?.[1]}-`),
      );
      await addRow();
      const { backups: all, restorable } = await listed(n1);
      assert.deepEqual(
        all.map((one) => [one.label, one.problem]),
        kept.map((one) => [one, null]),
      );
      assert.deepEqual(
        restorable.map(({ end }) => end),
        ['archive'],
      );
      assert.deepEqual(await openListedTimes(n1, rows), ['1', '5']);
      assert.doesNotMatch(await listText(n1), /warning|lacks/);
      assert.deepEqual(await n1.query("select details from pgkeeper.events where code = 'archive-gap'"), []);
      assert.equal(await cluster.findings(), '');
    },
  );

  cluster.step('an incremental backup becomes full if its base has lost a file', async () => {
    assert.match(await cluster.backUp(), /I$/);
    rmSync(join(backups.repository, 'backup/main', await cluster.backUp('--full'), 'bundle/1'));
    assert.match(await cluster.backUp(), /F$/);
    assert.equal((await problems()).at(-1), null);
  });
});
