/**
 * Types the examples of the how-to pages for routine tasks on a cluster of the guide, while clients write through its
 * pools. Only the subnets are replaced. Each step builds on the ones before it.
 */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { until } from '../../src/testbed/until.js';
import { prepareEmptyHost } from '../support/empty-hosts.js';
import { PoolLoad } from '../support/growth.js';
import { adapt, installByGuide, passwordIn, startPager, typeOn } from '../support/guide-hosts.js';
import { manualBlock } from '../support/manual.js';
import { asPostgres, debian, PackagedCluster } from '../support/packaged-cluster.js';
import { withLogs } from '../support/safety.js';
import { addSubnet, network, type SystemdHost } from '../support/systemd-hosts.js';

const [cluster, load] = [new PackagedCluster(), new PoolLoad()];
const otherNetwork = '10.82.1';
let [n1, n2, n3, n4] = [] as unknown as [SystemdHost, SystemdHost, SystemdHost, SystemdHost];
after(() => load.stop());

const example = (page: string, words: string) =>
  adapt(manualBlock(page, words)).replaceAll('10.1.0.', `${otherNetwork}.`);
const type = (host: SystemdHost, page: string, words: string) =>
  host.run(`set -e; cd; exec 2>&1\n${example(page, words)}`);

/** One host after the other, as a person would. Returns the last output. */
async function typeOnEach(page: string, words: string, hosts = cluster.hosts) {
  let output = '';
  for (const host of hosts) output = await type(host, page, words);
  return output;
}

const untilCheck = (what: string, isWanted: (text: string) => boolean) =>
  until(
    what,
    async () => {
      const { text } = await n1.attempt('pgkeeper check');
      assert.ok(isWanted(text.replace(/\s+/g, ' ')), text);
      return true;
    },
    90_000,
    2000,
  );
/** A busy machine causes warnings of its own, so this names the subjects that must be absent. */
const untilSound = (absent: RegExp) =>
  untilCheck('check is content', (text) => /\b0 problems/.test(text) && !absent.test(text));

/** Afterwards the cluster must be whole, and no client of a pool may have had an error. */
function step(name: string, work: () => Promise<void>) {
  test(name, async () => {
    try {
      await work();
      await load.assertSound((await cluster.untilWhole()).master);
    } catch (error) {
      const journal =
        "journalctl -u 'pgkeeper*' -u pgbouncer -u haproxy | grep -v 'tls_sbufio\\|stats:\\| via \\|: \\[[A-Z]*\\] ' | tail -120 | cut -c8-300";
      const logs = await cluster.onAll(async (host) => (await host.attempt(journal)).text);
      throw withLogs(error, logs.join('\n'));
    }
  });
}

const newKey = 'openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes';

/** Writes server.crt and server.key into root's home, for every address that the host will have. */
function issue(host: SystemdHost, ca: string, days: number) {
  const number = host.name.slice(1);
  const addresses = [`${network}.${number}`, `${network}.1${number}`, `${otherNetwork}.${number}`];
  return host.run(`cd; ${newKey} -days ${days} -subj /CN=${host.name} -keyout server.key -out server.crt \
    -CA /srv/share/${ca}.crt -CAkey /srv/share/${ca}.key -addext basicConstraints=CA:FALSE \
    -addext subjectAltName=${addresses.map((one) => `IP:${one}`)}`);
}

const certificates = 'rotate-certificates.md';

async function assertNewCertificatesServed() {
  const date = await n1.run('openssl x509 -noout -enddate -in /root/server.crt');
  // The worker notices the server's reload at its next look at the settings.
  await until('all three ports serve the new certificate', async () => {
    assert.deepEqual((await type(n1, certificates, 's_client')).split('\n'), [date, date, date]);
    return true;
  });
  await untilSound(/expires/);
  assert.match(await type(n1, certificates, 'verify-full'), /\(1 row\).*^0 problems/ms);
}

/** The pools must then open new sessions, and verify the new master's certificate. */
async function switchOver() {
  const { standbys } = await cluster.untilWhole();
  assert.doesNotMatch(await n1.run(`pgkeeper switchover ${standbys[0].name}`), /do not reach/);
}

step('the guide sets the cluster up', async () => {
  await cluster.bootEmpty([debian, debian, debian, debian]);
  [n1, n2, n3, n4] = cluster.hosts as [SystemdHost, SystemdHost, SystemdHost, SystemdHost];
  startPager();
  await cluster.onAll(prepareEmptyHost);
  cluster.hosts = [n1, n2, n3];
  await installByGuide(cluster.hosts);
  for (const host of cluster.hosts) load.add(host);
});

