/**
 * `init --from-backup` with each target, and copies of the period that it has abandoned. The repository is encrypted,
 * its passphrase is only in the environment, and pgBackRest's log is verbose.
 */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, describe } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { since } from '../../../../src/core/formats/postgres-versions.js';
import { until } from '../../../../src/testbed/until.js';
import { LoopbackCluster, succeeds } from '../../../support/loopback-cluster.js';
import { argumentsOf, NewHost } from '../../../support/new-host.js';
import { PgBackRest, whyNoPgBackRest } from '../../../support/pgbackrest.js';
import { closeCopy, now, openCopy, read, removeCopy, restore } from '../../../support/restore-copy.js';
import { installation, type SetupHost } from '../../../support/setup-host.js';

describe('targets and timelines', { concurrency: false, skip: whyNoPgBackRest() }, () => {
  const cluster = new LoopbackCluster();
  const { n1, n2, folder } = cluster;
  const backups = new PgBackRest(cluster, 'repo1-cipher-type=aes-256-cbc\nlog-level-console=detail');
  const secrets = join(folder, 'secrets.env');
  const tool = `set -a; . ${secrets}; ${backups.tool}`;
  const push = `${tool} --pg1-path="$PWD" archive-push %p`;
  const command = `${tool} --pg1-path=%d restore`;
  const [host, other] = [new NewHost(folder), new NewHost(folder, 'r2')];
  let [xid, lsn, afterRows] = ['', '', ''];

  after(async () => {
    for (const one of [n1, host]) await removeCopy(one);
    await Promise.all([host.remove(), other.remove()]);
    await cluster.remove();
  });

  async function pgBackRest(on: SetupHost, action: string): Promise<void> {
    const [{ port, socket }] = await on.query(
      "select current_setting('port') as port, current_setting('unix_socket_directories') as socket",
    );
    await backups.shell(
      `${tool} --pg1-path=${on.data} --pg1-port=${port} --pg1-socket-path=${socket} ${action}`,
    );
    // The catalogue has whole seconds.
    await delay(1100);
  }

  const rowsOf = (copy: { conninfo: string }): string =>
    read(copy, "select string_agg(v, ' ' order by v) from t");

  cluster.step('the test passes with a login trigger, and says nothing of the verbose log', async () => {
    writeFileSync(secrets, 'PGBACKREST_REPO1_CIPHER_PASS=only-here\n', { mode: 0o644 });
    const settings = ['archive_mode=on', `archive_command=${push}`, `pg_keeper.clone_command=${command}`];
    await succeeds(cluster.init(...settings.flatMap((one) => ['--set', one])));
    n1.startWorker();
    await pgBackRest(n1, 'stanza-create');
    await n1.query("create table t (v text); insert into t values ('a')");
    if (installation.major >= since.loginTriggers) {
      await n1.query('create database shop');
      const sql = `create table logins (at timestamptz);
        create function note() returns event_trigger language plpgsql as
          'begin if not pg_is_in_recovery() then insert into public.logins values (now()); end if; end';
        create event trigger note on login execute function note()`;
      const [{ conninfo }] = await n1.query(`select format('host=%s port=%s user=%s dbname=shop',
        current_setting('unix_socket_directories'), current_setting('port'), current_user) as conninfo`);
      await n1.query('select dblink_exec($1, $2)', [conninfo, sql]);
    }
    await pgBackRest(n1, 'backup');
    assert.doesNotMatch((await succeeds(restore(n1, 'test'))).err, /warning/);
  });

  cluster.step('a new node also replays the archive with that environment', async () => {
    for (let i = 0; i < 2; i++) await n1.query('select pg_current_xact_id(), pg_switch_wal(); checkpoint');
    assert.match((await succeeds(cluster.join(n2))).err, /the backup is restored/);
    await n2.switchOff();
    await n1.query("alter system set synchronous_commit = 'local'");
    await n1.query('select pg_reload_conf()');
  });

  cluster.step(
    'init stops at a restore point, at an LSN, and before a transaction that precedes a backup',
    async () => {
      await n1.query("insert into t values ('b'); select pg_create_restore_point('first')");
      await n1.query("insert into t values ('c')");
      [{ lsn }] = await n1.query('select pg_current_wal_insert_lsn()::text as lsn');
      await n1.query("insert into t values ('d')");
      [{ xid }] = await n1.query("insert into t values ('mistake') returning xmin::text as xid");
      await pgBackRest(n1, 'backup');
      await n1.query("insert into t values ('x'), ('y')");
      await n1.killWorker();
      afterRows = await now(n1);
      await n1.pgCtl('stop');

      const late = await succeeds(other.restore(command, '--target-name', 'first'));
      assert.match(
        late.err,
        /the restore point does not follow the backup \S+, or its name is wrong; going back/,
      );
      assert.deepEqual(await other.rows(), ['a']);
      await succeeds(other.restore(command, '--target-lsn', lsn));
      assert.deepEqual(await other.rows(), ['a', 'b', 'c']);
      const archiving = ['--set', 'archive_mode=on', '--set', `archive_command=${push}`];
      const { err } = await succeeds(host.restore(command, '--before-xid', xid, ...archiving));
      assert.match(err, /began after the target transaction/);
      assert.doesNotMatch(err, /warning/);
      assert.deepEqual(await host.rows(), ['a', 'b', 'c', 'd']);
    },
  );

  cluster.step(
    'a new host follows the new timeline, although the newest backup is of the old one',
    async () => {
      host.startWorker();
      await until(
        'it takes a write',
        () => host.query("insert into t values ('new') returning v").catch(() => null),
        60_000,
      );
      assert.match((await succeeds(restore(host, 'test'))).err, /WAL of timeline 1 .*--target-timeline 1/);
      const { out } = await succeeds(other.restore(command, '--json'));
      assert.equal(JSON.parse(out).followedTimeline, 2);
      assert.deepEqual(await other.rows(), ['a', 'b', 'c', 'd', 'new']);
    },
  );

  cluster.step('a time of the abandoned period has the rows of that period', async () => {
    await pgBackRest(host, '--type=full backup');
    const copy = await openCopy(host, '--target-time', afterRows);
    assert.deepEqual([rowsOf(copy), copy.timeline], ['a b c d mistake x y', 1]);
    await closeCopy(host);
    const present = await openCopy(host, '--target-time', await now(host));
    assert.deepEqual([rowsOf(present), present.warnings], ['a b c d new', []]);
    await closeCopy(host);
    await succeeds(
      other.restore(`${tool} --pg1-path=%d --type=time --target=%t restore`, '--target-time', afterRows),
    );
    assert.deepEqual(await other.rows(), ['a', 'b', 'c', 'd', 'mistake', 'x', 'y']);
  });

  cluster.step('with a tool that cannot list its archive, the abandoned WAL is named too', async () => {
    const [script, fetch] = [join(folder, 'restore.sh'), join(folder, 'fetch.sh')];
    const first = `$(ls ${backups.repository}/backup/main | head -1)`;
    writeFileSync(
      script,
      `${tool} --pg1-path="$1" --set=${first} --type=preserve restore 2>&1 >/dev/null\n`,
      { mode: 0o755 },
    );
    writeFileSync(fetch, `${tool} --pg1-path="$PWD" --log-level-console=error archive-get "$1" "$2"\n`, {
      mode: 0o755,
    });
    const { err } = await succeeds(
      other.restore(`sh ${script} %d`, '--set', `restore_command=sh ${fetch} %f %p`),
    );
    assert.deepEqual(await other.rows(), ['a', 'b', 'c', 'd', 'new']);
    await other.pgCtl('stop');
    await succeeds(other.run(argumentsOf(/^warning: .*WAL of timeline 1 .*/m.exec(err)?.[0])));
    assert.deepEqual(await other.rows(), ['a', 'b', 'c', 'd', 'mistake', 'x', 'y']);
  });

  cluster.step('a wrong passphrase and a wrong timeline are named', async () => {
    assert.match(
      (await other.restore(command, '--target-timeline', '9')).err,
      /no such timeline\s+It has: 1, 2/,
    );
    writeFileSync(secrets, 'PGBACKREST_REPO1_CIPHER_PASS=another\n');
    for (const { code, err } of [
      await other.restore(command),
      await restore(host, 'test', '--timeout', '1s'),
    ]) {
      assert.equal(code, 1, err);
      assert.match(err, /cannot be decrypted/);
    }
  });
});
