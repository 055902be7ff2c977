/** The values that `set` and `init --set` refuse, complete or warn of. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { keepingGate } from '../../../src/cli/commands/set/keep-gate.js';
import { parseSenderTimeout, senderTimeoutMs } from '../../../src/core/switchover/sender-timeout.js';
import { gateProblems, unmetNeeds, useProblems } from '../../../src/settings/cluster/needs.js';
import { riskWarnings } from '../../../src/settings/cluster/risks.js';
import { handshakeFailure } from '../../../src/settings/cluster/tls-handshake.js';

type Settings = Readonly<Record<string, string>>;
const mapOf = (settings: Settings) => new Map(Object.entries(settings));
const plain = { major: 17, hasChecksums: false, isLogical: false };

function unmet(changes: Settings, now: Settings = { wal_log_hints: 'on' }, server = plain): string {
  const transition = { changed: Object.keys(changes), now: mapOf(now), next: mapOf({ ...now, ...changes }) };
  return unmetNeeds(transition, server).join();
}

test('a value that takes away what pgkeeper needs is refused, and its neighbour is not', () => {
  for (const [name, bad, good] of [
    ['full_page_writes', 'of', 'true'],
    ['wal_log_hints', '0', 'yes'],
    ['db_user_namespace', 'on', 'off'],
    ['unix_socket_permissions', '0070', '0700'],
    ['wal_receiver_status_interval', '100ms', '1'],
    ['post_auth_delay', '5', '0'],
    ['idle_session_timeout', '5', '5s'],
    ['statement_timeout', '1ms', '0'],
    ['wal_receiver_timeout', '60', '1min'],
    ['wal_sender_shutdown_timeout', '0', '-1'],
    ['wal_sender_shutdown_timeout', '5 s', '1min'],
  ] as const) {
    assert.match(unmet({ [name]: bad }), new RegExp(`^${name} must`));
    assert.equal(unmet({ [name]: good }), '');
  }
  assert.match(unmet({ shared_memory_type: 'sysv' }, { huge_pages: 'on' }), /needs shared_memory_type/);
  assert.equal(unmet({ wal_log_hints: 'off' }, undefined, { ...plain, hasChecksums: true }), '');
});

test('wal_sender_shutdown_timeout is found in each spelling of a conninfo', () => {
  for (const options of [
    '-c wal_sender_shutdown_timeout=5s',
    '-cwal_sender_shutdown_timeout=-1 -cWAL_SENDER_SHUTDOWN_TIMEOUT=5000',
    '-c work_mem=1MB --wal-sender-shutdown-timeout=5\\\\ s',
  ])
    assert.equal(senderTimeoutMs(parseSenderTimeout(`host=a options='${options}'`) ?? ''), 5000);
  assert.equal(parseSenderTimeout(`options='-c wal_sender_timeout=0'`), undefined);
});

test('a fault that the server has already blocks no change', () => {
  assert.equal(unmet({ full_page_writes: 'off', work_mem: '1MB' }, { full_page_writes: 'off' }), '');
});

test('sync_replication_slots needs wal_level = logical, in force and in the files', () => {
  const both = { wal_level: 'logical', sync_replication_slots: 'on' };
  const logical = { ...plain, isLogical: true };
  assert.match(unmet(both), /is in force/);
  assert.equal(unmet(both, {}, logical), '');
  assert.equal(unmet({ sync_replication_slots: 'on' }, {}, { ...plain, major: 19 }), '');
  assert.match(unmet({ wal_level: 'replica' }, both, logical), /is in force/);
  assert.equal(unmet({ wal_level: 'replica', sync_replication_slots: 'off' }, both, logical), '');
});

test('a limit below what the server has in use is refused, but only if the change touches it', () => {
  const use = { nodes: 3, slots: 2, logicalSlots: 1, origins: 4, preparedTransactions: 1, workerSessions: 6 };
  const problemsOf = (name: string, value: string, major = 15) =>
    useProblems({ changed: [name], next: mapOf({ [name]: value }) }, { ...use, major }).join();
  assert.match(problemsOf('max_connections', '9'), /at least 10/);
  assert.match(problemsOf('superuser_reserved_connections', '99'), /max_connections must be at least 106/);
  assert.match(problemsOf('max_replication_slots', '1'), /at least 2/);
  assert.match(problemsOf('max_replication_slots', '3'), /at least 4: .* origins/);
  assert.equal(problemsOf('max_replication_slots', '3', 18), '');
  assert.match(problemsOf('max_active_replication_origins', '3', 18), /at least 4/);
  assert.match(problemsOf('max_wal_senders', '0'), /at least 4/);
  assert.match(problemsOf('max_prepared_transactions', '0'), /at least 1/);
  assert.match(problemsOf('wal_level', 'replica'), /logical replication slot/);
  assert.equal(problemsOf('max_connections', '10'), '');
});

test('a new list of libraries keeps the gate, unless the gate is off', () => {
  const list = { shared_preload_libraries: 'auto_explain' };
  const { changes, warnings } = keepingGate(list, ['open', 'closed']);
  assert.deepEqual(changes, { shared_preload_libraries: 'auto_explain, pg_keeper' });
  assert.equal(warnings.length, 1);
  const off = { ...list, 'pg_keeper.gate': 'off' };
  assert.deepEqual(keepingGate(off, ['open']).changes, off);
  assert.deepEqual(keepingGate(list, ['off', 'off']).changes, list);
  assert.deepEqual(keepingGate(list, ['open', undefined]).changes, list);
  assert.match(gateProblems('pg_keeper', mapOf(list)).join(), /set it to 'auto_explain, pg_keeper'/);
  assert.match(gateProblems('pg_keeper', mapOf({})).join(), /would lose pg_keeper/);
  assert.deepEqual([...gateProblems('pg_keeper', mapOf(off)), ...gateProblems('', mapOf(list))], []);
});

test('a TLS version that the workers do not speak is found without the key', async () => {
  const values = mapOf({ ssl_min_protocol_version: 'TLSv1', ssl_max_protocol_version: 'tlsv1.1' });
  assert.match((await handshakeFailure(new Map(), values, '/nonexistent')) ?? '', /TLSv1\.2 or newer/);
  assert.equal(await handshakeFailure(new Map(), new Map(), '/nonexistent'), null);
});

test("a risky value is the operator's choice, and gets a warning", () => {
  assert.equal(
    riskWarnings({ fsync: 'no', synchronous_commit: 'Local', password_encryption: 'md5' }).length,
    3,
  );
  assert.deepEqual(riskWarnings({ fsync: null, synchronous_commit: 'remote_apply' }), []);
});
