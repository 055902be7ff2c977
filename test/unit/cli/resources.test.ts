/** A resource that runs out gives one warning, which names its users. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ResourceUse } from '../../../src/cluster/polls/resource-use.js';
import type { Answered } from '../../../src/cluster/polls/server-poll.js';
import { diagnose, findingsFor, troublesOf } from '../../../src/diagnosis/diagnose.js';
import type { LowDisk } from '../../../src/postgres/reports/low-disk.js';
import { parseWorkerReport, reportComment } from '../../../src/postgres/reports/worker-report.js';
import { clusterOf } from '../../support/cluster-polls.js';

const idle: ResourceUse = {
  maxConnections: 100,
  reserved: 3,
  sessions: 12,
  clients: 0,
  holders: null,
  roleLimits: [],
  maxSenders: 10,
  senders: [],
  maxSlots: 10,
  slots: [],
};
const using = (changes: Partial<ResourceUse>) => ({ resources: { ...idle, ...changes } });
const noReport = { failures: [], endDates: [] };

function diagnosisOf(n1: Partial<Answered>, n2: Partial<Answered> = {}) {
  const node = (poll: Partial<Answered>) => ({ poll: { resources: idle, gateVersion: null, ...poll } });
  return diagnose({ cluster: clusterOf({ n1: node(n1), n2: node(n2), n3: node({}) }) });
}

const usual = troublesOf(diagnosisOf({})).map(({ sentence }) => sentence);

function linesOf(n1: Partial<Answered>, n2: Partial<Answered> = {}): string {
  return troublesOf(diagnosisOf(n1, n2))
    .filter(({ sentence }) => !usual.includes(sentence))
    .map(({ level, code, sentence, fix }) => `${level} ${code}: ${sentence}; ${fix}`)
    .join('\n');
}

const holders = [{ role: "o'app", address: '10.0.0.7', state: 'idle', count: 85 }];

test('pools that hold all their sessions are no finding, and a leak is one on any node', () => {
  assert.equal(linesOf(using({ sessions: 90, clients: 75, holders })), '');
  assert.match(
    linesOf({}, using({ sessions: 91, clients: 85, holders })),
    /^warning full: n2 has only 6 .*85 of the role o'app from 10.0.0.7 \(idle\).*usename = 'o''app'.*max_connections=150.*$/,
  );
});

test('a full master is one finding, without the logins and pools that fail for it', () => {
  const error = 'sorry, too many clients already';
  const failures = [{ server: 'n1', login: 'worker', isRejected: false, error }] as const;
  const pool = {
    address: 'p:6432',
    kind: 'path',
    isOwn: true,
    detail: 'timeout: no answer in 4000 ms',
  } as const;
  const full = { ...using({ sessions: 97, clients: 85, holders }), isFull: true };
  const linesWith = (master: Partial<Answered>, detail: string) =>
    linesOf(
      { ...master, logins: { ...noReport, poolFaults: [{ ...pool, detail }] } },
      { logins: { ...noReport, failures } },
    );
  assert.match(linesWith(full, pool.detail), /^warning full: n1 has no free connection .*o'app.*$/);
  assert.match(linesWith(full, 'it leads to n2'), /pool-fails/);
  assert.match(linesWith({}, pool.detail), /login-in-doubt.*\n.*pool-fails/);
});

test('a role near its limit is one finding for all servers', () => {
  const limited = (used: number) => using({ roleLimits: [{ role: 'pgkeeper', limit: 12, used }] });
  assert.equal(linesOf(limited(8)), '');
  assert.match(
    linesOf({ ...limited(12), isFull: true }, limited(11)),
    /^warning role-limit: .*12 sessions on n1.*LIMIT -1$/,
  );
});

const senders = (count: number, name = 'pg_receivewal', isBackup = false) =>
  Array.from({ length: count }, () => ({ name, role: 'wal', address: '10.0.0.9', isBackup }));

test("other consumers' WAL senders are first advice, and then one warning", () => {
  const some = using({ senders: senders(5) });
  assert.equal(linesOf(some), '');
  assert.equal(
    findingsFor('check', diagnosisOf(some)).filter(({ code }) => code === 'few-wal-senders').length,
    1,
  );
  assert.match(
    linesOf(using({ senders: [...senders(1, 'n2'), ...senders(6)] })),
    /^warning few-wal-senders: n1 has only 2 .*6 for "pg_receivewal" \(role wal, from 10.0.0.9\).*pgkeeper set max_wal_senders=20; then pgkeeper restart --pending$/,
  );
});

test("a copy may use the spare senders, and a standby would inherit the master's consumers", () => {
  assert.equal(
    linesOf(using({ senders: [...senders(5), ...senders(1, 'n4', true), ...senders(1, 'n4')] })),
    '',
  );
  assert.match(
    linesOf(using({ senders: senders(4) }), using({ senders: senders(4, 'cascade') })),
    /^warning few-wal-senders: n2 would have none of its WAL senders left as master.*$/,
  );
});

test("slots count once although the standbys copy them, and a copy's do not count", () => {
  const slots = (count: number, isTemporary = false) =>
    Array.from({ length: count }, (_, i) => ({ name: `s${i}_${isTemporary}`, isActive: i > 0, isTemporary }));
  assert.equal(linesOf(using({ slots: [...slots(6), ...slots(2, true)] }), using({ slots: slots(6) })), '');
  assert.match(
    linesOf(using({ slots: slots(7) })),
    /^warning few-slots: n1 has only 1 .*"s0_false" \(unused\).*$/,
  );
});

test('a short disk names its users, also within wal-room-short', () => {
  const disk: LowDisk = {
    places: ['data', 'wal'],
    path: '/data',
    kind: 'space',
    free: 2 ** 30,
    percent: 95,
    users: [['wal', 12 * 2 ** 30]],
    holder: { kind: 'slot', name: 'cdc' },
  };
  const logins = parseWorkerReport(reportComment({ ...noReport, lowDisks: [disk] }));
  const users = 'most is used by pg_wal \\(12.0 GB, because the slot "cdc" holds the WAL\\).*$';
  assert.match(linesOf({}, { logins }), new RegExp(`^warning disk-low: n2 has only 1.0 GB left .*${users}`));
  const walSpace = { freeBytes: 1, capacityBytes: 2, obstacle: { kind: 'slot', name: 'cdc' }, givenUp: [] };
  assert.match(linesOf({ logins, walSpace }), new RegExp(`^warning wal-room-short: .*${users}`));
});
