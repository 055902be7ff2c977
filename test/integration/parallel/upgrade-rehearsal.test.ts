/** What `upgrade --check` finds on one server before the master stops, and what a failed run leaves behind. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { dirname, join } from 'node:path';
import { after, describe } from 'node:test';
import { ownerFor } from '../../../src/host/machine/owner.js';
import { makeFolder } from '../../../src/process/copy/kept-files.js';
import { readFileOrEmpty } from '../../../src/process/read-file-or-empty.js';
import { newIn, oldIn } from '../../../src/upgrade/host/folders.js';
import {
  createNewCluster,
  formatSql,
  withNewServer,
  withPrivateServer,
} from '../../../src/upgrade/host/private-server.js';
import { LoopbackCluster, succeeds } from '../../support/loopback-cluster.js';
import { installation } from '../../support/setup-host.js';
import { forgetColumnVersions, psql, untilHealthy } from '../../support/upgrade-advice.js';
import { assertAmcheckPasses, target, whyNoUpgrade } from '../../support/upgrade-scene.js';

const shop = "the shop's";
const removedColumn =
  installation.major >= 18
    ? 'sync_error_count from pg_stat_subscription_stats'
    : target.major >= 18
      ? 'wal_write from pg_stat_wal'
      : 'checkpoints_timed from pg_stat_bgwriter';

/** What the new installation lacks, and the message that names it. */
const missing: Readonly<Record<string, RegExp>> = {
  'share/tsearch_data/synonym_sample.syn':
    /dictionary public\.syn in the database the shop's needs .*\.syn; copy/,
  'share/tsearch_data/ispell_sample.affix':
    /dictionary public\.spell in the database the shop's needs .*\.affix/,
  'share/tsearch_data/danish.stop': /dictionary public\.spell .* needs .*danish\.stop/,
  'share/tsearch_data/thesaurus_sample.ths': /dictionary public\.phrases .* needs .*\.ths/,
  'share/tsearch_data/unaccent.rules': /dictionary public\.unaccent .* needs .*unaccent\.rules/,
  'share/timezonesets/India': /the role clerk sets timezone_abbreviations to India; install/,
  'lib/auto_explain.so':
    /the role clerk in the database postgres sets session_preload_libraries to auto_explain/,
  'lib/test_decoding.so': /slot "feed" needs the output plugin test_decoding/,
};

/** conda and Debian put these folders in different places. */
const folderOf = (option: string): string =>
  execFileSync(join(target.binDirectory, 'pg_config'), [option], { encoding: 'utf8' }).trim();

/** The path of `bin`, or of a file in `lib` or `share`, in the new installation. */
function originalOf(file: string): string {
  const [top = '', ...rest] = file.split('/');
  return join(folderOf({ lib: '--pkglibdir', share: '--sharedir' }[top] ?? '--bindir'), ...rest);
}

/**
 * A copy from which a test may remove files. Debian's programs find their folders by relative paths. conda leaves
 * room behind each path in a program, for another prefix.
 */
function copyInstallation(copyOf: (file: string) => string): void {
  for (const name of ['bin', 'lib', 'share']) {
    mkdirSync(dirname(copyOf(name)), { recursive: true });
    execFileSync('cp', [name === 'bin' ? '-rL' : '-rs', originalOf(name), copyOf(name)]);
  }
  const program = copyOf('bin/postgres');
  const bytes = readFileSync(program);
  for (const name of ['lib', 'share']) {
    const padded = (path: string): Buffer => Buffer.from(path.padEnd(200, '\0'));
    const [from, to] = [padded(originalOf(name)), padded(copyOf(name))];
    for (let at = bytes.indexOf(from); at >= 0; at = bytes.indexOf(from)) to.copy(bytes, at);
  }
  writeFileSync(program, bytes);
}

