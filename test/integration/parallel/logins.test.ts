/** Logins that will stop working, or have stopped while the open sessions go on. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { chownSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after } from 'node:test';
import type { Finding } from '../../../src/cluster/diagnosis/finding.js';
import { freePort } from '../../../src/testbed/free-port.js';
import { until } from '../../../src/testbed/until.js';
import { fetchWith, tokenIn } from '../../support/http-token.js';
import { LoopbackCluster, succeeds } from '../../support/loopback-cluster.js';
import type { SetupHost } from '../../support/setup-host.js';

const cluster = new LoopbackCluster();
const { n1, n2, n3, hosts, folder } = cluster;
after(() => cluster.remove());

const file = (name: string): string => join(folder, name);
const maxWaitMs = 90_000;
const httpPort = await freePort('127.0.0.1');

function openssl(words: string): void {
  execFileSync('openssl', words.split(' '), { cwd: folder, stdio: 'pipe' });
  const { uid, gid } = statSync(folder);
  for (const name of readdirSync(folder)) if (name.endsWith('.key')) chownSync(file(name), uid, gid);
}

/** Makes or renews the CA, its revocation list, and the certificates of the servers, the client and the listener. */
function issueAll(days: number): void {
  openssl(`req -x509 -key ca.key -days ${days} -subj /CN=ca -out ca.crt`);
  for (const name of ['server', 'client', 'http']) issue(name, `-days ${days}`);
  openssl(`ca -config ca.cnf -gencrl -crldays ${days} -out ca.crl`);
}

function issue(name: string, validity: string): void {
  openssl(`req -new -key own.key -subj /CN=127.0.0.1 -out ${name}.csr`);
  openssl(`ca -config ca.cnf -batch -notext ${validity} -in ${name}.csr -out ${name}.crt`);
}

const reload = () => Promise.all(hosts.map((host) => host.query('select pg_reload_conf()')));

async function check(host: SetupHost): Promise<{ code: number | null; findings: readonly Finding[] }> {
  const { code, out, err } = await host.run(['check', '--json', '-D', host.data]);
  assert.notEqual(out, '', err);
  return { code, findings: (JSON.parse(out) as { findings: Finding[] }).findings };
}

const textsOf = (findings: readonly Finding[], topic: string): string =>
  findings.flatMap((one) => (one.topic === topic ? `${one.level} ${one.node} ${one.text}\n` : [])).join('');

async function untilEvent(node: string, code: string, pattern: string): Promise<void> {
  const sql = 'select from pgkeeper.events where node = $1 and code = $2 and sentence ~ $3';
  const isThere = async () => (await n1.query(sql, [node, code, pattern])).length > 0;
  await until(`${node} reports ${code}: ${pattern}`, isThere, maxWaitMs, 300);
}

const metrics = async (): Promise<string> =>
  (await fetchWith(await tokenIn(n2.data), `http://127.0.0.1:${httpPort}/metrics`)).text();

