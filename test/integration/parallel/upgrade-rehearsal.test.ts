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
import { makeFolder } from '../../../src/process/copy/kept-files.js';
import { textOf } from '../../../src/process/text-of.js';
import { newIn, oldIn } from '../../../src/upgrade/host/folders.js';
import { checkInputVariable, reportName } from '../../../src/upgrade/host/host-report.js';
import { createNewCluster, formatSql, withPrivateServer } from '../../../src/upgrade/host/private-server.js';
import { runHostCheck } from '../../../src/upgrade/worker/check-host.js';
import { LoopbackCluster, succeeds } from '../../support/loopback-cluster.js';
import { installation } from '../../support/setup-host.js';
import { forgetColumnVersions, psql, untilHealthy } from '../../support/upgrade-advice.js';
import { assertAmcheckPasses, target, whyNoUpgrade } from '../../support/upgrade-scene.js';

const shop = "the shop's";
const removedColumn =
  target.major >= 18 ? 'wal_write from pg_stat_wal' : 'checkpoints_timed from pg_stat_bgwriter';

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

/** A copy from which a test may remove files. conda leaves room behind each path in a program, for another prefix. */
function copyInstallation(original: string, copy: string): void {
  mkdirSync(copy);
  execFileSync('cp', ['-rL', join(original, 'bin'), copy]);
  execFileSync('cp', ['-rs', join(original, 'lib'), join(original, 'share'), copy]);
  const program = join(copy, 'bin', 'postgres');
  const bytes = readFileSync(program);
  for (const name of ['lib', 'share']) {
    const [from, to] = [original, copy].map((one) => Buffer.from(join(one, name).padEnd(200, '\0'))) as [
      Buffer,
      Buffer,
    ];
    for (let at = bytes.indexOf(from); at >= 0; at = bytes.indexOf(from)) to.copy(bytes, at);
  }
  writeFileSync(program, bytes);
}

describe('the rehearsal of a major upgrade', { concurrency: false, skip: whyNoUpgrade }, () => {
  const cluster = new LoopbackCluster();
  const { n1, folder } = cluster;
  const [original, copy] = [dirname(target.binDirectory), join(folder, 'installation')];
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
    cluster.run(n1, 'upgrade', '--new-bin', join(copy, 'bin'), '--json', ...more);

  async function check(expected: number): Promise<{ problems: string[]; all: string }> {
    const { code, out, err } = await upgrade('--check');
    assert.equal(code, expected, out + err);
    const { problems, warnings } = JSON.parse(out);
    for (const message of [...problems, ...warnings]) assert.ok(err.includes(message), message);
    return { problems, all: [...problems, ...warnings].join('\n') };
  }

  cluster.step('the server has objects that reach outside, and needs files of its installation', async () => {
    copyInstallation(original, copy);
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
      `select pg_replication_origin_create('importer')`,
      `alter database "${shop}" set default_tablespace = far`,
      `select pg_create_logical_replication_slot('feed', 'test_decoding')`,
    );
    await psql(
      n1,
      shop,
      `create extension unaccent; create extension postgres_fdw;
      create text search dictionary syn (template = synonym, synonyms = synonym_sample);
      create text search dictionary spell (template = ispell, dictfile = ispell_sample, afffile = ispell_sample, stopwords = danish);
      create text search dictionary phrases (template = thesaurus, dictfile = thesaurus_sample, dictionary = english_stem);
      create table orders (id serial primary key, password text) tablespace pg_default; select lo_from_bytea(0, 'x');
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

  cluster.step('the check fails if a worker of 0.4.0 has started it', async () => {
    const input = { plan: { newBin: target.binDirectory }, dataDirectory: n1.data, cloneCommand: '' };
    process.env[checkInputVariable] = JSON.stringify(input);
    await runHostCheck();
    delete process.env[checkInputVariable];
    assert.match(
      JSON.parse(n1.text(reportName)).problems.join(),
      /still runs pgkeeper 0\.4\.0.*restart the worker$/,
    );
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
    rmSync(join(copy, 'lib', 'autoinc.so'));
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
    symlinkSync(join(original, 'lib', 'autoinc.so'), join(copy, 'lib', 'autoinc.so'));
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
    for (const file of Object.keys(missing)) rmSync(join(copy, file));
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
      symlinkSync(join(original, file), join(copy, file));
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
      assert.deepEqual([calls, existsSync(trace), readdirSync(space).length], [0, false, 1]);
      await psql(n1, 'postgres', 'drop database wide');
    },
  );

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
        .map((name) => textOf(join(logs, name)))
        .join(),
      /CREATE VIEW "public"\."late"/,
    );
    writeFileSync(rules, before);
    await n1.query('select pg_reload_conf()');
    assert.match(await psql(n1, shop, 'show server_version'), new RegExp(`^${installation.major}`));
    await assertAmcheckPasses(n1, [n1]);
  });
});
