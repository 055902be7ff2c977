/** After a major upgrade and its advice, subscriptions have each row once, and indexes on text find every row. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, describe } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { until } from '../../../src/testbed/until.js';
import { LoopbackCluster, succeeds } from '../../support/loopback-cluster.js';
import { installation } from '../../support/setup-host.js';
import { follow, forgetColumnVersions, psql, untilHealthy } from '../../support/upgrade-advice.js';
import { assertAmcheckPasses, target, whyNoUpgrade } from '../../support/upgrade-scene.js';
import { Witness } from '../../support/witness.js';

const { major } = installation;
/** Some of conda's builds have no ICU, and a database can use it only from version 15 on. */
const hasIcu = major >= 15 && readFileSync(join(installation.binDirectory, 'postgres')).includes('libicuuc');

/** By name, the options of each database whose provider is not libc. */
const providers: Readonly<Record<string, string>> = {
  ...(hasIcu ? { turkish: `locale_provider icu icu_locale 'tr-TR'` } : {}),
  ...(major >= 17 ? { builtin: `locale_provider builtin builtin_locale 'C.UTF-8'` } : {}),
};
const databases = Object.keys(providers);

const towns = `create extension pg_trgm;
  create table towns (id int primary key, name text, words tsvector generated always as (to_tsvector('simple', name)) stored);
  insert into towns select g, (array['MÜNCHEN', 'ISPARTA'])[1 + g % 2] from generate_series(1, 1000) g;
  create index by_words on towns using gin (to_tsvector('simple', name)); create index by_column on towns using gin (words);
  create index by_trigrams on towns using gin (name gin_trgm_ops); create index by_lower on towns (lower(name));
  create table notes (words tsvector)`;

const searches = ['MÜNCHEN', 'ISPARTA'].flatMap((town) =>
  [
    `to_tsvector('simple', name) @@ to_tsquery('simple', '${town}')`,
    `words @@ to_tsquery('simple', '${town}')`,
    `name like '%${town}%'`,
    `lower(name) = lower('${town}')`,
  ].map((condition) => `select count(*) from towns where ${condition}`),
);

