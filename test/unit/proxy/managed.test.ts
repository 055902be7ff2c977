/** The decisions for managed proxies: TLS, old sessions, and what root takes from the master. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { takenOptions } from '../../../src/proxy/config/master-options.js';
import { parseProcesses, sessionsToEnd } from '../../../src/proxy/files/haproxy-control.js';
import { poolAccessOf } from '../../../src/proxy/files/pool-access.js';
import { parseSharedRules } from '../../../src/settings/hba/rules.js';
import { parseHostSetup } from '../../../src/settings/host-setup.js';

test('the pool requires TLS only where no rule admits a client without it', () => {
  const accessOf = (...lines: readonly string[]) =>
    poolAccessOf({
      rules: parseSharedRules(lines.join('\n')),
      around: { major: 17, memberships: new Map([['a"b', ['old']]]), interfaces: null },
      workerRoles: ['pgkeeper'],
      database: 'postgres',
      hasTls: true,
      sources: ['10.0.0.1'],
    });
  const withTls = 'hostssl shop app 10.0.0.0/24 scram-sha-256';
  assert.equal(accessOf('host all all all scram-sha-256').tlsMode, 'prefer');
  assert.equal(accessOf(withTls, 'host all all 127.0.0.1/32 scram-sha-256').tlsMode, 'require');
  const mixed = accessOf(withTls, 'hostnossl shop all all reject', 'host all +old all scram-sha-256');
  assert.deepEqual([mixed.authType, mixed.tlsMode], ['hba', 'prefer']);
  assert.deepEqual(
    mixed.rules.filter((line) => /^hostnossl.* 0\.0/.test(line)),
    ['hostnossl "shop" all 0.0.0.0/0 reject', 'hostnossl all "old","a""b" 0.0.0.0/0 scram-sha-256'],
  );
  const plainLines = (...lines: readonly string[]) =>
    accessOf(withTls, ...lines, 'host shop kept all md5').rules.filter((line) =>
      /^hostnossl.* 0\.0/.test(line),
    );
  const kept = 'hostnossl "shop" "kept" 0.0.0.0/0 md5';
  for (const names of [
    'samerole all all',
    'all /^old all',
    '/^a /^b all',
    'all all apps.example',
    'all all samenet',
  ])
    assert.deepEqual(plainLines(`host ${names} md5`), [kept], names);
  assert.deepEqual(plainLines('host a,/^b c all reject'), ['hostnossl all "c" 0.0.0.0/0 reject', kept]);
  assert.deepEqual(plainLines('host all c all ldap'), ['hostnossl all "c" 0.0.0.0/0 reject', kept]);
});

test('a former process loses the sessions on servers that are down or gone, and no others', () => {
  const shown =
    '#<PID> <type>\n7 master\n# workers\n9    worker\n# old workers\n8    worker\n6    worker\n# programs\n';
  assert.deepEqual(parseProcesses(shown), { current: [9], former: [8, 6] });
  const states =
    '1\n# be_id\n1 write 1 n1 10.0.0.1 0 0\n1 write 2 a_b.1 10.0.0.2 2 0\n2 read 1 n1 10.0.0.1 3 0\n';
  const sessions = [
    'write srv=n1',
    'write srv=a_b.2',
    'write srv=n3',
    'read srv=n1',
    'write srv=<none>',
    'judging srv=n1',
  ]
    .map((place, i) => `0x${i}: proto=tcpv4 fe=x be=${place} ts=00`)
    .join('\n');
  assert.deepEqual(sessionsToEnd(states, sessions), ['0x0', '0x2']);
  assert.deepEqual(sessionsToEnd("Can't find the target PID", sessions), []);
});

test('root takes only numbers, switches and known words from the cluster', () => {
  const options = {
    bind: '*',
    writePort: '22',
    readPort: '6001',
    maxLag: '16MB\n  program x',
    dns: true,
    out: '/root/.ssh',
    tlsKey: '/etc/shadow',
    haproxy: ['global: external-check'],
    set: ['max_client_conn = 900', 'pidfile = 1', 'user = 0', 'listen_port = 22', 'logfile = /etc/passwd', 7],
  };
  assert.deepEqual(takenOptions(JSON.stringify({ options, installation: { followsNode: false } })), {
    options: { readPort: '6001', dns: true, set: ['max_client_conn = 900'] },
    others: ['--write-port', '--max-lag', '--bind', '--set', '--haproxy'],
  });
  for (const text of ['', 'null', '{"options":7}'])
    assert.deepEqual(takenOptions(text), { options: { set: [] }, others: [] });
  assert.deepEqual(parseHostSetup('Backups, pool; rm').parts, ['backups']);
});
