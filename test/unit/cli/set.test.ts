/** The pure parts of `pgkeeper set`, and the comparison of settings in `pgkeeper check`. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseChanges } from '../../../src/cli/commands/set/arguments.js';
import { bareNumberWarnings } from '../../../src/cli/commands/set/bare-numbers.js';
import { droppedHostPartWarnings } from '../../../src/cli/commands/set/dropped-host-parts.js';
import { driftFindings } from '../../../src/cluster/diagnosis/prerequisites/drift.js';
import { outcomesOf } from '../../../src/cluster/requests/settings/outcome.js';
import { failoverMsOf, leaseName, timingSteps } from '../../../src/cluster/requests/settings/timing-plan.js';
import type { SetReport, Timing } from '../../../src/settings/cluster/report.js';

test('arguments become changes, with or without the quotes of postgresql.conf', () => {
  assert.deepEqual(parseChanges(['Work_Mem=8MB', "archive_command='a=''b'''", 'search_path='], ['jit']), {
    work_mem: '8MB',
    archive_command: "a='b'",
    search_path: '',
    jit: null,
  });
  assert.throws(() => parseChanges(['work_mem'], []), /not of the form NAME=VALUE/);
  assert.throws(() => parseChanges(['jit=on'], ['JIT']), /given twice/);
  assert.throws(() => parseChanges(['port=1', 'wal_level=minimal'], []), /2 problems/);
});

test('a setting of the worker without its prefix gets a suggestion', () => {
  assert.throws(() => parseChanges(['http_listen=*:8008'], []), /do you mean pg_keeper\.http_listen\?/);
  assert.throws(() => parseChanges(['cluster_name=shop'], []), /do you mean pg_keeper\.cluster_name\?/);
  assert.throws(() => parseChanges([], ['gate']), /do you mean pg_keeper\.gate\?/);
});

test('a number without a unit is spelled out, if the setting has a unit', () => {
  const units = {
    shared_buffers: '8kB',
    lock_timeout: 'ms',
    work_mem: 'kB',
    temp_file_limit: 'kB',
    max_connections: null,
  };
  const parameters = new Map(Object.entries(units).map(([name, unit]) => [name, { unit }]));
  const changes = {
    shared_buffers: '256',
    lock_timeout: '30',
    work_mem: '8MB',
    temp_file_limit: '-1',
    max_connections: '200',
    'pg_keeper.event_retention': '90',
    'pg_keeper.keepalive_count': '3',
  };
  assert.deepEqual(bareNumberWarnings(changes, parameters), [
    'shared_buffers=256 has no unit, so it means 2MB',
    'lock_timeout=30 has no unit, so it means 30ms',
    'pg_keeper.event_retention=90 has no unit, so it means 90s',
  ]);
});

const timing = (keepaliveTimeMs: number, leaseTtlMs: number): Timing => ({
  keepaliveTimeMs,
  keepaliveCount: 3,
  leaseTtlMs,
});

test('in each step of a change of T, every lease is shorter than every T, whichever node is ahead', () => {
  const timings = [timing(1000, 2000), timing(5000, 10_000), timing(5000, 500), timing(60_000, 179_000)];
  for (const before of timings)
    for (const after of timings) {
      let last = before;
      for (const step of timingSteps(
        { 'pg_keeper.keepalive_time': 'new' },
        [{ name: 'n1', before, after }],
        null,
      )) {
        const next = step.expected.get('n1') as Timing;
        assert.ok(
          Math.max(last.leaseTtlMs, next.leaseTtlMs) < Math.min(failoverMsOf(last), failoverMsOf(next)),
        );
        last = next;
      }
      assert.deepEqual(last, after);
    }
});

test('the last step leaves lease_ttl derived, given or as it was', () => {
  const lastOf = (changes: Record<string, string>, leaseMs: number, row: string | null) =>
    timingSteps(changes, [{ name: 'n1', before: timing(5000, 900), after: timing(1000, leaseMs) }], row).at(
      -1,
    )?.changes;
  assert.deepEqual(lastOf({}, 2000, null), { [leaseName]: null });
  assert.deepEqual(lastOf({ [leaseName]: '1s' }, 1000, '900ms'), { [leaseName]: '1s' });
  assert.deepEqual(lastOf({}, 900, '0.9s'), { [leaseName]: '0.9s' });
  assert.deepEqual(lastOf({}, 900, null), { [leaseName]: '900ms' });
});

test('each node is shown as applied, overridden, refused, waiting or away', () => {
  const node = (report: Partial<SetReport>, away: string | null = null) => ({
    name: 'n',
    away,
    poll: null,
    report: { node: 'n', trial: null, applied: { jit: 'old' }, overridden: {}, problems: [], ...report },
  });
  const applied = { jit: 'new' };
  const [outcome] = outcomesOf(
    [{ name: 'jit', value: 'off', setAt: 'new', setBy: 'postgres' }],
    [
      node({ applied }),
      node({ applied, overridden: { jit: 'a line' } }),
      node({ problems: ['no'] }),
      node({}),
      node({}, 'is down'),
    ],
  );
  assert.deepEqual(
    outcome?.nodes.map(({ state }) => state),
    ['applied', 'overridden', 'refused', 'waiting', 'away'],
  );
});

const server = (name: string, values: Record<string, string>, isConfigured = true) => ({
  name,
  inRecovery: name !== 'n1',
  valuesInForce: Object.fromEntries(
    Object.entries(values).map(([key, value]) => [
      key,
      { value, unit: key === 'shared_buffers' ? '8kB' : null, isConfigured },
    ]),
  ),
});

test("check names a setting that differs, and proposes the master's value", () => {
  const found = driftFindings([
    server('n2', { shared_buffers: '16384' }),
    server('n1', { shared_buffers: '131072' }),
  ]);
  assert.deepEqual(
    found.map(({ level, topic }) => [level, topic]),
    [['warning', 'shared_buffers']],
  );
  assert.match(found[0]?.text ?? '', /'1GB' on n1; '128MB' on n2$/);
  assert.match(found[0]?.fix ?? '', /\npgkeeper set '?shared_buffers=1GB'?$/);
});

test('check never proposes an archive_command that does nothing', () => {
  const [found] = driftFindings([
    server('n1', { archive_command: '/bin/true' }),
    server('n2', { archive_command: 'push' }),
  ]);
  assert.match(found?.fix ?? '', /value of n2:\npgkeeper set '?archive_command=push'?$/);
});

test('check proposes the restart if a new value waits for one', () => {
  const waiting = { value: '16384', unit: '8kB', isConfigured: true, pendingRestart: true };
  const [found] = driftFindings([
    { name: 'n1', inRecovery: false, valuesInForce: { shared_buffers: waiting } },
    server('n2', { shared_buffers: '131072' }),
  ]);
  assert.match(found?.fix ?? '', /restart of n1:\npgkeeper restart --pending$/);
});

test('check ignores what differs by nature, what pgkeeper manages, and defaults', () => {
  const names = [
    'port',
    'data_directory',
    'ssl_key_file',
    'primary_conninfo',
    'synchronous_standby_names',
    'transaction_read_only',
  ];
  const all = (value: string) => Object.fromEntries(names.map((name) => [name, value]));
  for (const servers of [
    [server('n1', all('a')), server('n2', all('b'))],
    [server('n1', { max_stack_depth: '100' }, false), server('n2', { max_stack_depth: '2048' }, false)],
  ])
    assert.deepEqual(
      driftFindings(servers).map(({ level }) => level),
      ['ok'],
    );
});

test('check does not print a differing value that has a password', () => {
  const [found] = driftFindings(
    Object.entries({ n1: 'PGPASSWORD=secret backup %p', n2: 'backup %p' }).map(([name, value]) => ({
      name,
      inRecovery: name !== 'n1',
      valuesInForce: { archive_command: { value, unit: null, isConfigured: true } },
    })),
  );
  assert.match(found?.text ?? '', /a value with a password on n1; 'backup %p' on n2$/);
  assert.doesNotMatch(JSON.stringify(found), /secret/);
});

test('adding the backups to host_setup warns if the pool is dropped', () => {
  const warnings = (value: string | null, current: string) =>
    droppedHostPartWarnings({ 'pg_keeper.host_setup': value }, current);
  assert.match(warnings('backups', 'pool').join(), /no longer has "pool"/);
  for (const [value, current] of [
    ['pool', ''],
    ['pool', 'backups'],
    ['pool, backups', 'backups'],
    ['pool', 'pool, backups'],
    [null, 'pool'],
  ] as const)
    assert.deepEqual(warnings(value, current), []);
});