describe('the contents after a major upgrade', { concurrency: false, skip: whyNoUpgrade }, () => {
  const cluster = new LoopbackCluster();
  // That folder has the gate of the old version only.
  for (const host of cluster.hosts) host.findsGate = false;
  const { n1, n2 } = cluster;
  let publisher: Witness;
  let writer: Promise<void> | null = null;
  let writes = true;
  let warnings: readonly string[] = [];

  after(async () => {
    writes = false;
    await writer?.catch(() => undefined);
    await Promise.all([cluster.remove(), publisher?.remove()]);
  });

  const upgrade = (...more: readonly string[]) =>
    cluster.run(n1, 'upgrade', '--new-bin', target.binDirectory, '--json', ...more);
  const digestOf = (table: string): string => `select count(*) || ' ' || sum(id) as digest from ${table}`;
  // The text of an LSN differs between versions, so this is a number.
  const positionSql = `select remote_lsn - '0/0' from pg_replication_origin_status, pg_subscription s
    where external_id = 'pg_' || s.oid and subname = 'paused'`;
  let position = '';

  async function untilEqual(database: string, table: string): Promise<void> {
    const [row] = await publisher.server.query<{ digest: string }>(digestOf(table));
    const isEqual = async () => assert.equal(await psql(n1, database, digestOf(table)), row?.digest) ?? true;
    await until(`${table} has the publisher's rows`, isEqual, 60_000, 300);
  }

  cluster.step('the cluster has subscriptions to tables without a key, and indexes on text', async () => {
    const maxOrigins = major >= 18 ? 'max_active_replication_origins' : 'max_replication_slots';
    [publisher] = await Promise.all([Witness.create(), succeeds(cluster.init('--set', `${maxOrigins}=20`))]);
    n1.startWorker();
    await publisher.server.changeSettings({ wal_level: 'logical' });
    await publisher.server.restart();
    await psql(n1, 'postgres', 'create database shop');
    for (const [database, name] of [
      ['postgres', 'live'],
      ['shop', 'paused'],
    ] as const) {
      await publisher.server.query(`create table ${name} (id int); create publication ${name} for table ${name};
        insert into ${name} select generate_series(1, 100)`);
      await psql(
        n1,
        database,
        `create table ${name} (id int)`,
        `create subscription ${name} connection '${publisher.server.conninfo()}' publication ${name}`,
      );
      const isReady = async () =>
        (await psql(n1, database, 'select srsubstate from pg_subscription_rel')) === 'r';
      await until(`${name} is copied`, isReady, 60_000, 200);
      await publisher.server.query(`insert into ${name} values (101)`);
      await untilEqual(database, name);
    }
    await psql(n1, 'shop', 'alter subscription paused disable');
    const workers = `select count(pid) from pg_stat_subscription where subname = 'paused'`;
    await until('paused has stopped', async () => (await psql(n1, 'shop', workers)) === '0', 60_000, 200);
    // These need more origins than version 18 has by default.
    for (let i = 1; i <= 10; i++)
      await n1.query(`create subscription idle${i} connection 'host=127.0.0.1 port=${publisher.server.port}' publication idle with (connect = false);
        select pg_replication_origin_advance('pg_' || oid, '0/${i}') from pg_subscription where subname = 'idle${i}'`);
    position = await psql(n1, 'shop', positionSql);
    await publisher.server.query('insert into paused select generate_series(102, 200)');
    for (const [name, options] of Object.entries(providers)) {
      await psql(
        n1,
        'postgres',
        `create database ${name} template template0 encoding 'UTF8' locale 'C' ${options}`,
      );
      await psql(n1, name, towns);
    }
    await psql(n1, 'shop', 'create extension pg_buffercache');
    // Both installations may have the same ICU, so this collation gets the version of an older one.
    if (hasIcu)
      await psql(
        n1,
        'shop',
        `create collation german (provider = icu, locale = 'de');
      update pg_collation set collversion = '153.14' where collname = 'german';
      create table names (name text collate german primary key, code text collate "C" unique); insert into names values ('ä', 'a')`,
      );
    await forgetColumnVersions(n1, ['postgres', 'shop', ...databases]);
    await succeeds(cluster.join(n2));
    n2.startWorker();
    await untilHealthy(cluster, 2);
  });

  cluster.step('the check refuses a table that is being copied, and names the indexes', async () => {
    await psql(n1, 'shop', `update pg_subscription_rel set srsubstate = 'd'`);
    const { code, out, err } = await upgrade('--check', '--accept-data-loss');
    await psql(n1, 'shop', `update pg_subscription_rel set srsubstate = 'r'`);
    assert.equal(code, 4, out + err);
    const found = JSON.parse(out);
    assert.equal(found.problems.length, 1, out);
    assert.match(
      found.problems[0],
      /"paused" in the database shop is still copying public\.paused|"d" is not allowed for database:"shop"/,
    );
    if (hasIcu)
      assert.match(
        found.warnings.join('\n'),
        /on n1, n2: .* public\.german from version 153\.14 to .* shop:\n {2}REINDEX INDEX public\.names_pkey;\n {2}ALTER COLLATION public\.german REFRESH VERSION;/,
      );
  });

  cluster.step('the upgrade refuses to lose a slot, or to leave indexes that miss rows', async () => {
    await n1.query("select pg_create_physical_replication_slot('barman')");
    const { code, out, err } = await upgrade('--yes');
    await n1.query("select pg_drop_replication_slot('barman')");
    assert.equal(code, 4, out + err);
    const problems = JSON.parse(out).problems.join('\n');
    assert.match(problems, /on n1.*: the upgrade would lose the slot "barman"; .* add --accept-data-loss/);
    if (hasIcu) assert.match(problems, /queries in the database shop could miss rows .* --accept-data-loss/);
  });

  cluster.step("the upgrade shows pg_upgrade's warnings, with the files that they name", async () => {
    writer = (async () => {
      for (let id = 1000; writes; await delay(50))
        await publisher.server.poll(`insert into public.live values (${id++})`);
    })();
    const { out, err } = await succeeds(upgrade('--yes', '--accept-data-loss'));
    ({ warnings } = JSON.parse(out));
    const [plan = '', ending = ''] = err.split('left for you to do');
    for (const warning of warnings) assert.ok(ending.includes(warning), warning);
    assert.deepEqual(JSON.parse(out).linked, ['n2']);
    assert.match(ending, /pg_upgrade warns: .*extension updates.*ALTER EXTENSION "pg_buffercache" UPDATE/);
    const ofUnicode = /pg_upgrade warns: .*Unicode.* here: In database: builtin; .*public\.by_lower/;
    for (const text of major === 17 ? [plan, ending] : []) assert.match(text, ofUnicode);
  });

  cluster.step('no row of a subscription is lost or doubled, and the standby has the position', async () => {
    const originsSql = `select count(*) from pg_replication_origin_status where remote_lsn > '0/0'`;
    for (const host of [n1, n2]) {
      const hasAll = async () => (await psql(host, 'shop', positionSql, originsSql)) === `${position}\n12`;
      await until(`${host.name} has every position`, hasAll, 60_000, 300);
    }
    assert.equal(await psql(n1, 'shop', 'select subname from pg_subscription where subenabled'), 'live');
    writes = false;
    await writer;
    await untilEqual('postgres', 'live');
    await psql(
      n1,
      'shop',
      'alter subscription paused enable',
      'alter subscription paused refresh publication',
    );
    await until(
      'the refresh has ended',
      async () => (await psql(n1, 'shop', 'select srsubstate from pg_subscription_rel')) === 'r',
    );
    await untilEqual('shop', 'paused');
  });

  const mismatches = async (): Promise<readonly string[]> => {
    const { findings } = JSON.parse((await cluster.run(n1, 'check', '--json')).out);
    return (findings as { level: string; text: string; mend: string }[])
      .filter(({ level, text }) => level === 'warning' && /collation version mismatch/.test(text))
      .map(({ mend }) => mend);
  };

  cluster.step('check warns of the mismatch, and the printed commands repair every index', async () => {
    const ofShop = (await mismatches()).filter((advice) => advice.includes('database shop:'));
    assert.deepEqual(await follow(n1, ofShop), hasIcu ? ['shop'] : []);
    const searchChanges = major < 19 && target.major >= 18;
    const followed = await follow(n1, warnings);
    for (const database of searchChanges ? databases : []) {
      assert.ok(followed.includes(database), warnings.join('\n'));
      assert.match(
        warnings.join('\n'),
        new RegExp(`tsvector columns in the database ${database} again: public\\.notes\\.words`),
      );
    }
    for (const database of databases)
      assert.equal(
        await psql(n1, database, 'set enable_seqscan = off', ...searches),
        searches.map(() => 500).join('\n'),
      );
    assert.doesNotMatch(warnings.join('\n'), /towns_pkey|names_code_key/);
    assert.deepEqual(await mismatches(), []);
    await assertAmcheckPasses(n1, [n1, n2]);
  });
});
