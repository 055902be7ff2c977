/** What `check` reports about settings that must agree on all nodes. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Finding } from '../../../src/cluster/diagnosis/finding.js';
import { forecastOf } from '../../../src/cluster/diagnosis/forecast/forecast.js';
import {
  findingsOfAgreement,
  ownWorkerFindings,
} from '../../../src/cluster/diagnosis/prerequisites/agreement.js';
import {
  formatShownSettings,
  parseShownSettings,
  type ShownSettings,
} from '../../../src/postgres/voting/worker-settings.js';
import { validateSettingValues } from '../../../src/settings/check.js';
import { mergeEntries } from '../../../src/settings/sources.js';
import { clusterOf, factsOfServer } from '../../support/cluster-polls.js';

const usual: ShownSettings = {
  keepaliveTimeMs: 5000,
  keepaliveCount: 3,
  leaseTtlMs: 10_000,
  priority: 100,
  quorum: 'auto',
};

/** The arguments are the values in the configuration files of n1 (the master), n2 and n3. */
function findingsFor(...requested: readonly (string | null)[]): readonly Finding[] {
  const facts = requested.map((syncWish, i) => factsOfServer(`n${i + 1}`, { syncWish }));
  return findingsOfAgreement(clusterOf(), facts).filter(({ level }) => level !== 'ok');
}

test('a worker publishes its settings; truncated text and older releases give none', () => {
  const longest = { ...usual, keepaliveTimeMs: 60_000.5, leaseTtlMs: 120_000, quorum: 'strict' } as const;
  for (const settings of [usual, longest]) {
    const name = formatShownSettings(settings);
    assert.ok(name.length <= 63, name);
    assert.deepEqual(parseShownSettings(name), settings);
  }
  assert.equal(parseShownSettings(formatShownSettings(longest).slice(0, -1)), null);
  assert.equal(parseShownSettings('pgkeeper upkeep'), null);
  assert.equal(parseShownSettings(null), null);
});

test('the failover timeout of the worker counts, not that of its server', () => {
  const short = { ...usual, keepaliveTimeMs: 1000, leaseTtlMs: 2000 };
  const cluster = clusterOf({ n2: { poll: { workerSettings: short } } });
  const [found] = findingsOfAgreement(cluster, []);
  assert.equal(found?.level, 'problem');
  assert.match(found?.text ?? '', /lease_ttl is 10s on n1, but the failover timeout \(.*\) is only 3s on n2/);
  assert.match(found?.fix ?? '', /a flag, the environment or a --config file/);
  assert.equal(forecastOf(cluster).outage?.failover_time_ms, 3000);
});

test('a worker whose settings differ from those of `check` is reported', () => {
  const values = mergeEntries([[{ name: 'node_name', text: 'n2', source: { kind: 'session' } }]]);
  const { settings } = validateSettingValues(values, { ownConninfo: '', dataDirectory: null });
  const reported = (workerSettings: ShownSettings | null) =>
    ownWorkerFindings({ settings }, clusterOf({ n2: { poll: { workerSettings } } }));
  assert.deepEqual(reported(usual), []);
  assert.deepEqual(reported(null), []);
  assert.match(reported({ ...usual, priority: 0 })[0]?.text ?? '', /: priority 0 \(not 100\)$/);
});

test('a server setting that the worker has rejected stays a problem', () => {
  const poll = { workerSettings: usual, keeperSettings: { lease_ttl: '1h' } };
  const [found] = findingsOfAgreement(clusterOf({ n2: { poll } }), []);
  assert.match(found?.text ?? '', /1h must be shorter/);
});

test('a standby configured with other synchronous standbys than the master is a problem', () => {
  const [found, ...others] = findingsFor('ANY 1 (n1, n2, n3)', 'FIRST 1 (n1, n2, n3)', 'ANY 1 (n1, n2, n3)');
  assert.deepEqual(others, []);
  assert.equal(found?.level, 'problem');
  assert.equal(found?.node, 'n2');
  assert.match(found?.fix ?? '', /pgkeeper set 'synchronous_standby_names=ANY 1 \(n1, n2, n3\)'/);
  assert.equal(findingsFor('ANY 2 (n1, n2, n3)', 'ANY 1 (n1, n2, n3)', null).length, 1, 'another number');
  assert.equal(findingsFor('ANY 1 (n1, n2, n3)', 'ANY 1 (n1, n2)', null).length, 1, 'a name less');
});

test('another spelling, a list without the node itself and an empty setting are not problems', () => {
  assert.deepEqual(findingsFor('ANY 1 (n1, n2, n3)', 'any 1 (n3,"n1", N2)', null), []);
  assert.deepEqual(findingsFor('ANY 1 (n2, n3)', 'ANY 1 (n1, n3)', 'ANY 1 (n1, n2)'), []);
  assert.deepEqual(findingsFor('n2', 'n1', ''), []);
  assert.deepEqual(findingsFor(null, null, null), []);
});

test('differing PgBouncer lists are a warning that shows no password', () => {
  const names = (pgbouncer: string) => ({ poll: { keeperSettings: { pgbouncer } } });
  const one = 'host=10.0.0.5 port=6432 user=pgkeeper password=secret';
  const two = 'host=10.0.0.6 port=6432 user=pgkeeper';
  const say = (...texts: readonly string[]) =>
    findingsOfAgreement(
      clusterOf(Object.fromEntries(texts.map((text, i) => [`n${i + 1}`, names(text)]))),
      [],
    ).filter(({ topic }) => topic === 'pgbouncer');
  assert.deepEqual(say(`${one}; ${two}`, `${two}; ${one}`, `${one}\n${two}`), []);
  const [found] = say(one, one, '');
  assert.equal(found?.level, 'warning');
  assert.match(found?.text ?? '', /n1 10\.0\.0\.5:6432; n2 10\.0\.0\.5:6432; n3 none/);
  assert.doesNotMatch(JSON.stringify(found), /secret/);
});

test('client rules that only the master has are a warning that lists the missing lines', () => {
  const [app, office] = [
    'host app app 10.0.0.0 255.0.0.0 scram-sha-256',
    'host all all 192.168.1.0 255.255.255.0 md5',
  ];
  const say = (...rules: readonly (readonly string[] | null)[]) =>
    findingsOfAgreement(
      clusterOf(),
      rules.map((clientRules, i) => factsOfServer(`n${i + 1}`, { clientRules })),
    ).filter(({ topic }) => topic === 'pg_hba.conf');
  assert.deepEqual(say([app], [office, app], null), []);
  assert.deepEqual(say(null, [app], [office]), [], 'of the master nothing is known');
  const [found, ...others] = say([app, office], [app, office], [office]);
  assert.deepEqual(others, []);
  assert.deepEqual([found?.level, found?.node], ['warning', 'n3']);
  assert.deepEqual(found?.fix?.split('\n').slice(1), [app]);
  const ldap = 'host all all all ldap ldapbindpasswd="two words" ldapport=389';
  const [masked] = say([ldap], [ldap.replace('two', 'other')]);
  assert.equal(masked?.fix?.split('\n')[1], 'host all all all ldap ldapbindpasswd=******** ldapport=389');
});
