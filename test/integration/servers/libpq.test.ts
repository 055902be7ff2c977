/**
 * A conninfo, PG* variable, service file or password file means what it means to libpq, or is refused by
 * name. psql 18 is the oracle: both connect to one real server, and must get the same session or none.
 */
import assert from 'node:assert/strict';
import { execFile, spawnSync } from 'node:child_process';
import { chmodSync, copyFileSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { promisify } from 'node:util';
import { givenConninfo } from '../../../src/cluster/connection/connection-options.js';
import { withSession } from '../../../src/cluster/connection/session.js';
import { openClient } from '../../../src/postgres/client/connect.js';
import { classifyFailure } from '../../../src/postgres/client/failure.js';
import { withProgramAccess } from '../../../src/process/secrets.js';
import { makeTestFolder } from '../../../src/testbed/cluster.js';
import { freePort } from '../../../src/testbed/free-port.js';
import { TestServer } from '../../../src/testbed/server.js';
import { until } from '../../../src/testbed/until.js';
import { makeCertificates } from '../../support/certificates.js';
import { environment, pgkeeper, program, startOnTerminal } from '../../support/command-line.js';
import { installation } from '../../support/failover-cluster.js';
import { skipLoudly } from '../../support/skip.js';

const psql = join(process.env['PGKEEPER_TEST_NEWEST_BIN'] ?? installation.binDirectory, 'psql');
const psqlMajor = Number(/\) (\d+)/.exec(String(spawnSync(psql, ['--version']).stdout))?.[1]);
const hasOpenssl3 = /^OpenSSL [3-9]/.test(String(spawnSync('openssl', ['version']).stdout));
const why = psqlMajor >= 18 && hasOpenssl3 ? null : 'psql 18 or newer, or OpenSSL 3 is missing';

test('a recent psql and openssl are installed', (context) => {
  if (why !== null) skipLoudly(context, why);
});

type Variables = Readonly<Record<string, string>>;
/** `TCP` and `SOCKET` stand for the server's address; `PORT` and `DIR` for its port and socket directory. */
type Input = string | readonly [conninfo: string, variables: Variables];

const sessionSql = `select concat_ws(' ', session_user, current_database(), inet_server_addr(), version, client_dn,
  current_setting('work_mem')) as session from pg_stat_ssl where pid = pg_backend_pid()`;

const rules = `local all by_scram scram-sha-256
local all all trust
host all by_scram,odd,slow all scram-sha-256
host all by_md5 all md5
host all by_text all password
hostssl all by_cert all cert
hostssl all tls_only all trust
hostnossl all plain_only all trust
host all postgres all trust
`;

const services = `# comment
[file]
servicefile=index
[plain]
  host=127.0.0.1
port=PORT
user=by_scram
user=second
password=secret
dbname=postgres
sslmode=disable
[tls]
sslmode=verify-full
sslrootcert=other.crt
[address]
hostaddr=127.0.0.1
[blanks]
host = 127.0.0.1
[nested]
service=plain
[binding]
channel_binding=require
[ldap]
ldap://127.0.0.1:PORT/dc=x
`;

const passwordFiles: Variables = {
  'any.pass': '#*:*:*:*:wrong\n*:*:*:by_scram\n*:*:*:*:secret\r\n',
  'local.pass': 'localhost:*:*:*:secret\n',
  'folder.pass': 'DIR:PORT:postgres:by_scram:secret\n',
  'colon.pass': '*:*:*:by_scram:secret:comment\n*:*:*:odd:a?b:c\n',
  'escaped.pass': '*:*:*:odd:a?b\\:c\n\\*:*:*:*:secret\n',
  'open.pass': '*:*:*:*:secret\n',
};

const scram = 'TCP user=by_scram password=secret';
const byCert = 'TCP user=by_cert sslcert=client.crt';
const each = (prefix: string, words: string): string[] =>
  words.split(/\s+/).map((word) => `${prefix} ${word}`);
