/** What `--from-patroni` makes of Patroni's configuration. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseStandbyNames } from '../../../src/core/formats/standby-names.js';
import { readPatroniConfig } from '../../../src/process/managers/patroni-config.js';
import { clusterVerdict, type LeaderFacts } from '../../../src/setup/patroni/cluster-verdict.js';
import { memberVerdict } from '../../../src/setup/patroni/member-verdict.js';
import { withoutPatronisOptions } from '../../../src/setup/patroni/server-files.js';
import { memberSlotOf } from '../../../src/setup/patroni/slot-names.js';
import { priorityOf } from '../../../src/setup/patroni/tags.js';

const member = (name: string, role: string, tags = {}, state = 'running') => ({
  ...{ name, role, state, tags },
  host: undefined,
  hasScheduledRestart: false,
});
const three = [member('pg-1', 'leader'), member('pg-2', 'sync_standby'), member('pg-3', 'replica')];
const facts = (dynamic = {}, members = three) => ({ dynamic, members, hasScheduledSwitchover: false });
const slot = (name: string, more = {}) => ({
  name,
  isLogical: false,
  isActive: true,
  failover: false,
  heldBytes: 0,
  ...more,
});

function ofCluster(dynamic = {}, members = three, leader: Partial<LeaderFacts> = {}, given = {}) {
  const server = { major: 15, slots: [slot('pg_2')], hasSlotLimit: false, usualSlotLimit: '10GB', ...leader };
  return clusterVerdict(facts(dynamic, members), server, given);
}

function ofMember(local = {}, dynamic = {}, context = {}) {
  const inspection = { name: 'pg-2', folder: '/srv', local: { restapi: { listen: ':8008' }, ...local } };
  return memberVerdict(inspection, facts(dynamic), {
    major: 15,
    given: {},
    isReplica: false,
    dcsReaders: [],
    variables: [],
    hasWatchdog: false,
    losesBootStart: false,
    ...context,
  });
}

test('a plain cluster stays asynchronous, keeps the default lag limit, and loses nothing', () => {
  const { settings, lost, unknownKeys, obstacles } = ofCluster({ ttl: 30, synchronous_mode_strict: true });
  assert.deepEqual(settings, {
    'pg_keeper.auto_sync': 'off',
    'pg_keeper.max_failover_lag': '1048576B',
    max_slot_wal_keep_size: '10GB',
  });
  assert.deepEqual([lost, unknownKeys, obstacles], [[], [], []]);
});

test('the synchronous mode, its count and nosync become a list that PostgreSQL can parse', () => {
  const listOf = (dynamic: object, members = three) =>
    ofCluster(dynamic, members).settings['synchronous_standby_names'];
  assert.equal(listOf({ synchronous_mode: 'on' }), 'FIRST 1 ("pg-2", "pg-3", "pg-1", *)');
  const both = [member('a', 'leader'), member('b', 'quorum_standby'), member('c', 'quorum_standby')];
  assert.equal(listOf({ synchronous_mode: 'quorum', synchronous_node_count: 5 }, both), 'ANY 2 (b, c, a, *)');
  const odd = [
    member('pg-1', 'leader'),
    member('first', 'sync_standby'),
    member('c', 'replica', { nosync: true }),
  ];
  assert.deepEqual(parseStandbyNames(listOf({ synchronous_mode: true }, odd) ?? ''), {
    kind: 'parsed',
    value: { method: 'priority', needed: 1, names: ['first', 'pg-1'] },
  });
  assert.equal(listOf({ synchronous_mode: true }, [member('a', 'leader')]), undefined);
  const strict = ofCluster({ synchronous_mode: true, synchronous_mode_strict: true });
  assert.equal(strict.settings['pg_keeper.sync_mode'], 'strict');
});

test('a cluster in which commits would hang, or that is not whole, is refused', () => {
  assert.match(
    `${ofCluster({ synchronous_mode: true, synchronous_node_count: 2 }).obstacles}`,
    /only 1 are synchronous/,
  );
  assert.match(
    `${ofCluster({}, [...three, member('d', 'replica', {}, 'stopped')]).obstacles}`,
    /d is in the state "stopped"/,
  );
  assert.match(
    `${ofCluster({}, [member('a', 'leader', { nofailover: true })]).obstacles}`,
    /switchover first/,
  );
});

test('two members keep the default quorum, and lose the vote of etcd with consent', () => {
  const { settings, lost } = ofCluster({}, three.slice(0, 2));
  assert.equal(settings['pg_keeper.quorum'], undefined);
  assert.match(`${lost}`, /--witness/);
});

test('the failover tags keep their order, and 0 stays 0', () => {
  const tags = [
    {},
    { failover_priority: 1 },
    { failover_priority: '7' },
    { failover_priority: 0 },
    { nofailover: true, failover_priority: 9 },
    { nofailover: false, failover_priority: 0 },
    { nofailover: 'false' },
    { failover_priority: 1e9 },
  ];
  assert.deepEqual(tags.map(priorityOf), [100, 100, 106, 0, 0, 1, 0, 1_000_000]);
});

test('a permanent slot needs a limit that does not invalidate it', () => {
  const slots = [slot('pg_2'), slot('barman', { heldBytes: 6 * 2 ** 30 })];
  const limited = ofCluster({}, three, { slots });
  assert.equal(limited.settings['max_slot_wal_keep_size'], '12288MB');
  assert.match(`${limited.lost}`, /^unlimited WAL for the slot barman/);
  assert.deepEqual(ofCluster({}, three, { slots, hasSlotLimit: true }).lost, []);
  assert.match(
    `${ofCluster({}, three, { slots }, { max_slot_wal_keep_size: '-1' }).lost}`,
    /^the slot barman, at the next failover/,
  );
});

test('a logical slot is lost before PostgreSQL 16, and after it without failover', () => {
  const dynamic = { slots: { feed: { type: 'logical', database: 'shop', plugin: 'pgoutput' } } };
  const isLost = (major: number, failover = false) =>
    ofCluster(dynamic, three, {
      major,
      hasSlotLimit: true,
      slots: [slot('feed', { isLogical: true, failover })],
    }).lost.length > 0;
  assert.deepEqual([isLost(15), isLost(16), isLost(17), isLost(17, true)], [true, false, true, false]);
  assert.equal(ofMember({}, dynamic, { major: 16 }).settings['hot_standby_feedback'], 'on');
});

test('other tags, commands and unknown keys are named, and no value of theirs is shown', () => {
  const members = [...three, member('d', 'replica', { noloadbalance: true, clonefrom: false, rack: 7 })];
  const cluster = ofCluster({ novel: 1, postgresql: { callbacks: { on_stop: 'secret' } } }, members);
  assert.deepEqual(
    cluster.lost.map((line) => line.split(':')[0]),
    ['the tag noloadbalance of d', 'the tag rack of d', 'the callback on_stop'],
  );
  assert.deepEqual(cluster.unknownKeys, ['novel (in patronictl show-config)']);
  const postgresql = {
    pre_promote: 'secret',
    create_replica_methods: ['wal_g', 'basebackup'],
    wal_g: { command: 'secret' },
    typo: 'secret',
  };
  const own = ofMember({ postgresql, watchdog: { mode: 'required' } }, {}, { dcsReaders: ['vip-manager'] });
  assert.match(
    own.lost.join('\n'),
    /^pre_promote.*\nthe copy method wal_g.*\nthe watchdog.*\n.*vip-manager.*$/,
  );
  assert.deepEqual(own.unknownKeys, ['postgresql.typo']);
  assert.doesNotMatch(JSON.stringify([cluster, own]), /secret/);
});

test('the environment, the watchdog, the demands of the replication login and an absent member are named', () => {
  const lost = (local: object, context = {}) => ofMember(local, {}, context).lost.join();
  assert.match(
    lost({}, { variables: ['PATH', 'PATRONI_NAME', 'AWS_REGION', 'INVOCATION_ID'] }),
    /^the variables AWS_REGION of/,
  );
  assert.match(lost({}, { hasWatchdog: true }), /^the watchdog/);
  assert.equal(lost({ watchdog: { mode: false } }, { hasWatchdog: true }), '');
  const login = (replication: object) => lost({ postgresql: { authentication: { replication } } });
  assert.match(login({ sslmode: 'verify-full', sslcert: 'c' }), /^sslmode, sslcert of the replication login/);
  assert.equal(login({ sslmode: 'require', channel_binding: 'prefer' }), '');
  const leader = { hasSlotLimit: true, slots: [slot('pg_4', { isActive: false })] };
  assert.match(`${ofCluster({}, three, leader).lost}`, /^perhaps a member: the slot pg_4/);
  assert.deepEqual(ofCluster({ slots: { pg_4: null } }, three, leader).lost, []);
});

test('the REST address, its certificate and the recovery commands are carried over', () => {
  const listen = (text: string) => ofMember({ restapi: { listen: text } }).settings['pg_keeper.http_listen'];
  assert.deepEqual([':8008', '0.0.0.0:81', '[::]:81', 'db'].map(listen), [
    '*:8008',
    '0.0.0.0:81',
    '[::]:81',
    'db:8008',
  ]);
  const { settings } = ofMember(
    { restapi: { listen: 'db:1', certfile: 'both.pem' } },
    { postgresql: { recovery_conf: { restore_command: 'fetch %f %p' } } },
  );
  assert.deepEqual(
    [settings['pg_keeper.http_key_file'], settings['restore_command']],
    ['/srv/both.pem', 'fetch %f %p'],
  );
});

test('Citus, a standby cluster, a delayed node and a locked key are refused', () => {
  assert.match(`${ofMember({ citus: { group: 0 } }).obstacles}`, /Citus/);
  assert.match(`${ofMember({}, { standby_cluster: { host: 'main' } }).obstacles}`, /standby cluster/);
  assert.deepEqual(ofMember({}, { standby_cluster: { host: '' } }).obstacles, []);
  const delayed = { postgresql: { recovery_conf: { recovery_min_apply_delay: '1h' } } };
  assert.match(`${ofMember(delayed).obstacles}`, /--replica/);
  assert.deepEqual(ofMember(delayed, {}, { isReplica: true }).obstacles, []);
  assert.match(`${ofMember({ restapi: { listen: ':1', keyfile_password: 'x' } }).obstacles}`, /plain copy/);
});

test('the slots and the command line are read as Patroni writes them', () => {
  assert.deepEqual(['pg-1', 'DB.example', 'a b'].map(memberSlotOf), ['pg_1', 'db_example', 'au0032b']);
  assert.equal(
    withoutPatronisOptions(
      '/bin/postgres "-D" "/d" "--config-file=/e/p.conf" "--listen_addresses=*" "--cluster_name=a b"\n',
    ),
    '/bin/postgres "-D" "/d" "--config-file=/e/p.conf"\n',
  );
});

test("the operator's own list stays strict, and a member that is never promoted comes last", () => {
  assert.equal(
    ofCluster({}, three, { standbyNames: 'FIRST 1 (a, b)' }).settings['pg_keeper.sync_mode'],
    'strict',
  );
  const members = [
    member('a', 'leader'),
    member('b', 'sync_standby'),
    member('c', 'replica', { nofailover: true }),
  ];
  const { settings } = ofCluster({ synchronous_mode: true }, members, { standbyNames: 'b' });
  assert.deepEqual(
    [settings['synchronous_standby_names'], settings['pg_keeper.sync_mode']],
    ['FIRST 1 (b, a, c, *)', undefined],
  );
});

test('what surrounds Patroni, and keys without an equivalent, are named and need no consent', () => {
  const { warnings, lost } = ofMember(
    { postgresql: { basebackup: { 'max-rate': '20M' } } },
    { ttl: 20, postgresql: { use_pg_rewind: false } },
  );
  assert.match(warnings.join('\n'), /expire 20 s.*confd.*\n.*fastinter.*\nbasebackup: .*\nuse_pg_rewind: /);
  assert.deepEqual(lost, []);
  assert.doesNotMatch(ofMember({ postgresql: { use_pg_rewind: true } }).warnings.join(), /rewind/);
});

test('the configuration is read as Patroni reads it', () => {
  const read = (text: string, more = {}) =>
    readPatroniConfig(null, new Map(Object.entries({ PATRONI_CONFIGURATION: text, ...more })));
  assert.deepEqual(read('a: [e1, 1e3, n, no, 1.5, 7]'), { a: ['e1', '1e3', 'n', false, 1.5, 7] });
  assert.deepEqual(read('a:\n  b: [\n  "x",\n\n  z\n]\n  c: {d: 1,\ne: 2}\nf: 3\n'), {
    a: { b: ['x', 'z'], c: { d: 1, e: 2 } },
    f: 3,
  });
  assert.throws(() => read('a: [1\nb: 2\n'), /not valid YAML/);
  assert.match(ofMember(read('', { PATRONI_REPLICATION_SSLMODE: 'verify-full' })).lost.join(), /^sslmode/);
});
