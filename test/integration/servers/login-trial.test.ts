/** A worker's trial logins and readiness check, on two nodes and a witness without workers. */

import assert from 'node:assert/strict';
import { chmodSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import type { Registry, Voter } from '../../../src/core/model/types.js';
import { type Attempt, LoginProbe } from '../../../src/daemon/jobs/login-probe.js';
import { clientFaults } from '../../../src/daemon/jobs/readiness/clients.js';
import { fileFaults } from '../../../src/daemon/jobs/readiness/files.js';
import { until } from '../../../src/testbed/until.js';
import { makeCertificates } from '../../support/certificates.js';
import { password, RegistryServers } from '../../support/registry-servers.js';
import { skipLoudly } from '../../support/skip.js';
import { Witness, witnessRole } from '../../support/witness.js';

const servers = new RegistryServers();
const file = (name: string): string => join(servers.folder, name);
let witness: Witness;

before(async () => {
  [witness] = await Promise.all([Witness.create(), servers.create(['n1', 'n2'])]);
});
after(() => Promise.all([servers.remove(), witness?.remove()]));

/** The attempts of n2, if the nodes are registered with this role and these further keywords. */
function trial(role = 'postgres', keywords = '', serverEnvironment = {}): Promise<readonly Attempt[]> {
  const voter = (name: string, kind: Voter['kind'], conninfo: string): Voter => {
    return { name, kind, conninfo, database: 'postgres', seqno: 0 };
  };
  const nodes = [
    ...['n1', 'n2'].map((name) => voter(name, 'node', `${servers.get(name).conninfo(role)} ${keywords}`)),
    voter('w', 'witness', witness.conninfo),
  ];
  const registry = { nodes } as Partial<Registry> as Registry;
  const ownConninfo = servers.get('n2').conninfo();
  return new LoginProbe().run({
    registry,
    nodeName: 'n2',
    ownConninfo,
    home: undefined,
    serverEnvironment,
    only: null,
  });
}

const failuresIn = (attempts: readonly Attempt[]): readonly string[] =>
  attempts.flatMap(({ login, server, failure }) => (failure ? `${login} ${server} ${failure.kind}` : []));

test("a standby's rules count against a client only if they refuse it for certain", async (t) => {
  const path = join(servers.get('n2').dataDirectory, 'pg_hba.conf');
  const [client, rules] = [await servers.get('n2').connect(), readFileSync(path)];
  t.after(() => {
    writeFileSync(path, rules);
    return client.end();
  });
  const logins = ['10.1.2.3', '10.2.0.1'].map((address) => ({ role: "o'app", database: 'shop', address }));
  for (const [lines, effect] of [
    ['host all all 10.0.0.0/8 md5', undefined],
    [`hostnossl shop "o'app" all md5`, undefined],
    // This server has ssl off.
    ['hostssl all all all md5', 'clients'],
    ['host all +apps app.example md5', undefined],
    ['hostnossl all all all reject\nhost all all samenet md5', undefined],
    ['nonsense', undefined],
    ['host all all 10.1.0.0/16 md5', 'none'],
    [
      'host all all ::/0 md5\nlocal all all trust\nhost replication all all md5\nhost all other all md5',
      'clients',
    ],
    ['host shop all 10.0.0.0/8 reject\nhost all all all md5', 'clients'],
  ]) {
    writeFileSync(path, `${lines}\n`);
    const [fault] = await clientFaults(client, { isReadOnly: false, logins }, { clientRules: [] });
    assert.equal(fault?.failover, effect, lines);
  }
});

test('files that an election needs are named', async () => {
  const { dataDirectory } = servers.get('n2');
  const textsWith = async (command: string) =>
    (await fileFaults(dataDirectory, command)).map(({ text }) => text).join();
  for (const command of ['', '/bin/true %o', '/missing/fence || true'])
    assert.equal(await textsWith(command), '');
  assert.match(await textsWith('/missing/fence %o'), /fencing_command cannot run: ENOENT/);
  const path = join(dataDirectory, 'postgresql.auto.conf');
  chmodSync(path, 0o400);
  assert.match(await textsWith('').finally(() => chmodSync(path, 0o600)), /may not write to \S+auto.conf$/);
});

test('each trial reads the password file anew', async () => {
  const failuresWith = async (secret: string): Promise<readonly string[]> => {
    writeFileSync(file('pgpass'), `*:*:*:secretive:${secret.replace(/[:\\]/g, '\\$&')}\n`, { mode: 0o600 });
    return failuresIn(await trial('secretive', `passfile=${file('pgpass')}`));
  };
  assert.deepEqual(await failuresWith(password), []);
  assert.deepEqual(await failuresWith('wrong'), ['worker n1 auth', 'worker n2 auth']);
});

test("a standby may take its password from the server's environment", async () => {
  const [n1, n2] = [servers.master, servers.get('n2')];
  const path = join(n1.dataDirectory, 'pg_hba.conf');
  writeFileSync(path, `host replication secretive all scram-sha-256\n${readFileSync(path, 'utf8')}`);
  await n1.query('alter role secretive replication');
  await n2.query(`alter system set primary_conninfo = '${n1.conninfo('secretive')}'`);
  for (const server of [n1, n2]) await server.query('select pg_reload_conf()');
  await until('the login fails', async () => failuresIn(await trial()).length > 0);
  assert.deepEqual(failuresIn(await trial('postgres', '', { PGPASSWORD: password })), []);
  await n2.follow(n1);
});

test("a witness's password and the files of ssl_ca_file and ssl_crl_file have end dates", async () => {
  makeCertificates(servers.folder);
  await witness.server.query(`alter role ${witnessRole} valid until '2100-01-01'`);
  await servers.get('n2').changeSettings({
    ssl: 'on',
    ssl_cert_file: file('server.crt'),
    ssl_key_file: file('server.key'),
    ssl_ca_file: file('ca.crt'),
    ssl_crl_file: file('empty.crl'),
  });
  await servers.get('n2').restart();
  const attempts = await trial('postgres', `sslcert=${file('client.crt')} sslkey=${file('client.key')}`);
  const found = attempts.flatMap(({ endDates }) => endDates.map(({ kind, subject }) => `${kind} ${subject}`));
  for (const one of [
    `password ${witnessRole} on w`,
    `ca-certificate ${file('ca.crt')}`,
    `crl ${file('empty.crl')}`,
  ])
    assert.ok(found.includes(one), `${one} is not in ${found}`);
});

test('replication by a method that only libpq supports is no failure', async (t) => {
  const path = join(servers.master.dataDirectory, 'pg_hba.conf');
  const replicates = async () => (await trial()).filter(({ login }) => login === 'replication');
  assert.equal((await replicates())[0]?.failure, null);
  writeFileSync(path, `host replication all all gss\n${readFileSync(path, 'utf8')}`);
  const errors = await servers.master.query('select from pg_hba_file_rules where error is not null');
  if (errors.length > 0) return skipLoudly(t, 'this PostgreSQL was built without GSSAPI');
  await servers.master.query('select pg_reload_conf()');
  await until('the trial leaves replication out', async () => (await replicates()).length === 0);
});