const under = (conninfo: string, settings: string): Input[] =>
  settings.split(/\s+/).map((setting) => [conninfo, Object.fromEntries([setting.split(/=(.*)/)])]);

const inputs: Readonly<Record<string, readonly Input[]>> = {
  grammar: [
    'TCP',
    'SOCKET sslmode=verify-full',
    "TCP dbname = 'template1' options='-c work_mem=5MB'",
    'TCP user=by_scram password=secret\u00a0',
    ...each('TCP', "dbname='' port=+PORT port=0 port=x port=PORT,1 service_file=x hostaddr=localhost Host=x"),
    ...['sslmode=require&', 'ssl=true', 'ssl=false', 'sslmode=', '&', 'options=a=b', 'requiressl=1', ''].map(
      (query) => `postgresql://postgres@127.0.0.1:PORT/postgres?${query}`,
    ),
    'postgres://odd:a?b:c@127.0.0.1:PORT/postgres',
    'postgresql://odd:a%3Fb%3Ac@/postgres?host=127.0.0.1&port=PORT',
    'postgresql://postgres@[127.0.0.1:PORT',
  ],
  values: [
    ...each(
      'TCP',
      `sslmode=Require sslmode='' channel_binding=required channel_binding=Require channel_binding=''
      gssencmode=required gssencmode=disable target_session_attrs=read_only load_balance_hosts=yes
      sslcertmode=none sslnegotiation=x connect_timeout=1s connect_timeout=-1 keepalives=on keepalives=0
      keepalives_idle=9 tcp_user_timeout=x max_protocol_version=4 max_protocol_version=latest
      min_protocol_version=3.0 ssl_min_protocol_version=1.2 require_auth=x require_auth=none,none
      require_auth=!md5,none requirepeer=nobody sslcompression=1 krbsrvname=x replication=false`,
    ),
    ...under('TCP', 'PGSSLMODE= PGCHANNELBINDING=x PGCONNECT_TIMEOUT=x PGTARGETSESSIONATTRS=read_only'),
  ],
  hosts: [
    ...each('TCP', 'host=/none,127.0.0.1 hostaddr=127.0.0.1'),
    'TCP host=a,b hostaddr=127.0.0.1',
    'TCP host=/none,127.0.0.1 load_balance_hosts=random',
    ...['read-write', 'read-only', 'primary', 'standby', 'prefer-standby'].flatMap((attrs) => [
      `TCP target_session_attrs=${attrs}`,
      `TCP target_session_attrs=${attrs} options=-cdefault_transaction_read_only=on`,
    ]),
    ...under('port=PORT user=postgres', 'PGHOSTADDR=127.0.0.1 PGHOST=DIR PGHOST=/none,127.0.0.1'),
    ...under('SOCKET', 'PGHOSTADDR=127.0.0.1 PGHOSTADDR= PGOPTIONS=-cwork_mem=6MB'),
    ["TCP options=''", { PGOPTIONS: '-cwork_mem=6MB' }],
    ["TCP dbname=''", { PGDATABASE: 'template1' }],
  ],
  TLS: [
    ...['disable', 'allow', 'prefer', 'require', 'verify-ca', 'verify-full'].flatMap((mode) =>
      each(
        `TCP sslmode=${mode}`,
        `user=tls_only user=plain_only sslrootcert=ca.crt sslrootcert=other.crt sslrootcert=missing
        sslrootcert=index sslrootcert=system sslcert=missing sslcert=client.crt`,
      ),
    ),
    ...each(
      'TCP sslmode=verify-ca sslrootcert=ca.crt',
      "sslcrl='' sslcrl=missing sslcrl=empty.crl sslcrl=revoked.crl sslcrldir=crls sslcrldir=home",
    ),
    ...each(
      'TCP sslmode=require',
      `ssl_max_protocol_version=tlsv1.2 ssl_max_protocol_version=TLSv1.1 ssl_min_protocol_version=TLSv1.3
      sslnegotiation=direct sslsni=0 requiressl=0`,
    ),
    ...each('TCP user=plain_only', 'requiressl=1 sslnegotiation=direct sslrootcert=system'),
    ...under('TCP user=plain_only', 'PGREQUIRESSL=1 PGREQUIRESSL=0 PGSSLROOTCERT=system PGSSLMODE=require'),
    ...under('TCP sslrootcert=system', 'SSL_CERT_FILE=ca.crt SSL_CERT_FILE=other.crt'),
    ...each(byCert, 'sslkey=client.key sslkey=client.der sslkey=open.key sslkey=missing'),
    ...each(`${byCert} sslkey=locked.key`, 'sslpassword=phrase sslpassword=wrong'),
    `${byCert} sslkey=client.key sslcertmode=disable`,
    ['TCP user=by_cert sslmode=verify-full', { HOME: 'home' }],
    'hostaddr=127.0.0.1 port=PORT user=postgres sslmode=verify-full sslrootcert=ca.crt',
  ],
  authentication: [
    ...['postgres', 'by_scram', 'by_md5', 'by_text'].flatMap((user) =>
      each(
        `TCP user=${user} password=secret`,
        `password='' password=wrong channel_binding=require require_auth=scram-sha-256 require_auth=none
        require_auth=md5,password require_auth=!none require_auth=!password,!md5`,
      ),
    ),
    `${scram} channel_binding=require sslmode=disable`,
    `${byCert} sslkey=client.key channel_binding=require`,
    'SOCKET user=by_scram password=secret channel_binding=require',
    'TCP user=slow password=secret',
    ...under('TCP', 'PGCHANNELBINDING=require PGREQUIREAUTH=md5'),
  ],
  'password files': [
    ...['TCP user=by_scram', 'SOCKET user=by_scram', 'TCP user=odd'].flatMap((prefix) =>
      Object.keys(passwordFiles).map((file) => `${prefix} passfile=${file}`),
    ),
    ['TCP user=by_scram', { PGPASSWORD: '', PGPASSFILE: 'any.pass' }],
    ['TCP user=by_scram', { PGPASSFILE: '', HOME: 'home' }],
    ["TCP user=by_scram password='' passfile=any.pass", { PGPASSWORD: 'wrong' }],
  ],
  services: [
    'service=plain',
    'postgresql://?service=plain',
    ...each('service=plain', 'sslmode=require dbname=template1 password=wrong'),
    ...each('TCP', "service=tls service=blanks service=nested service=binding service=missing service=''"),
    `${scram} service=binding`,
    'SOCKET service=address',
    ...under('service=plain', 'PGSERVICE=tls PGPASSWORD=wrong PGSSLMODE=require PGSERVICEFILE=missing'),
    ...under('SOCKET', 'PGSERVICE=address PGSERVICE=missing'),
    ...under('TCP', 'PGSERVICE=tls PGSERVICE=plain'),
    ['dbname=postgres', { PGSERVICE: 'plain' }],
    ['service=plain', { PGSERVICEFILE: 'index', PGSYSCONFDIR: '.' }],
    ...(psqlMajor < 19
      ? []
      : [
          ...under('service=plain servicefile=pg_service.conf', 'PGSERVICEFILE=missing'),
          ...under('servicefile=pg_service.conf', 'PGSERVICE=plain'),
          ...each('service=plain', "servicefile=missing servicefile=index servicefile=''"),
          ...under('service=plain servicefile=index', 'PGSYSCONFDIR=.'),
          ...each('TCP', 'servicefile=missing oauth_ca_file=missing service=file'),
        ]),
  ],
};

