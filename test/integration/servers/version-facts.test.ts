/** Compares each entry of postgres-versions.ts with the programs and views of the version under test. */
import assert from 'node:assert/strict';
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { type Lsn, parseLsn } from '../../../src/core/formats/lsn.js';
import * as versions from '../../../src/core/formats/postgres-versions.js';
import { UnknownFormat } from '../../../src/core/formats/unknown-format.js';
import { cloneTarget, programsFor } from '../../../src/host/standby/target.js';
import { abandonsRecord, formatOfPage, pageBytes } from '../../../src/postgres/voting/wal-page.js';
import { readBytesAt } from '../../../src/process/bytes-at.js';
import { readControlFile, readControlHead, readIdentity } from '../../../src/process/control-file.js';
import { postgresFolders } from '../../../src/process/copy/data-layout.js';
import { segmentName, writtenSegments } from '../../../src/process/copy/wal-files.js';
import { walContents } from '../../../src/process/copy/wal-records.js';
import { crc32c } from '../../../src/process/crc32c.js';
import { findPostgres } from '../../../src/process/find-postgres.js';
import { raiseLimits } from '../../../src/process/standby-limits.js';
import { until } from '../../../src/testbed/until.js';
import { installation, ServerPair } from '../../support/server-pair.js';
import { startKilled } from '../../support/start-killed.js';
import { probes, runAs } from '../../support/version-probes.js';

const { major } = installation;

test('every entry of the module has a test', () => {
  assert.deepEqual(Object.keys(probes).sort(), Object.keys(versions.since).sort());
  const tested = `since controlHead controlLayoutOf limitDefaults walFormatOf bufferPinWaitsSql isKnownMajor
    majorOfNumber serverMajorSql hasEffectiveWalLevelSql conflictSlot isConflictSlotSql isRepackSlotSql`;
  // These follow from other entries, or from PostgreSQL's release notes.
  const derived = 'oldestMajor newestMajor workersCopyLogicalSlots firstReleaseThatWaits';
  const known = `${tested} ${derived}`.split(/\s+/);
  assert.deepEqual(
    Object.keys(versions).filter((name) => !known.includes(name)),
    [],
  );
});

