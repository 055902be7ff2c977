/** A standby finds out by itself that it could not archive or back up as master. */
import assert from 'node:assert/strict';
import { chmodSync } from 'node:fs';
import { dirname } from 'node:path';
import { after, describe } from 'node:test';
import { freshFolder } from '../../../../src/testbed/owned-folder.js';
import { until } from '../../../../src/testbed/until.js';
import { BackedUpCluster } from '../../../support/backed-up-cluster.js';
import { whyNoPgBackRest } from '../../../support/pgbackrest.js';

describe('a standby that could not archive', { concurrency: false, skip: whyNoPgBackRest() }, () => {
  const cluster = new BackedUpCluster();
  const { n1, n2, backups, folder } = cluster;
  after(() => cluster.remove());

  const untilFinding = (pattern: RegExp) =>
    until(
      `the findings match ${pattern}`,
      async () => {
        const rows = await n1.query("select message from pgkeeper.findings where topic like 'archiv%'");
        const text = rows.map(({ message }) => message).join('\n');
        return pattern.test(text) || assert.fail(text);
      },
      60_000,
      300,
    );
  /** A reload brings the next trial forward. */
  const change = (sql: string) =>
    n2.query(`alter system ${sql}`).then(() => n2.query('select pg_reload_conf()'));

  cluster.step('a sound standby leaves one small file, and no finding', async () => {
    await cluster.create(2);
    await until('n2 has tried', () => cluster.filesLike(/pgkeeper-trial-6e32$/)[0], 60_000);
    await untilFinding(/^$/);
  });

  const push = (options: string): string => `${backups.tool} ${options} archive-push %p`;
  const faults: readonly (readonly [string, string, string, RegExp])[] = [
    [
      'its mount is lost',
      'archive_command',
      push(`--pg1-path="$PWD" --repo1-path=${freshFolder(folder, 'unmounted')}`),
      /unable to (load info|open missing) file/,
    ],
    [
      'its file names another data directory',
      'archive_command',
      `PGBACKREST_PG1_PATH=${folder} ${push('')}`,
      /is not the same as option pg1-path/,
    ],
    [
      'the directory of cp is missing',
      'archive_command',
      `cp %p ${folder}/gone/%f`,
      /gone, the directory of archive_command/,
    ],
    [
      'the backup tool is missing',
      'pg_keeper.backup_command',
      'no-such-tool backup',
      /no-such-tool, the program of backup_command/,
    ],
  ];

  for (const [what, setting, value, cause] of faults)
    cluster.step(what, async () => {
      await change(`set ${setting} = '${value}'`);
      await untilFinding(new RegExp(`^n2 could not archive or back up as master: .*${cause.source}.*$`));
      await change(`reset ${setting}`);
      await untilFinding(/^$/);
    });

  cluster.step('the repository is read-only', async () => {
    const archive = dirname(cluster.filesLike(/pgkeeper-trial-6e32$/)[0] ?? '');
    chmodSync(archive, 0o550);
    await n2.query('select pg_reload_conf()');
    await untilFinding(/^n2 could not archive .*Permission denied/m).finally(() => chmodSync(archive, 0o750));
  });
});