step('a new database takes its own role through the pool, and no other', async () => {
  const page = 'add-database.md';
  await n1.run(`echo 'hostssl all app ${network}.0/24 scram-sha-256' | pgkeeper hba --file -`);
  await type((await cluster.untilWhole()).master, page, 'CREATE ROLE');
  await assert.rejects(type(n2, page, 'current_user'), /no pg_hba.conf entry/);
  await type(n2, page, 'pgkeeper hba');
  assert.match(await type(n2, page, 'current_user'), /billing +\| billing/);
  const { text } = await n2.attempt(`PGPASSWORD=APP_PASSWORD psql -h ${n1.host} -p 6432 -U app billing`);
  assert.match(text, /permission denied for database/);
  await untilSound(/billing/);
});

step('new sizes reach every server and every pool', async () => {
  const untilSessions = (count: number) =>
    cluster.onAll((host) =>
      until(
        `the pool of ${host.name} has ${count} sessions`,
        async () =>
          (await host.run('cat /var/lib/pgkeeper-proxy/worker/haproxy.cfg')).includes(`maxconn ${count} `),
        60_000,
      ),
    );
  await untilSessions(23);
  await type(n1, 'sizing.md', 'shared_buffers');
  await cluster.untilWhole();
  await type(n1, 'sizing.md', 'max_connections');
  for (const host of cluster.hosts)
    assert.equal(await host.run(`${asPostgres} psql -Atc 'show shared_buffers'`), '4GB');
  await untilSessions(53);
});

step('a minor update restarts each server, and the master hands over', async () => {
  const page = 'minor-update.md';
  // Debian may offer only one minor version, so its packages get a higher version number.
  await n4.run(`set -e; mkdir /srv/share/update; cd /srv/share/update
    for file in /srv/new/*.deb; do
      tree=$(mktemp -d)/tree; dpkg-deb -R $file $tree
      sed -i 's/^Version: .*/&+update/' $tree/DEBIAN/control; dpkg-deb -Znone -b $tree .
    done
    for file in *.deb; do
      dpkg-deb -f $file; echo "Filename: ./$file"; stat -c 'Size: %s' $file
      echo "SHA256: $(sha256sum $file | cut -c-64)"; echo
    done > Packages`);
  assert.match(await type(n1, page, 'pgkeeper check'), /^0 problems.*sync on +votes held 3 of 3/ms);
  const { master, standbys } = await cluster.untilWhole();
  for (const host of [...standbys, master]) {
    const before = await cluster.postmaster(host);
    await host.run("echo 'deb [trusted=yes] file:/srv/share/update ./' >> /etc/apt/sources.list");
    assert.match(await type(host, page, 'apt install'), /Setting up postgresql-17 .*\+update/);
    assert.equal((await cluster.untilWhole()).master === master, host !== master);
    assert.notEqual(await cluster.postmaster(host), before);
    assert.match(await type(host, page, 'server_version'), /^17\.\d+/);
  }
  assert.match(await type(n1, page, '--pending'), /nothing to restart/);
});

step("certificates are renewed, and the pool's copy has a warning of its own", async () => {
  for (const ca of ['first', 'second', 'third'])
    await n1.run(`cd /srv/share; ${newKey} -days 3650 -subj /CN=${ca} -keyout ${ca}.key -out ${ca}.crt`);
  await cluster.onAll((host) => issue(host, 'first', 20));
  await cluster.onAll((host) => host.run('cp /srv/share/first.crt /root/new-ca.crt'));
  const { master } = await cluster.untilWhole();
  await typeOnEach(certificates, 'uri --ca');
  await type(master, certificates, 'UPDATE');
  for (const words of ['--pooler --install', 'systemctl reload']) await typeOnEach(certificates, words);
  await type(n1, certificates, 'ssl_cert_file');
  await typeOnEach(certificates, '644 new-ca.crt');
  await master.run(`${asPostgres} psql -v ON_ERROR_STOP=1 <<'END'\n${example('tls.md', 'UPDATE')}\nEND`);
  await untilSound(/does not reach/);
  await type(n1, 'tls.md', 'replication_tls');
  await cluster.untilWhole();
  await typeOnEach(certificates, '--tls-cert');
  await n1.run(
    'pgkeeper set pg_keeper.http_cert_file=/etc/postgresql/server.crt pg_keeper.http_key_file=/etc/postgresql/server.key',
  );

  await cluster.onAll((host) => issue(host, 'first', 365));
  await typeOnEach(certificates, 'systemctl reload');
  await untilCheck(
    "only the pools' certificates expire",
    (text) =>
      /the pool's certificate in \S+ expires .* of n1, n2, n3, run: pgkeeper proxy-config/.test(text) &&
      !/certificate chain|listener/.test(text),
  );
  await typeOnEach(certificates, '--tls-cert');
  await assertNewCertificatesServed();
});