describe(`the facts of PostgreSQL ${major}`, { concurrency: false }, () => {
  const pair = new ServerPair();
  const copy = join(pair.folder, 'copy');
  const segmentBytes = 16 * 2 ** 20;
  // No two limits are equal, so a wrong offset shows.
  before(() =>
    pair.create({ wal_level: 'logical', track_commit_timestamp: 'on', max_prepared_transactions: '3' }),
  );
  after(() => pair.remove());

  const answerTo = async (sql: string): Promise<string> =>
    (await pair.master.query<{ value: string }>(`select (${sql})::text as value`))[0]?.value ?? '';

  /** Copies the master's pg_control with a change, and gives it a right checksum. `change` returns the fields. */
  function copyControl(change: (fields: Buffer) => Buffer = (fields) => fields): void {
    const bytes = readFileSync(join(pair.master.dataDirectory, 'global', 'pg_control'));
    const sumOf = (part: Buffer): number => ~crc32c(~0, part);
    let length = 4;
    while (sumOf(bytes.subarray(0, length)) !== bytes.readInt32LE(length)) length += 4;
    const fields = change(bytes.subarray(0, length));
    const changed = Buffer.concat([fields], bytes.length);
    changed.writeInt32LE(sumOf(fields), fields.length);
    mkdirSync(join(copy, 'global'), { recursive: true });
    writeFileSync(join(copy, 'global', 'pg_control'), changed);
  }

  const withVersion =
    (version: number) =>
    (fields: Buffer): Buffer => {
      fields.writeUInt32LE(version, versions.controlHead.version);
      return fields;
    };

  test('the version is known', async () => {
    assert.ok(versions.isKnownMajor(major));
    assert.equal(
      await answerTo(versions.hasEffectiveWalLevelSql),
      await answerTo(`current_setting('effective_wal_level', true) is not null`),
    );
    assert.equal(Number(await answerTo(versions.serverMajorSql)), major);
    assert.equal(
      versions.majorOfNumber(Number(await answerTo(`current_setting('server_version_num')`))),
      major,
    );
  });

  test('join and clone find its programs without --bin-directory', () => {
    process.env['PATH'] = `${process.env['PATH']}:${installation.binDirectory}`;
    assert.equal(findPostgres(programsFor(cloneTarget(copy), undefined, major)).major, major);
  });

  test('pg_control is read as pg_controldata reads it', async () => {
    await pair.master.query('checkpoint');
    // A master has zeros in these fields.
    copyControl((fields) => {
      const at = versions.controlLayoutOf(fields.readUInt32LE(versions.controlHead.version));
      assert.ok(at !== null);
      fields.writeBigUInt64LE(0x1_0000_0028n, at.minRecoveryEnd);
      fields.writeUInt32LE(7, at.minRecoveryTimeline);
      fields.writeBigUInt64LE(0x2_0000_0028n, at.backupStart);
      return fields;
    });
    const { output } = await runAs(pair.master, 'pg_controldata', copy);
    const shown = (label: string): string =>
      new RegExp(`^${label}: *(.*)$`, 'm').exec(output)?.[1] ?? assert.fail(output);
    const labels =
      'max_connections max_worker_processes max_wal_senders max_prepared_xacts max_locks_per_xact';
    const { limits, ...read } = readControlFile(copy);
    assert.deepEqual(read, {
      systemIdentifier: shown('Database system identifier'),
      state: shown('Database cluster state').replace(' ', '-'),
      checkpoint: parseLsn(shown('Latest checkpoint location')),
      timeline: Number(shown("Latest checkpoint's TimeLineID")),
      checkpointTimeMs: Date.parse(shown('Time of latest checkpoint')),
      minRecovery: {
        end: parseLsn(shown('Minimum recovery ending location')),
        timeline: Number(shown("Min recovery ending loc's timeline")),
      },
      awaitsBackupEnd: parseLsn(shown('Backup start location')) === 0x2_0000_0028n,
      walLevel: shown('wal_level setting'),
      tracksCommitTimestamps: shown('track_commit_timestamp setting') === 'on',
    });
    for (const [i, { name, value }] of limits.entries()) {
      assert.equal(value, Number(shown(`${labels.split(' ')[i]} setting`)), name);
      assert.equal(value, Number(await answerTo(`current_setting('${name}')`)), name);
    }
  });

  test('an unknown layout of pg_control is refused, but its identifier and state are read', () => {
    const head = readControlHead(pair.master.dataDirectory);
    const withNewField = (fields: Buffer): Buffer =>
      Buffer.concat([fields.subarray(0, 96), Buffer.alloc(8), fields.subarray(96)]);
    for (const change of [withVersion((versions.newestMajor + 1) * 100), withNewField]) {
      copyControl(change);
      assert.throws(() => readControlFile(copy), UnknownFormat);
      assert.deepEqual(readControlHead(copy), head);
      assert.equal(readIdentity(copy).systemIdentifier, head.systemIdentifier);
    }
    writeFileSync(join(copy, 'global', 'pg_control'), Buffer.alloc(8192));
    assert.throws(() => readControlFile(copy), /is damaged/);
  });

  test('a later pg_control of 19 with the same layout is read', { skip: major !== 19 }, () => {
    copyControl(withVersion(1906));
    assert.deepEqual(readControlFile(copy).limits, readControlFile(pair.master.dataDirectory).limits);
  });

  test('the defaults of the limits are those of the server, so none is raised', async () => {
    for (const [name, value] of Object.entries(versions.limitDefaults(major)))
      assert.equal(
        Number(await answerTo(`select boot_val from pg_settings where name = '${name}'`)),
        value,
        name,
      );
    assert.equal(raiseLimits(pair.master.dataDirectory), null);
  });

  test('the folders of a data directory are known', () => {
    const entries = readdirSync(pair.master.dataDirectory, { withFileTypes: true });
    const folders = entries.filter((entry) => entry.isDirectory()).map(({ name }) => name);
    assert.deepEqual(folders.sort(), [...postgresFolders].sort());
  });

  test('the wait for a buffer pin has a known name', async () => {
    const { master } = pair;
    await master.query('create table pinned as select generate_series(1, 10) as id');
    const [reader, vacuum] = [await master.connect(), await master.connect()];
    await reader.query('begin; declare c cursor for select * from pinned; fetch c');
    const vacuumed = vacuum.query('vacuum freeze pinned');
    const sql = `select from pg_stat_activity where wait_event in (${versions.bufferPinWaitsSql})`;
    try {
      await until('VACUUM waits for the pin', async () => (await master.query(sql)).length > 0);
    } finally {
      await reader.end();
      await vacuumed;
      await vacuum.end();
    }
  });

  test('the slots that the server makes for itself are known', {
    skip: major < versions.since.repackSlots,
  }, async () => {
    const { master } = pair;
    const untilSlot = (condition: string): Promise<unknown> =>
      until(
        `a slot fits ${condition}`,
        async () => (await master.query(`select from pg_replication_slots where ${condition}`)).length > 0,
      );
    await master.query('create table packed (id int primary key)');
    const [writer, repack] = [await master.connect(), await master.connect()];
    // The slot is not ready while an older transaction runs.
    await writer.query('begin; select pg_current_xact_id()');
    const repacked = repack.query('repack (concurrently) packed');
    try {
      await untilSlot(versions.isRepackSlotSql);
    } finally {
      await writer.end();
      await repacked;
      await repack.end();
    }
    await master.query(`create subscription s connection '${master.conninfo()}' publication p
      with (connect = false, slot_name = none, retain_dead_tuples)`);
    await untilSlot(versions.isConflictSlotSql);
    await master.query('drop subscription s');
  });

  test('WAL is read beyond a record that a crash has cut off, and an unknown format is refused', async () => {
    const { master, standby } = pair;
    await standby.stop();
    const from = parseLsn(await answerTo('pg_current_wal_insert_lsn()'));
    const cut = (from - (from % BigInt(segmentBytes)) + BigInt(segmentBytes)) as Lsn;
    await master.query(`select pg_logical_emit_message(true, 'p', repeat('x', ${cut - from}))`);
    master.kill();
    await until('the server has exited', () => !master.isRunning());
    const name = segmentName(1, cut, segmentBytes);
    const path = join(master.dataDirectory, 'pg_wal', name);
    rmSync(path);
    await startKilled(master);
    await master.query('insert into t values (1)');
    const page = readBytesAt(path, 0, pageBytes);
    assert.ok(abandonsRecord(page, formatOfPage(page, cut, major) ?? assert.fail('the page is not written')));
    assert.equal((await walContents(writtenSegments(master.dataDirectory), 1, from))?.commits, 1);
    await standby.start();

    page.writeUInt16LE(page.readUInt16LE(0) + 0x40, 0);
    mkdirSync(join(copy, 'pg_wal'), { recursive: true });
    writeFileSync(join(copy, 'pg_wal', name), page);
    writeFileSync(join(copy, 'PG_VERSION'), `${major}\n`);
    assert.throws(() => writtenSegments(copy), UnknownFormat);
  });

  for (const [name, probe] of Object.entries(probes)) {
    const first = versions.since[name as keyof typeof versions.since];
    test(`${name} begins with ${first}`, async () => assert.equal(await probe(pair), major >= first));
  }
});
