/** A second repository of pgBackRest, on S3, and the causes that a failed backup shows. */
import assert from 'node:assert/strict';
import { appendFileSync, chmodSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, describe } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { BackedUpCluster } from '../../../support/backed-up-cluster.js';
import { listed, listText, openListedTimes } from '../../../support/backup-list.js';
import { succeeds } from '../../../support/loopback-cluster.js';
import { NewHost } from '../../../support/new-host.js';
import { whyNoPgBackRest } from '../../../support/pgbackrest.js';
// This needs rclone.
import { S3Server, whyNoS3Server } from '../../../support/s3-server.js';

describe('two repositories', { concurrency: false, skip: whyNoPgBackRest() || whyNoS3Server() }, () => {
  const cluster = new BackedUpCluster();
  const { n1, backups, folder } = cluster;
  const s3 = new S3Server(folder);
  const spare = new NewHost(folder);
  const config = join(folder, 'pgbackrest.conf');
  const passphrase = 'the-Passphrase-0f-repo2';
  after(async () => {
    await Promise.all([s3.stop(), spare.remove()]);
    await cluster.remove();
  });

  async function check(): Promise<{ readonly code: number | null; readonly text: string }> {
    const { code, out } = await n1.run(['check', '-D', n1.data, '--json']);
    const findings: readonly Record<string, string>[] = JSON.parse(out).findings;
    const own = findings.filter(({ text = '' }) => text.includes("pgBackRest's"));
    return { code, text: own.map(({ level, text, mend }) => `${level}: ${text}; ${mend}`).join('\n') };
  }

  async function withConfig(from: string, to: string, body: () => Promise<void>): Promise<void> {
    const text = readFileSync(config, 'utf8');
    writeFileSync(config, text.replace(from, to));
    await body().finally(() => writeFileSync(config, text));
  }

  /** The cause is in the command's error, the event and the finding. */
  async function failsWith(cause: RegExp): Promise<void> {
    const { code, err } = await cluster.run(n1, 'backup', 'now');
    assert.equal(code, 1, err);
    assert.match(err, cause);
    await cluster.untilFindings(cause);
    const events = "select details ->> 'detail' as detail from pgkeeper.events where code = 'backup-failed'";
    await cluster.until('the event has the cause', `${events} and details ->> 'detail' ~ '${cause.source}'`);
    const shown = err + n1.workerLog + (await listText(n1)) + (await check()).text;
    for (const secret of [s3.key, s3.secret, passphrase, 'wrong-secret', 'stanza-create'])
      assert.ok(!shown.includes(secret), `${secret} in ${shown}`);
  }

  cluster.step('a repository with WAL and no backup is named, until it has one', async () => {
    await s3.start();
    await cluster.create(1);
    const sound = await check();
    assert.equal(sound.text, '');
    const more = 'repo1-cipher-type=aes-256-cbc\nrepo1-bundle=y\nrepo1-retention-full=2\n';
    appendFileSync(
      config,
      `log-level-console=detail\n${s3.options('/two')}${more}repo1-cipher-pass=${passphrase}\n`.replaceAll(
        'repo1',
        'repo2',
      ),
    );
    assert.match((await check()).text, /^warning: pgBackRest's repo2 has no stanza main.*stanza-create$/s);
    await backups.on(n1, 'stanza-create');
    await cluster.untilArchived(await cluster.switchWal());
    const advice = /pgBackRest's repo2 has no backup, .* with --repo=2/;
    const { code, text } = await check();
    assert.equal(code, sound.code);
    assert.match(text, advice);
    assert.match(await listText(n1), advice);
    const [{ command }] = await n1.query("select current_setting('pg_keeper.backup_command') as command");
    await cluster.set(`backup_command=${command} && ${command} --repo=2`);
    await cluster.backUp();
    await delay(1100);
    await cluster.untilArchived(await cluster.switchWal());
    await cluster.until(
      'both have the segment',
      "select where not exists (select from pg_ls_archive_statusdir() where name like '%.ready')",
    );
    const { backups: all, restorable, repositoryProblems } = await listed(n1);
    assert.deepEqual(
      all.map(({ repo, problem }) => [repo, problem]),
      [
        [1, null],
        [1, null],
        [2, null],
      ],
    );
    assert.deepEqual([restorable.map(({ repo }) => repo), repositoryProblems], [[1, 2], []]);
    assert.equal((await openListedTimes(n1, 'select 1')).length, 4);
    assert.equal((await check()).text, '');
    await cluster.set(`backup_command=${command} --repo=2`);
  });

  cluster.step('a wrong key shows the 403', () =>
    withConfig(s3.secret, 'wrong-secret', async () => {
      await failsWith(/HTTP request failed with 403/);
      assert.match(await listText(n1), /repo2 cannot be read: .*403/);
      assert.match((await check()).text, /repo2 cannot be read: .*403/);
      // A storage that is down would delay every segment by minutes.
      const { err } = await succeeds(spare.restore(`${backups.tool} --repo=1 --pg1-path=%d restore`));
      assert.doesNotMatch(err, /repo2/);
      await spare.empty();
    }),
  );

  cluster.step('a wrong passphrase is named', () =>
    withConfig(passphrase, 'wrong-secret', async () => {
      await failsWith(/cannot be decrypted/);
      assert.match(await listText(n1), /repo2 cannot be read: .*cannot be decrypted/);
    }),
  );

  cluster.step("a folder without permission, and a refused login, show the system's error", async () => {
    const [{ command }] = await n1.query("select current_setting('pg_keeper.backup_command') as command");
    await cluster.set(`backup_command=${command} --pg1-user=nobody_here`);
    await failsWith(/nobody_here/);
    await cluster.set(`backup_command=${command.replace(' --repo=2', '')}`);
    const stanza = join(backups.repository, 'backup/main');
    chmodSync(stanza, 0);
    await failsWith(/Permission denied/).finally(() => chmodSync(stanza, 0o750));
  });
});