describe('connections as in libpq', { concurrency: false, skip: why ?? false }, () => {
  let folder: string;
  let server: TestServer;

  const filled = (text: string): string =>
    text
      .replace(/^TCP/, 'host=127.0.0.1 port=PORT user=postgres dbname=postgres')
      .replace(/^SOCKET/, 'host=DIR port=PORT user=postgres dbname=postgres')
      .replaceAll('PORT', String(server.port))
      .replaceAll('DIR', server.folder);

  before(async () => {
    folder = makeTestFolder();
    process.chdir(folder);
    makeCertificates(folder);
    const [host, port] = ['127.0.0.1', await freePort('127.0.0.1')];
    const settings = { ssl: 'on', ssl_ca_file: join(folder, 'ca.crt'), ...certificateSettings('server') };
    server = new TestServer({ name: 'one', folder, host, port, installation, settings });
    await server.initialise();
    writeFileSync(join(server.dataDirectory, 'pg_hba.conf'), rules);
    await server.start();
    await server.query(`create role by_scram login password 'secret'; create role odd login password 'a?b:c';
      create role by_text login password 'secret'; create role by_cert login; create role tls_only login;
      create role plain_only login;
      ${installation.major >= 16 ? 'set scram_iterations = 150000;' : ''} create role slow login password 'secret';
      set password_encryption = md5; create role by_md5 login password 'secret'`);
    writeFileSync('pg_service.conf', filled(services));
    for (const [name, text] of Object.entries(passwordFiles))
      writeFileSync(name, filled(text), { mode: 0o600 });
    chmodSync('open.pass', 0o644);
    mkdirSync('home/.postgresql', { recursive: true });
    copyFileSync('any.pass', 'home/.pgpass');
    for (const [from, to] of Object.entries({
      'ca.crt': 'root.crt',
      'client.crt': 'postgresql.crt',
      'client.key': 'postgresql.key',
    }))
      copyFileSync(from, join('home/.postgresql', to));
  });

  after(async () => {
    await server?.remove();
    process.chdir('/');
    rmSync(folder, { recursive: true, force: true });
  });

  function certificateSettings(name: string): Variables {
    return { ssl_cert_file: join(folder, `${name}.crt`), ssl_key_file: join(folder, `${name}.key`) };
  }

  async function withVariables<T>(variables: Variables, run: () => Promise<T>): Promise<T> {
    const saved = { ...process.env };
    const become = (wanted: NodeJS.ProcessEnv): void => {
      for (const name of Object.keys(process.env)) if (!(name in wanted)) delete process.env[name];
      Object.assign(process.env, wanted);
    };
    const own = Object.entries(variables).map(([name, value]) => [name, filled(value)]);
    become(environment({ HOME: folder, PGSERVICEFILE: 'pg_service.conf', ...Object.fromEntries(own) }));
    try {
      return await run();
    } finally {
      become(saved);
    }
  }

  /** Like byPgkeeper, returns a description of the session, or `failed:` and the reason. */
  function byPsql(conninfo: string, more: Variables = {}): Promise<string> {
    const env = { ...process.env, ...more };
    return promisify(execFile)(psql, ['-XwAtc', sessionSql, '-d', conninfo], { env }).then(
      ({ stdout }) => stdout.trim(),
      (error: { stderr: string }) => `failed: ${error.stderr.trim()}`,
    );
  }

  async function byPgkeeper(conninfo: string): Promise<string> {
    try {
      const { rows } = await withSession(givenConninfo({ dbname: conninfo }), ({ client }) =>
        client.query(sessionSql),
      );
      return rows[0].session;
    } catch (error) {
      return `failed: ${(error as Error).message}`;
    }
  }

  async function assertSame(list: readonly Input[]): Promise<void> {
    const differences: string[] = [];
    const outcomes = new Set<boolean>();
    for (const input of list) {
      const [conninfo, variables] = typeof input === 'string' ? [input, {}] : input;
      const [theirs, ours] = await withVariables(variables, () =>
        Promise.all([byPsql(filled(conninfo)), byPgkeeper(filled(conninfo))]),
      );
      const fails = theirs.startsWith('failed:');
      outcomes.add(fails);
      if (fails ? !ours.startsWith('failed:') : ours !== theirs)
        differences.push(`${JSON.stringify(input)}\n  psql: ${theirs}\n  pgkeeper: ${ours}`);
    }
    assert.equal(differences.join('\n'), '');
    assert.equal(outcomes.size, 2, 'some inputs connect, and some do not');
  }

  for (const [topic, list] of Object.entries(inputs)) test(topic, () => assertSame(list));

  test('an option that pgkeeper does not support is refused by name', async () => {
    for (const [conninfo, variables, name] of [
      ['TCP gssencmode=require', {}, 'gssencmode'],
      ['TCP', { PGSSLCERTMODE: 'require' }, 'PGSSLCERTMODE'],
      ['SOCKET', { PGREQUIREPEER: 'nobody' }, 'PGREQUIREPEER'],
      ['TCP min_protocol_version=3.2', {}, 'min_protocol_version'],
      ['TCP scram_client_key=x', {}, 'scram_client_key'],
      ['TCP service=ldap', {}, 'LDAP'],
    ] as const) {
      const outcome = await withVariables(variables, () => byPgkeeper(filled(conninfo)));
      assert.ok(outcome.includes('is not supported') && outcome.includes(name), outcome);
    }
  });

  test('a missing root certificate is a local failure that names the file', async () => {
    const conninfo = filled('TCP sslmode=verify-full sslrootcert=missing');
    const failure = await openClient(conninfo, { applicationName: 'test', connectTimeoutMs: 20_000 }).then(
      () => assert.fail('the connection succeeded'),
      classifyFailure,
    );
    assert.equal(failure.kind, 'local');
    assert.match(failure.message, /"missing" does not exist/);
  });

  test("PostgreSQL's programs get the values of a service, without its password on their command line", async () => {
    for (const [conninfo, variables] of [
      ['service=plain', { PGSERVICE: 'tls' }],
      ['dbname=postgres', { PGSERVICE: 'plain' }],
    ] as const)
      await withVariables(variables, () =>
        withProgramAccess(conninfo, folder, async (access) => {
          assert.doesNotMatch(access.conninfo, /secret/);
          assert.equal(await byPsql(access.conninfo, access.environment), await byPsql('service=plain'));
        }),
      );
  });

  test('-w never asks; -W asks on the terminal without echo, or reads stdin', async () => {
    const words = ['events', '-d', filled('TCP user=by_scram')];
    const refused = await pgkeeper([...words, '-w']);
    assert.deepEqual([refused.code, /none was given/.test(refused.err)], [3, true]);
    const typed = startOnTerminal([...words, '-W']);
    await until('the password prompt appears', () => typed.out().includes('Password: '));
    typed.child.stdin?.write('secret\n');
    await typed.ended;
    assert.match(typed.out(), /objects are not in this database/);
    assert.doesNotMatch(typed.out(), /secret/);
    const piped = spawnSync('setsid', ['--wait', process.execPath, program, ...words, '-W'], {
      input: 'secret\n',
      env: environment(),
    });
    assert.match(String(piped.stderr), /objects are not in this database/);
  });

  test('host names in certificates, on a server limited to TLS 1.2', async () => {
    const verify = 'TCP sslmode=verify-full sslrootcert=ca.crt hostaddr=127.0.0.1';
    const hosts = `host=127.0.0.1 host=127.0.0.2 host=DB.invalid host=cn.invalid host=a.wild.invalid
      host=a.b.wild.invalid host=wild.invalid ssl_min_protocol_version=TLSv1.3`;
    for (const name of ['named', 'mixed', 'addressed']) {
      await server.changeSettings({ ...certificateSettings(name), ssl_max_protocol_version: 'TLSv1.2' });
      await until(`the server has ${name}.crt`, async () =>
        (await server.query('show ssl_cert_file'))[0]?.['ssl_cert_file'].endsWith(`${name}.crt`),
      );
      await assertSame(each(verify, hosts));
    }
  });
});
