/** The files of HAProxy and PgBouncer, and what client rules mean behind them. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { requestOf } from '../../../src/proxy/config/options.js';
import {
  missingClientRules,
  missingPoolRules,
  type RuleFacts,
  requiresTls,
  ruleWarnings,
} from '../../../src/proxy/files/client-rules.js';
import { deployFiles } from '../../../src/proxy/files/deploy-files.js';
import { type HaproxyPlan, haproxyCfg } from '../../../src/proxy/files/haproxy-cfg.js';
import {
  formatUserlist,
  passwordInUserlist,
  tooOldPgBouncer,
} from '../../../src/proxy/files/pgbouncer-ini.js';
import { parseSharedRules } from '../../../src/settings/hba/rules.js';
import { shippedConfig } from '../../support/shipped-config.js';

const nodeAt = (name: string, host: string) => ({
  name,
  server: { host, port: 5432 },
  listener: { host, port: 8008, hasTls: false },
});

const example: HaproxyPlan = {
  heading: [],
  bind: '',
  writePort: 5000,
  readPort: 5001,
  nodes: [1, 2, 3].map((number) => nodeAt(`n${number}`, `10.0.0.${number}`)),
  failoverMs: 15_000,
  checkMs: 100,
};

test('the generated files in deploy are up to date, and say in their first line that they are generated', () => {
  for (const [path, text] of deployFiles()) {
    assert.equal(shippedConfig(path), text, `${path}: run node scripts/proxy-files.mjs`);
    assert.match(text, /^.*Generated from/);
  }
});

test("a node's name stays one word, and differs from every other server's", () => {
  const names = ['a b', 'a"b', 'wait', 'a_b.1', 'x\nglobal', 'pg-1'];
  const text = haproxyCfg({ ...example, nodes: names.map((name) => nodeAt(name, 'fd00::1')) });
  const labels = [...text.matchAll(/server (\S+) \[fd00::1\]:5432 .* track verdict\S+ \S+ \S+$/gm)].map(
    ([, label]) => label,
  );
  assert.deepEqual(labels, ['a_b.1', 'a_b.2', 'wait.3', 'a_b_1.4', 'x_global.5', 'pg-1']);
});

test('a long T lengthens the wait for a master, and the silence that TCP allows', () => {
  const text = haproxyCfg({ ...example, failoverMs: 60_000 });
  assert.match(text, /retries 1200\n/);
  assert.match(text, /tcp-ut 60s track/);
});

test('the user list returns its password, and old versions are recognised', () => {
  assert.equal(passwordInUserlist(formatUserlist('a"b c')), 'a"b c');
  assert.deepEqual(
    ['PgBouncer 1.9.0', 'PgBouncer 1.21.0', 'PgBouncer 1.22.1', 'PgBouncer 2.0', ''].map(tooOldPgBouncer),
    ['1.9', '1.21', null, null, null],
  );
});

const factsOf = (rules: string, hasTls = false): RuleFacts => ({
  rules: parseSharedRules(`hostssl all pgkeeper 10.0.0.0/8 scram-sha-256\nlocal all all peer\n${rules}`),
  around: { major: 15, memberships: new Map(), interfaces: null },
  workerRoles: ['pgkeeper'],
  database: 'postgres',
  hasTls,
  sources: ['10.0.0.5'],
});

test('the pool gets a rule for its own role only, and only if none admits it', () => {
  assert.deepEqual(missingPoolRules(factsOf('host all all 10.0.0.0/24 scram-sha-256')), []);
  for (const rule of [
    'host shop app 10.0.0.0/24 md5',
    'host all all all ldap',
    'host all all 10.1.0.0/16 md5',
  ])
    assert.deepEqual(missingPoolRules(factsOf(rule)), [
      'host postgres pgkeeper_pool 10.0.0.5/32 scram-sha-256',
    ]);
  assert.deepEqual(missingClientRules(factsOf('host shop app 10.0.0.0/24 md5')), []);
  assert.deepEqual(missingClientRules(factsOf('host all all 10.1.0.0/16 md5')), [
    'host DATABASE ROLE 10.0.0.5/32 scram-sha-256',
  ]);
});

test('the pool requires TLS if a rule for applications does', () => {
  const requires = (rule: string) => requiresTls(factsOf(rule, true));
  assert.equal(requires('host all all all scram-sha-256'), false);
  assert.equal(requires('hostssl shop app all scram-sha-256\nhost all all all md5'), true);
  assert.equal(requires('hostnossl all all all reject\nhost all all all md5'), true);
});

test('the rules that a proxy cannot enforce are named', () => {
  const rules = [
    'host all all 127.0.0.1/32 trust',
    'host all all 10.9.0.0/16 reject',
    'host shop app 10.0.0.0/24 trust',
    'hostssl all all 0.0.0.0/0 cert',
    'host all all all scram-sha-256',
  ];
  const named = (hasPool: boolean) =>
    ruleWarnings(factsOf(rules.join('\n')), hasPool).map((one) => one.rules);
  assert.deepEqual(named(true), [[rules[1], rules[2]], [rules[2]], [rules[3]]]);
  assert.equal(named(false).length, 2);
  assert.deepEqual(ruleWarnings(factsOf('hostssl shop app 10.0.0.0/24 scram-sha-256'), true), []);
});

test('wrong options are refused before anything is asked', () => {
  const usual = {
    out: 'x',
    bind: '127.0.0.1',
    writePort: '5000',
    readPort: '5001',
    poolPort: '6432',
    checkInterval: '100ms',
    timeout: '30s',
  };
  assert.equal(requestOf({ ...usual, bind: '[fd00::1]' }).bind, 'fd00::1');
  for (const [wrong, message] of [
    [{ bind: '10.0.0.5:5000' }, /--bind/],
    [{ bind: 'a\n  user root' }, /--bind/],
    [{ writePort: '65536' }, /--write-port/],
    [{ poolPort: '5001', pooler: true }, /must differ/],
    [{ out: 'a\nb' }, /--out/],
    [{ tlsCert: 'a', pooler: true }, /together/],
  ] as const)
    assert.throws(() => requestOf({ ...usual, ...wrong }), { exitCode: 2, message });
});