cluster.step('whatever expires within 30 days is a warning, an event and a metric', async () => {
  for (const name of ['ca', 'own'])
    openssl(`genpkey -algorithm ec -pkeyopt ec_paramgen_curve:prime256v1 -out ${name}.key`);
  writeFileSync(file('index'), '');
  writeFileSync(
    file('ca.cnf'),
    '[ca]\ndefault_ca=c\n[c]\ndatabase=index\ndefault_md=sha256\ncertificate=ca.crt\nprivate_key=ca.key\n' +
      'new_certs_dir=.\nrand_serial=yes\nunique_subject=no\npolicy=p\n[p]\ncommonName=supplied\n',
  );
  issueAll(20);
  await succeeds(cluster.init());
  n1.startWorker();
  for (const host of [n2, n3]) {
    await succeeds(cluster.join(host));
    host.startWorker();
  }
  await cluster.untilWhole();
  const set = async (host: SetupHost, settings: Readonly<Record<string, string>>): Promise<void> => {
    const lines = Object.entries(settings).map(([name, value]) => `${name} = '${value}'\n`);
    writeFileSync(join(host.data, 'postgresql.conf'), lines.join(''), { flag: 'a' });
  };
  for (const host of hosts)
    await set(host, { ssl: 'on', ssl_cert_file: file('server.crt'), ssl_key_file: file('own.key') });
  await set(n2, { 'pg_keeper.http_listen': `127.0.0.1:${httpPort}` });
  await set(n3, {
    'pg_keeper.http_listen': `127.0.0.1:${await freePort('127.0.0.1')}`,
    'pg_keeper.http_cert_file': file('http.crt'),
    'pg_keeper.http_key_file': file('own.key'),
  });
  await reload();
  const tls = ` sslmode=verify-full sslrootcert=${file('ca.crt')} sslcrl=${file('ca.crl')} sslcert=${file('client.crt')} sslkey=${file('own.key')}`;
  await n1.query('update pgkeeper.node_info set conninfo = conninfo || $1', [tls]);
  await n1.query(`alter role pgkeeper valid until '${new Date(Date.now() + 10 * 86_400_000).toISOString()}'`);
  await reload();

  const things = [
    'chain of server n3',
    'CA certificate',
    'client certificate',
    'revocation list',
    'HTTP listener',
    'role pgkeeper',
  ];
  for (const thing of things) await untilEvent('n3', 'expires-soon', thing);
  const { code, findings } = await check(n1);
  assert.equal(code, 0, JSON.stringify(findings.filter(({ level }) => level === 'problem')));
  for (const thing of things)
    assert.match(textsOf(findings, 'expiry'), new RegExp(`^warning .*${thing}.* expires on 2`, 'm'));
  await untilEvent('n2', 'expires-soon', 'revocation list');
  const seconds = Number(/^pgkeeper_expiry_time_seconds\{kind="crl".* (\S+)$/m.exec(await metrics())?.[1]);
  assert.equal(Math.round((seconds - Date.now() / 1000) / 86_400), 20);

  issueAll(400);
  await n1.query(`alter role pgkeeper valid until 'infinity'`);
  await reload();
  for (const thing of things) await untilEvent('n3', 'expiry-ended', thing);
  await until(
    'check has no such warning',
    async () => textsOf((await check(n1)).findings, 'expiry') === '',
    maxWaitMs,
  );
});

cluster.step(
  'a replication login that only a failover would need is reported, and so is its repair',
  async () => {
    const rules = n3.text('pg_hba.conf');
    writeFileSync(join(n3.data, 'pg_hba.conf'), `host replication all all reject\n${rules}`);
    await reload();
    await untilEvent('n2', 'login-fails', 'replication connection to n3.*pg_hba');
    assert.match(await metrics(), /^pgkeeper_login_failing\{server="n3",login="replication".* 1$/m);
    assert.match((await cluster.run(n1, 'status')).out, /n2 cannot open a new replication connection to n3/);
    writeFileSync(join(n3.data, 'pg_hba.conf'), rules);
    await n3.query('select pg_reload_conf()');
    const { code, findings } = await check(n1);
    assert.equal(code, 0, textsOf(findings, 'login'));
    await untilEvent('n2', 'login-works', 'replication connection to n3');
  },
);

cluster.step(
  'expired certificates are reported once, the votes are unknown, and a server that is down is no such finding',
  async () => {
    issue('server', '-startdate 20200101000000Z -enddate 20200102000000Z');
    await reload();
    await untilEvent('n1', 'login-fails', 'session on n2.*certificate has expired');
    await untilEvent('n1', 'login-fails', 'session on n3.*certificate has expired');
    const { code, findings } = await check(n1);
    assert.equal(code, 1);
    assert.match(textsOf(findings, 'login'), /^problem n1 cannot open a new session on n2, n3.*expired/m);
    assert.match(
      textsOf(findings, 'lease'),
      /^warning null whether n1 holds the 2 votes that it needs is unknown/,
    );
    assert.equal(n1.workerLog.match(/cannot open a new session on n2/g)?.length, 1);

    issue('server', '-days 400');
    await reload();
    await untilEvent('n1', 'login-works', 'session on n3');
    await untilEvent('n2', 'login-works', 'session on n3');
    await n3.switchOff();
    issue('client', '-days 3');
    await reload().catch(() => undefined);
    await until(
      'n1 has made a trial',
      () => n1.workerLog.match(/client certificate in \S+ expires/g)?.length === 2,
      maxWaitMs,
    );
    assert.equal(textsOf((await check(n1)).findings, 'login'), '');
    assert.deepEqual(await n1.query('select epoch::int from pgkeeper.cluster_state'), [{ epoch: 1 }]);
  },
);