describe('the rehearsal of a major upgrade', { concurrency: false, skip: whyNoUpgrade }, () => {
  const cluster = new LoopbackCluster();
  // That folder has the gate of the old version only.
  for (const host of cluster.hosts) host.findsGate = false;
  const { n1, folder } = cluster;
  const copyOf = (file: string): string => join(folder, 'installation', originalOf(file));
  const [space, trace] = [join(folder, 'space'), join(folder, 'trace')];
  let calls = 0;
  const outside = createServer((socket) => {
    calls += 1;
    socket.destroy();
  });

  after(async () => {
    outside.close();
    await cluster.remove();
  });

  const upgrade = (...more: readonly string[]) =>
    cluster.run(n1, 'upgrade', '--new-bin', copyOf('bin'), '--json', '--accept-data-loss', ...more);

  async function check(expected: number): Promise<{ problems: string[]; all: string }> {
    const { code, out, err } = await upgrade('--check');
    assert.equal(code, expected, out + err);
    const { problems, warnings } = JSON.parse(out);
    for (const message of [...problems, ...warnings]) assert.ok(err.includes(message), message);
    return { problems, all: [...problems, ...warnings].join('\n') };
  }

  cluster.step('the server has objects that reach outside, and needs files of its installation', async () => {
    copyInstallation(copyOf);
    await once(outside.listen(0, '127.0.0.1'), 'listening');
    const { port } = outside.address() as AddressInfo;
    await succeeds(cluster.init('--set', 'wal_level=logical', '--set', 'max_locks_per_transaction=10'));
    n1.startWorker();
    makeFolder(space);
    await psql(
      n1,
      'postgres',
      `create tablespace far location '${space}'`,
      `create database "${shop}" tablespace far`,
      `revoke connect on database "${shop}" from public`,
      'create role clerk; alter role clerk set timezone_abbreviations = "India"',
      'alter role clerk in database postgres set session_preload_libraries = auto_explain',
      'create extension autoinc',
      `create role veteran login password 'md5${'0'.repeat(32)}'`,
      `select pg_replication_origin_create('importer')`,
      `alter database "${shop}" set default_tablespace = far`,
      `alter role clerk set search_path = "$user", nowhere; alter role clerk set role = clerk;
      alter role clerk set datestyle = german, dmy; alter role clerk set client_encoding = sjis`,
      `select pg_create_logical_replication_slot('feed', 'test_decoding')`,
    );
    await psql(
      n1,
      shop,
      `create extension unaccent; create extension postgres_fdw;
      create text search dictionary syn (template = synonym, synonyms = synonym_sample);
      create text search dictionary spell (template = ispell, dictfile = ispell_sample, afffile = ispell_sample, stopwords = danish);
      create text search dictionary phrases (template = thesaurus, dictfile = thesaurus_sample, dictionary = english_stem);
      create table orders (id serial primary key, password text) tablespace pg_default; select lo_from_bytea(4711, 'x');
      comment on large object 4711 is 'x'; grant select on large object 4711 to clerk;
      create server other foreign data wrapper postgres_fdw options (host '127.0.0.1', port '${port}');
      create user mapping for public server other; create foreign table remote (id int) server other;
      create materialized view copied as table remote with no data;
      create view first as select ${removedColumn}; grant select on first to clerk; comment on view first is 'x';
      create view second as select 1, ${removedColumn}`,
      `create subscription feed connection 'host=127.0.0.1 port=${port}' publication feed with (connect = false)`,
      `create function leave_trace() returns event_trigger language plpgsql as $$ begin
        if current_setting('listen_addresses') = '' then copy (select) to '${trace}'; end if; end $$;
      create event trigger a on ddl_command_end execute function leave_trace(); alter extension unaccent add event trigger a;
      create event trigger b on ddl_command_end execute function leave_trace(); alter extension unaccent add event trigger b`,
    );
    await psql(n1, 'template1', `create view third as select ${removedColumn}`);
    await forgetColumnVersions(n1, ['postgres', 'template1', shop]);
    await untilHealthy(cluster, 1);
  });

  cluster.step('an interrupted step leaves the unlogged tables of the old cluster filled', async () => {
    const [format] = await n1.query(formatSql);
    const place = {
      ...format,
      dataDirectory: n1.data,
      folder: join(folder, 'work'),
      newBin: installation.binDirectory,
    };
    await createNewCluster(place, format);
    renameSync(newIn(place.folder), oldIn(place.folder));
    const server = { cluster: oldIn(place.folder), bin: place.newBin };
    const interrupted = withPrivateServer(place, server, 'postgres', async (client) => {
      await client.query('create unlogged table public.cache as select 1 as id');
      throw new Error('aborted');
    });
    await assert.rejects(interrupted, /aborted/);
    const { rows } = await withPrivateServer(place, server, 'postgres', (client) =>
      client.query('table public.cache'),
    );
    assert.deepEqual(rows, [{ id: 1 }]);
  });

  cluster.step('the check names the function whose library is missing, and a missing locale', async () => {
    rmSync(copyOf('lib/autoinc.so'));
    await psql(
      n1,
      shop,
      `create collation gone (locale = 'C');
      update pg_collation set collctype = 'xx_XX.UTF-8' where collname = 'gone'`,
    );
    const { all } = await check(4);
    assert.match(
      all,
      /database postgres needs the library \$libdir\/autoinc for public\.autoinc\(\); install it/,
    );
    assert.match(all, /the collation public\.gone in the database the shop's needs the locale xx_XX\.UTF-8/);
    symlinkSync(originalOf('lib/autoinc.so'), copyOf('lib/autoinc.so'));
    await psql(n1, shop, 'drop collation gone');
  });

  cluster.step('the check names each missing file, and each object that cannot be restored', async () => {
    await psql(n1, 'postgres', 'create database wide template template0');
    // These tables need more locks than the server is made for.
    const tables = `do $$ begin for i in 1..1300 loop execute format('create table t%s ()', i); commit; end loop; end $$`;
    await psql(
      n1,
      'wide',
      tables,
      `create table "Used.(1)" (id int primary key); create table "Un""used|" (id serial references "Used.(1)");
      create table typed (); create view fine as select null::typed from "Used.(1)"; create view fourth as select ${removedColumn}`,
    );
    await forgetColumnVersions(n1, ['wide']);
    for (const file of Object.keys(missing)) rmSync(copyOf(file));
    const { all } = await check(4);
    for (const message of Object.values(missing)) assert.match(all, message);
    assert.match(
      all,
      /fails in the database the shop's at VIEW "public\.first", VIEW "public\.second": column .* does not exist/,
    );
    assert.match(all, /fails in the database template1 at VIEW "public\.third": column/);
    assert.match(all, /psql fails at ALTER ROLE "clerk" SET "timezone_abbreviations": /);
    assert.doesNotMatch(all, /ACL|COMMENT|relation "public|dblink_error_message/);
    assert.deepEqual(all.match(/fails in the database wide at [^:]*/g), [
      'fails in the database wide at VIEW "public.fourth"',
    ]);
    const [, locks = ''] =
      /part of the database wide \(1301 tables\) was not tried .* pgkeeper set (\S+) and pgkeeper restart/.exec(
        all,
      ) ?? assert.fail(all);
    await succeeds(cluster.run(n1, 'set', locks));
    await succeeds(cluster.run(n1, 'restart'));
    await untilHealthy(cluster, 1);
    for (const [, from = '', to = ''] of all.matchAll(/needs (?=.*; copy (\S+) there)(\S+);/g))
      copyFileSync(from, to);
    for (const file of Object.keys(missing).filter((one) => !one.includes('tsearch_data')))
      symlinkSync(originalOf(file), copyOf(file));
  });

  cluster.step(
    'the check passes when all is repaired, and the rehearsal has reached nothing outside',
    async () => {
      await psql(n1, shop, 'drop view first, second');
      await psql(n1, 'template1', 'drop view third');
      await psql(n1, 'wide', 'drop view fourth');
      await psql(n1, 'postgres', `select pg_drop_replication_slot('feed')`);
      const { all } = await check(0);
      assert.deepEqual(all.match(/origin \S+ will be lost/g), ['origin "importer" will be lost']);
      assert.doesNotMatch(all, /was not tried|subscription|tablespace/);
      const changesOf19 = [
        /max_locks_per_transaction is set to \d+, .* twice .* pgkeeper set max_locks_per_transaction=\d+ and/,
        /changes the default of .*jit from 'on' to 'off'/,
        /MD5 password; set the password of veteran again/,
      ];
      for (const message of changesOf19)
        assert.equal(message.test(all), target.major >= 19, `${message}: ${all}`);
      assert.deepEqual([calls, existsSync(trace), readdirSync(space).length], [0, false, 1]);
      await psql(n1, 'postgres', 'drop database wide');
    },
  );

  cluster.step("the check names what 19 refuses, also without a superuser's login", async () => {
    if (target.major < 19) return;
    const [given, rules, inner] = [
      join(folder, 'rules'),
      join(n1.data, 'pg_hba.conf'),
      join(n1.data, 'base', 'inner'),
    ];
    writeFileSync(given, 'host all clerk 127.0.0.1/32 radius radiusservers=127.0.0.1 radiussecrets=hush\n');
    await succeeds(cluster.run(n1, 'hba', '--file', given));
    await succeeds(cluster.run(n1, 'set', 'escape_string_warning=off'));
    makeFolder(inner);
    await psql(
      n1,
      'postgres',
      `create database mule template template0 encoding 'MULE_INTERNAL' locale 'C'`,
      `create tablespace "in\rner" location '${inner}'`,
      `create role "two\nlines"; alter role clerk set standard_conforming_strings = off;
      alter database postgres set escape_string_warning = off; alter role veteran set client_encoding = sjis;
      create function lax() returns int language sql set standard_conforming_strings = off as 'select 1';
      create function quiet() returns void language plpgsql as 'begin set escape_string_warning = off; end';
      set check_function_bodies = off; create function listed() returns json language sql as 'select JSON_ARRAY( SELECT 1)';
      create extension btree_gist; create table nets (address inet); create index broken on nets using gist (address);
      create index sound on nets using gist (address inet_ops)`,
      'alter system set standard_conforming_strings = off',
    );
    await forgetColumnVersions(n1, ['postgres']);
    const before = n1.text('pg_hba.conf');
    writeFileSync(rules, `local all ${ownerFor(n1.data).name} reject\n${before}`);
    await n1.query('select pg_reload_conf()');
    const { problems, all } = await check(4).finally(() => {
      writeFileSync(rules, before);
      process.kill(Number.parseInt(n1.text('postmaster.pid'), 10), 'SIGHUP');
    });
    const expected = [
      /the tablespace in \S+inner lies in a directory that the upgrade replaces/,
      /has no setting escape_string_warning, and the database postgres sets escape_string_warning to off; reset it/,
      /function public\.lax\(\) .* sets standard_conforming_strings to off, like the role clerk; PostgreSQL 19 rejects/,
      /the name of the role "two\\nlines" has a line break/,
      /the name of the tablespace "in\\rner" has a line break/,
      /lacks the encoding MULE_INTERNAL of the database mule/,
      /the database postgres has public\.broken; create each again with the operator class inet_ops/,
      /has no setting escape_string_warning; run pgkeeper set --reset escape_string_warning$/,
      /rejects standard_conforming_strings = off \(non-standard .*\); run ALTER SYSTEM RESET standard_conforming_strings$/,
      /rejects \S+pg_hba\.conf, line \d+: invalid authentication method "radius"; change that rule/,
    ];
    for (const message of expected)
      assert.equal(problems.filter((one) => message.test(one)).length, 1, `${message}: ${all}`);
    assert.equal(problems.length, expected.length, all);
    assert.match(
      all,
      /standard_conforming_strings off; in the database postgres, review the body of public\.quiet\(\)$/m,
    );
    assert.match(all, /json_array\(\) .* review the body of public\.listed\(\)$/m);
    assert.doesNotMatch(all, /hush/);
    await psql(
      n1,
      'postgres',
      'alter system reset standard_conforming_strings',
      'drop database mule',
      'drop tablespace "in\rner"',
      `drop role "two\nlines"; alter role clerk reset standard_conforming_strings; drop function lax;
      alter database postgres reset escape_string_warning; drop index broken`,
    );
    rmSync(inner, { recursive: true });
    writeFileSync(given, '');
    await succeeds(cluster.run(n1, 'hba', '--file', given));
    await succeeds(cluster.run(n1, 'set', '--reset', 'escape_string_warning'));
  });

  cluster.step("the new version's private server has the old room for locks, and the old limit", async () => {
    const [format] = await n1.query(formatSql);
    const place = {
      ...format,
      dataDirectory: n1.data,
      folder: join(folder, 'work'),
      newBin: target.binDirectory,
    };
    await createNewCluster(place, format);
    const limitSql = `select current_setting('max_locks_per_transaction')::int as locks`;
    const [{ locks }] = await n1.query(limitSql);
    await withNewServer(place, 'postgres', async (client) => {
      assert.deepEqual((await client.query(limitSql)).rows, [{ locks }]);
      // Versions before 19 take about twice the locks that 100 sessions are entitled to.
      await client.query('select pg_advisory_xact_lock(g) from generate_series(1, $1::int) g', [180 * locks]);
    });
  });

  cluster.step("a failed run names the object and its database, and keeps pg_upgrade's logs", async () => {
    await psql(n1, shop, `create view late as select ${removedColumn}`);
    await forgetColumnVersions(n1, [shop]);
    // The check cannot read this database now, but pg_upgrade has rules of its own.
    const [rules, before] = [join(n1.data, 'pg_hba.conf'), n1.text('pg_hba.conf')];
    writeFileSync(rules, `local "${shop}" all reject\n${before}`);
    await n1.query('select pg_reload_conf()');
    const { code, out, err } = await upgrade('--yes');
    assert.equal(code, 1, out + err);
    assert.match(err, /warning: on n1: the database the shop's was not tried/);
    const { reason } = JSON.parse(out);
    assert.match(reason, /fails in the database the shop's at VIEW "public\.late": column .* does not exist/);
    const logs = join(/logs are in (\S+)$/.exec(reason)?.[1] ?? assert.fail(reason), 'log');
    assert.match(
      readdirSync(logs)
        .map((name) => readFileOrEmpty(join(logs, name)))
        .join(),
      /CREATE VIEW "public"\."late"/,
    );
    writeFileSync(rules, before);
    await n1.query('select pg_reload_conf()');
    assert.match(await psql(n1, shop, 'show server_version'), new RegExp(`^${installation.major}`));
    await assertAmcheckPasses(n1, [n1]);
  });
});