step('the CA is replaced', async () => {
  await cluster.onAll((host) => host.run('cp /srv/share/second.crt /root/new-ca.crt'));
  await typeOnEach(certificates, 'cat new-ca.crt');
  await cluster.onAll((host) => issue(host, 'second', 366));
  for (const words of ['systemctl reload', '--tls-cert', '644 new-ca.crt'])
    await typeOnEach(certificates, words);
  await assertNewCertificatesServed();
  await switchOver();
});

step('the pools trust a new CA without proxy-config', async () => {
  await cluster.onAll(async (host) => {
    await host.run('cat /srv/share/third.crt >> /etc/postgresql/root.crt');
    const isTaken = () =>
      host.run('cmp /etc/postgresql/root.crt /var/lib/pgkeeper-proxy/worker/servers.crt && echo same');
    await until(`the pool of ${host.name} has the CA`, isTaken, 60_000);
    await issue(host, 'third', 367);
  });
  await typeOnEach(certificates, 'systemctl reload');
  await switchOver();
});

const addresses = 'change-address.md';

async function assertClientsFindAllPools() {
  await untilSound(/PgBouncer|prox|pool/);
  const pools = cluster.hosts.map(({ host }) => `${host}:6432`);
  const [, listed = ''] = /app@(\S+)\/shop/.exec(await type(n1, addresses, 'pgkeeper uri')) ?? [];
  assert.deepEqual(listed.split(',').sort(), pools.sort());
}

step('one host gets a new address, while the others take writes', async () => {
  if ((await cluster.untilWhole()).master === n3) await switchOver();
  await cluster.untilWhole();
  await load.stop([n3]);
  await type(n3, addresses, '--remove-pool');
  await n3.moveTo(`${network}.13`);
  await type(n3, addresses, 'systemctl start');
  assert.match(await typeOnEach(addresses, 'set-address n3', [n3, n1, n2]), /registry has the new addresses/);
  await type(n3, addresses, 'maintenance n3 off');
  load.add(n3);
  await assertClientsFindAllPools();
  await n3.run('pgkeeper switchover n3');
});

step('all hosts boot in another subnet', async () => {
  await load.stop();
  await type(n1, addresses, 'pgkeeper stop');
  addSubnet(otherNetwork);
  for (const [i, host] of [n1, n2, n3, n4].entries()) await host.moveTo(`${otherNetwork}.${i + 1}`);
  await cluster.onAll((host) => host.reboot());
  assert.match(await typeOnEach(addresses, 'set-address n1'), /registry has the new addresses/);
  await typeOnEach(addresses, 'each host\npgkeeper proxy-config');
  await type(n1, addresses, 'sed -i');
  for (const host of cluster.hosts) load.add(host);
  await assertClientsFindAllPools();
  assert.match(await n1.run('pgkeeper backup now'), /is done/);
});

step('a fourth node joins, with its pool', async () => {
  const page = 'add-node.md';
  await type(n4, page, 'apt install');
  await issue(n4, 'third', 365);
  await n4.run(`set -e; cd; install -o postgres -m 600 server.crt server.key /etc/postgresql/
    install -m 644 /srv/share/third.crt /etc/postgresql/root.crt`);
  const password = passwordIn(await type(n1, page, 'password show'));
  const join = example(page, 'pgkeeper join').replace(network, otherNetwork);
  const output = await typeOn(n4, join, password);
  assert.match(output, /n4 has joined: 4 voters/);
  cluster.hosts = [n1, n2, n3, n4];
  load.add(n4);
  await type(n4, page, '--tls-cert');
  await n4.run(example(certificates, 'verify-full').replace(`${network}.1`, n4.host));
  assert.ok((await type(n1, page, 'pgkeeper uri')).includes(`${n4.host}:6432`));
  await cluster.untilWhole();
  await n4.run('pgkeeper switchover n4');
});
