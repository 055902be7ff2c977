/** What a copy of `restore open` holds: its target, the meaning of its values, and what it does with a damaged repository. */
import assert from 'node:assert/strict';
import { execFileSync, execSync } from 'node:child_process';
import { existsSync, readFileSync, renameSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, describe } from 'node:test';
import { since } from '../../../../src/core/formats/postgres-versions.js';
import { freePort } from '../../../../src/testbed/free-port.js';
import { freshFolder } from '../../../../src/testbed/owned-folder.js';
import { BackedUpCluster } from '../../../support/backed-up-cluster.js';
import { succeeds } from '../../../support/loopback-cluster.js';
import { whyNoPgBackRest } from '../../../support/pgbackrest.js';
import { closeCopy, failsToOpen, openCopy, read, restore } from '../../../support/restore-copy.js';
import { installation, SetupHost } from '../../../support/setup-host.js';

describe('the targets of restore open', { concurrency: false, skip: whyNoPgBackRest() }, () => {
  const cluster = new BackedUpCluster();
  const { n1, backups, folder } = cluster;
  const r1 = new SetupHost(folder, 'r1');
  const byHand = `${backups.tool} --pg1-path=%d restore`;
  const at = { xid: '', lsn: '', first: '', newest: '' };

  after(async () => {
    await r1.remove();
    await cluster.remove();
  });

  const value = async (sql: string): Promise<string> => String(Object.values((await n1.query(sql))[0])[0]);
  const run = (line: string, database: string, table = ''): void =>
    void execSync(line.replace('TABLE', table).replaceAll('DATABASE', database), {
      cwd: '/',
      timeout: 60_000,
    });

  async function priceIn(...args: readonly string[]): Promise<string> {
    const price = read(await openCopy(n1, ...args), 'select price from t');
    await closeCopy(n1);
    return price;
  }

  async function init(...args: readonly string[]) {
    rmSync(r1.data, { recursive: true, force: true });
    const place = ['--host', '127.0.0.1', '--port', String(await freePort('127.0.0.1'))];
    return r1.setUp('init', ...place, '--passfile', join(folder, 'r1.pgpass'), ...args);
  }

  cluster.step('a copy stops before a transaction, at a restore point and at an LSN', async () => {
    await cluster.create(
      1,
      'timezone=America/New_York',
      'log_timezone=America/New_York',
      'datestyle=sql, dmy',
    );
    at.first = cluster.labels()[0] ?? '';
    await n1.query('create table t as select 1 as price');
    await n1.query("select pg_create_restore_point('it''s one')");
    await n1.query('update t set price = 2');
    at.lsn = await value('select pg_current_wal_insert_lsn()');
    await n1.query('update t set price = 3');
    await n1.query('update t set price = 4');
    at.xid = await value('select xmin from t');
    at.newest = await cluster.backUp();
    assert.match(at.newest, /I$/);
    assert.equal(await priceIn('--before-xid', at.xid), '3');
    assert.equal(await priceIn('--target-lsn', at.lsn), '2');
    const name = ['--target-name', "it's one"];
    await failsToOpen(
      n1,
      [...name, '--backup', at.newest],
      1,
      new RegExp(`${at.newest} cannot be used: .*before the backup[^]*--backup ${at.first}`),
    );
    assert.equal(await priceIn(...name, '--backup', at.first), '1');
    assert.equal(await priceIn(...name), '1');
  });

  cluster.step("the backup tool's target is honoured, or refused beside another", async () => {
    const command = [
      '--from-backup',
      `${byHand} --set=${at.first} --type=xid --target=${at.xid} --target-exclusive`,
    ];
    assert.equal(await priceIn(...command), '3');
    const time = [
      '--target-time',
      await value("select to_char(now() at time zone 'UTC', 'YYYY-MM-DD HH24:MI:SS') || 'Z'"),
    ];
    await failsToOpen(
      n1,
      [...command, ...time],
      4,
      /only one of the target time .* and the target recovery_target_xid/,
    );
    assert.match((await init(...command, ...time)).err, /only one of/);
    await failsToOpen(n1, [...time, '--before-xid', at.xid], 2, /cannot be used with/);
    await failsToOpen(n1, ['--backup', 'none'], 2, /no such backup/);
  });

  const logTime = (): Promise<string> =>
    value(
      "select to_char(clock_timestamp(), 'YYYY-MM-DD HH24:MI:SS.US TZ') from set_config('timezone', 'America/New_York', true)",
    );

  cluster.step('a dropped database and a partitioned table come back, and mean the same', async () => {
    await n1.query(
      'create table parts (g int) partition by list (g); create table part partition of parts default',
    );
    await n1.query('insert into parts values (1)');
    await n1.query('create database billing');
    const socket = await value(
      "select format('host=%s port=%s user=%s', split_part(current_setting('unix_socket_directories'), ',', 1), current_setting('port'), user)",
    );
    const asOwner = (sql: string): string =>
      execFileSync(join(installation.binDirectory, 'psql'), ['-XAtqc', sql, `${socket} dbname=billing`], {
        ...{ encoding: 'utf8', cwd: '/' },
        ...(process.getuid?.() === 0 && { uid: statSync(n1.data).uid }),
      }).trim();
    asOwner('create table bills as select 7 as g');
    const time = await logTime();
    assert.match(time, / E[SD]T$/);
    await n1.query('drop database billing');
    await n1.query('drop table parts');
    const copy = await openCopy(n1, '--target-time', time);
    assert.deepEqual([copy.databases, copy.warnings], [['postgres', 'billing'], []]);
    const meaning = "select '01/02/2026 12:00'::timestamptz::text || current_setting('lc_monetary')";
    assert.equal(read(copy, meaning), `01/02/2026 12:00:00 EST${await value('show lc_monetary')}`);
    run(copy.copyDatabaseBack, 'billing');
    assert.equal(asOwner('table bills'), '7');
    run(copy.copyBack, 'postgres', 'parts');
    assert.equal(
      (await n1.query('table parts')).length,
      Number(installation.major >= since.dumpsTableWithChildren),
    );
    await closeCopy(n1);
    const { err } = await succeeds(
      init('--from-backup', `${byHand} --type=time --target=%t`, '--target-time', time),
    );
    assert.match(err, /beginning of DROP DATABASE billing/);
    assert.deepEqual(await r1.query("select datconnlimit from pg_database where datname = 'billing'"), [
      { datconnlimit: -1 },
    ]);
    await r1.remove();
  });

  cluster.step('a new cluster gets the formats of a backup without postgresql.conf', async () => {
    await cluster.backUp();
    await cluster.untilArchived(await cluster.switchWal());
    const { err } = await succeeds(init('--from-backup', `${byHand} && rm %d/postgresql.conf`));
    assert.deepEqual(
      await r1.query("select reset_val from pg_settings where name = 'TimeZone'"),
      [{ reset_val: 'America/New_York' }],
      err,
    );
    await r1.remove();
  });

  cluster.step('a damaged backup is named, with the line for an older one', async () => {
    const [before, label] = [cluster.labels(), await cluster.backUp('--full')];
    assert.deepEqual(cluster.labels(), [...before, label]);
    const [file = ''] = cluster.filesLike(new RegExp(`${label}/bundle/1$`));
    const whole = readFileSync(file);
    truncateSync(file, 100);
    const { code, err } = await restore(n1, 'open');
    assert.equal(code, 1);
    assert.match(err, new RegExp(`the backup ${label} cannot be used: pgbackrest restore`));
    const [, ...words] = /pgkeeper (restore open .*)/.exec(err)?.[0].split(' ') ?? [];
    assert.match((await succeeds(n1.run(words))).out, /leaves out .* its place in publications/);
    await closeCopy(n1);
    writeFileSync(file, whole);
  });

  cluster.step('a gap is named, and needs consent', async () => {
    await n1.query('update t set price = 5');
    await cluster.switchWal();
    await n1.query('update t set price = 6');
    const segment = await cluster.switchWal();
    const gap = await cluster.untilArchived(segment);
    await cluster.untilArchived(await cluster.switchWal());
    renameSync(gap, join(folder, 'gap'));
    const named = `has a gap, and goes on with .*${segment}`;
    await failsToOpen(n1, [], 1, new RegExp(`incomplete: the archive ${named}[^]*--accept-data-loss`));
    await failsToOpen(
      n1,
      ['--target-time', await logTime(), '--accept-data-loss'],
      1,
      new RegExp(`cannot be reached: .*${named}`),
    );
    assert.equal(await priceIn('--accept-data-loss'), '5');
    const { out } = await succeeds(cluster.run(n1, 'backup', 'list'));
    assert.match(
      out,
      new RegExp(`${at.first} +full[^]* UTC to .* UTC, where the archive lacks ${segment}\n`),
    );
    renameSync(join(folder, 'gap'), gap);
  });

  cluster.step('a call that would overwrite a tablespace is not run', async () => {
    const place = freshFolder(folder, 'space');
    await n1.query(`create tablespace space location '${place}'`);
    const ran = `touch ${folder}/ran`;
    await failsToOpen(
      n1,
      ['--from-backup', `${ran}; barman recover main latest %d`],
      4,
      /Add: --tablespace "space:/,
    );
    assert.ok(!existsSync(join(folder, 'ran')));
    const script = ['--from-backup', `cp -a ${n1.data}/pg_tblspc %d`];
    await failsToOpen(n1, script, 4, /warning: this node has tablespaces.*this node is damaged/s);
  });

  cluster.step('without a server and a target, a copy has all of the archive', async () => {
    await cluster.untilArchived(await cluster.switchWal());
    await n1.switchOff();
    const { out } = await succeeds(restore(n1, 'open'));
    assert.match(out, /copy of the end of the archive is open\. Its last commit is of /);
    assert.equal(
      read(
        { conninfo: `host=${/ -h (\S+)/.exec(out)?.[1]} dbname=postgres user=${/ -U (\S+)/.exec(out)?.[1]}` },
        'table t',
      ),
      '6',
    );
    await closeCopy(n1);
    const { restorable, tests } = JSON.parse(
      (await succeeds(n1.run(['backup', 'list', '-D', n1.data, '--json']))).out,
    );
    assert.deepEqual([restorable.length, restorable[0].gap, tests], [1, null, null]);
  });
});
