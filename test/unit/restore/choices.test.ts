/** How a restore chooses its time, its backup and its target, and which commands it refuses. */
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { parseLsn } from '../../../src/core/formats/lsn.js';
import type { StoredBackup } from '../../../src/process/archive/repository.js';
import { GiveWay } from '../../../src/restore/copy/give-way.js';
import { checkRelocation } from '../../../src/restore/copy/tablespaces.js';
import { chooseBackup } from '../../../src/restore/recovery/choose-backup.js';
import {
  chooseTarget,
  parseXidTarget,
  timeTarget,
  writtenTarget,
} from '../../../src/restore/recovery/recovery-target.js';
import { exactTime, parseTargetTime } from '../../../src/restore/recovery/target-time.js';

test("a time may have a zone's name, or an abbreviation as in the server's log", () => {
  const utc = (given: string, ...zones: string[]) => parseTargetTime(given, Infinity, zones).text;
  assert.equal(utc('2026-11-01 01:30:00.123 EDT'), '2026-11-01 05:30:00.123+00');
  assert.equal(utc('2026-11-01 01:30:00.123 EST'), '2026-11-01 06:30:00.123+00');
  assert.equal(utc('2026-07-01 12:00 Europe/Berlin'), '2026-07-01 10:00:00+00');
  assert.equal(utc('2026-07-01 12:00:00.001 -03'), '2026-07-01 15:00:00.001+00');
  assert.equal(utc('2026-07-01 12:00 IST', 'Asia/Kolkata'), '2026-07-01 06:30:00+00');
  assert.equal(utc('2026-07-01 12:00 IST', 'Europe/Dublin'), '2026-07-01 11:00:00+00');
  assert.equal(utc('2026-07-01 12:00', 'Asia/Kolkata'), '2026-07-01 12:00:00+00');
  assert.throws(() => utc('2026-01-01 12:00 CST', 'UTC'), /ambiguous/);
  assert.throws(() => utc('2026-11-01 01:30 America/New_York'), /ambiguous/);
  assert.throws(() => utc('2026-03-08 02:30 America/New_York'), /skips that time/);
  for (const zone of ['Europe/Nowhere', 'constructor'])
    assert.throws(() => utc(`2026-03-08 02:30 ${zone}`), /is not a time/);
});

test('a written target gives way to an option only if it is left over, and then with a warning', () => {
  const warnings: string[] = [];
  const choose = (values: Record<string, string>, hasSignal: boolean) =>
    chooseTarget(
      timeTarget(exactTime(1500)),
      writtenTarget(new Map(Object.entries(values))),
      hasSignal,
      (one) => warnings.push(one),
    );
  assert.equal(choose({ recovery_target_time: '1970-01-01 01:00:01+01:00' }, true)?.ms, 1500);
  assert.throws(() => choose({ recovery_target_name: 'x' }, true), /only one of/);
  assert.equal(choose({ recovery_target_name: 'x' }, false)?.kind, 'time');
  assert.equal(warnings.length, 1);
  assert.equal(parseXidTarget(String(2 ** 32 + 765)).value, '765');
  for (const given of ['2', '-1', '7; drop']) assert.throws(() => parseXidTarget(given), /not the id/);
});

const segment = (timeline: number, number: number) =>
  [timeline, 0, number].map((one) => String(one).padStart(8, '0')).join('');

function backup(label: string, timeline: number, number: number): StoredBackup {
  const place = {
    repo: 1,
    archive: '',
    firstSegment: segment(timeline, number),
    lastSegment: segment(timeline, number),
    systemIdentifier: '1',
    isSuperseded: false,
    endLsn: parseLsn(`0/${number}000100`),
  };
  return {
    ...place,
    label,
    type: 'full',
    timeline,
    endedAt: number * 10_000,
    bytes: 0,
    hasDamagedPages: false,
  };
}

const history = { timeline: 2, past: [{ timeline: 1, end: parseLsn('0/4000000') }] };
const backups = [
  backup('1F', 1, 1),
  backup('2F', 1, 2),
  backup('2F_3I', 1, 3),
  backup('2F_5I', 1, 5),
  backup('7F', 2, 7),
];

test("a former master's backup from after the failover is passed over, and refused if it is named", () => {
  const choose = (ms: number, label: string | null = null) =>
    chooseBackup(backups, { target: timeTarget(exactTime(ms)), label, history, beforeXidMs: null });
  assert.deepEqual([choose(60_000).backup.label, choose(60_000).problem], ['2F_3I', null]);
  const { backup, problem, older } = choose(60_000, '2F_5I');
  assert.deepEqual([backup.label, older], ['2F_5I', ['2F_3I', '1F']]);
  assert.match(problem ?? '', /not in the history of timeline 2/);
  assert.deepEqual([choose(50_999).backup.label, choose(50_999).problem], ['2F_3I', null]);
  assert.equal(choose(10_500).backup.label, '1F');
  assert.throws(() => choose(9999), /before the backup 1F, the oldest/);
});

test('a known tool must relocate every tablespace, and any other command gets a warning', (t) => {
  const data = mkdtempSync(join(tmpdir(), 'pgkeeper-test-'));
  t.after(() => rmSync(data, { recursive: true }));
  const check = (command: string, names: string[] | null = ['a']) => checkRelocation(command, data, names);
  assert.equal(check('barman recover main latest %d'), null);
  for (const name of ['pg_tblspc', 'a']) mkdirSync(join(data, name));
  symlinkSync(join(data, 'a'), join(data, 'pg_tblspc/16384'));
  writeFileSync(join(data, 'spec'), JSON.stringify({ 16384: { loc: join(data, 'a') } }));
  for (const command of [
    'barman recover main latest %d',
    `ssh backup "barman -q restore --remote-ssh-command 'ssh db' main latest %d"`,
    'barman-cloud-restore s3://b main latest %d --tablespace other:%d/a',
    'barman recover main latest %d --tablespace a:/live',
    'cd /; envdir /etc/wal-g wal-g backup-fetch %d LATEST',
    `wal-g backup-fetch %d LATEST --restore-spec ${data}/spec`,
    'pgbackrest --pg1-path=%d --tablespace-map=a=/live restore',
    'sudo -u postgres pgbackrest --pg1-path=%d restore',
  ])
    assert.throws(() => check(command), /over the node's own/, command);
  assert.throws(() => check('barman recover main latest %d', null), /over the node's own/);
  for (const command of [
    'barman recover main latest %d --tablespace "a:$PGKEEPER_TABLESPACE_DIRECTORY/a"',
    'pgbackrest --stanza=main --pg1-path=%d restore',
  ])
    assert.equal(check(command), null, command);
  for (const command of [
    '/usr/local/bin/restore-it %d',
    `wal-g backup-fetch %d LATEST --restore-spec ${data}/later`,
  ])
    assert.match(check(command) ?? '', /cannot tell where/);
});

test('a restore test gives way to commits that stay slow, and not to a slow link or a single stall', () => {
  const judge = (...times: number[]) => {
    const rule = new GiveWay();
    return times.map((commitMs) => rule.judge({ commitMs, lsn: '0/1', behind: [] })).at(-1);
  };
  assert.equal(judge(150, 160, 170, 160, 150, 160, 170), null);
  assert.equal(judge(2, 900, 2, 900, 2, 900, 2), null);
  assert.match(judge(2, 200, 200, 2, 200, 200, 200) ?? '', /slow/);
});
