/** A cluster that the guide of the last release has set up follows docs/upgrade.md under load, and then grows. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import pg from 'pg';
import { until } from '../../src/testbed/until.js';
import { packageFolder } from '../support/extension-files.js';
import { type Growth, testGrowth } from '../support/growth.js';
import {
  adapt,
  example,
  installByGuide,
  poolLogin,
  startPager,
  verifiesServers,
} from '../support/guide-hosts.js';
import { blocksOf, manualBlock } from '../support/manual.js';
import { asPostgres } from '../support/packaged-cluster.js';
import { lastRelease, releases } from '../support/released-program.js';
import { network, type SystemdHost } from '../support/systemd-hosts.js';

const show = ['-C', packageFolder, 'show', `${releases[lastRelease]}:docs/guide.md`];
const guide = blocksOf(execFileSync('git', show, { encoding: 'utf8' }));
const oldExample = (words: string) => adapt(guide.find((one) => one.includes(words)) ?? assert.fail(words));

const webhook = `${network}.254:8080`;
const alerts: string[] = [];
/** What the operator has handed out after the upgrade. It must also fit the hosts that join later. */
const given = { ca: '', token: '' };

const follow = (host: SystemdHost, words: string, page = 'upgrade.md') =>
  host.run(`set -e; cd\n${manualBlock(page, words)}`);
const sql = (host: SystemdHost, text: string) => host.run(`${asPostgres} psql -Atc "${text}"`);
const poolPassword = (host: SystemdHost) => sql(host, 'select password from pgkeeper_pool.secret');

async function statusOf({ host }: SystemdHost, path: string, token?: string) {
  const headers = token === undefined ? {} : { authorization: `Bearer ${token}` };
  const response = await fetch(`http://${host}:8008${path}`, { headers });
  return { status: response.status, body: (await response.text()).trim() };
}

/** The secrets that an ordinary role finds in the settings, and a member of pg_read_all_data in its dump. */
async function leaksOn(host: SystemdHost) {
  const as = (role: string) =>
    `PGPASSWORD=${poolLogin.password} PGUSER=${role} PGHOST=localhost PGDATABASE=postgres`;
  const shown = await host.attempt(`${as('app')} psql -c 'show pg_keeper.event_command'`);
  assert.match(shown.text, /curl|permission denied/);
  const seen = {
    app: shown.text + (await host.run(`${as('app')} psql -Atc 'show all'`)),
    reader: await host.run(`${as('reader')} pg_dump --data-only`),
  };
  const secrets = { webhook, 'pool password': await poolPassword(host) };
  return Object.entries(seen).flatMap(([role, text]) =>
    Object.entries(secrets).flatMap(([name, secret]) => (text.includes(secret) ? [`${role}: ${name}`] : [])),
  );
}

async function assertClosed({ cluster }: Growth) {
  const { master, standbys } = await cluster.untilWhole();
  const registered = await sql(master, 'select conninfo from pgkeeper.node_info');
  const streams = standbys.map((host) => sql(host, 'select conninfo from pg_stat_wal_receiver'));
  for (const conninfo of [...registered.split('\n'), ...(await Promise.all(streams))]) {
    assert.match(conninfo, /channel_binding=require/);
    assert.match(conninfo, /require_auth='?!password,!md5,!none/);
  }
  for (const host of cluster.hosts) {
    const role = host === master ? { status: 200, body: 'yes' } : { status: 503, body: 'no' };
    assert.deepEqual(await statusOf(host, '/primary'), role);
    for (const path of ['/metrics', '/cluster']) {
      assert.equal((await statusOf(host, path)).status, 401, `${path} of ${host.name}`);
      assert.equal((await statusOf(host, path, given.token)).status, 200, `${path} of ${host.name}`);
    }
    assert.deepEqual(await leaksOn(host), [], host.name);
    assert.ok(await verifiesServers(host), host.name);
    const client = new pg.Client({ ...poolLogin, host: host.host, ssl: { ca: given.ca } });
    await client.connect();
    await client.query('table orders limit 1').finally(() => client.end());
    await host.run(`set -e; cd; echo '${given.ca}' >given.crt; PGPASSWORD=${poolLogin.password} \
      psql 'postgresql://app@${host.host}:6432/shop?sslmode=verify-full&sslrootcert=given.crt' -c select`);
    const checked = (await host.run('pgkeeper check')).replace(/\s+/g, ' ');
    assert.doesNotMatch(checked, /false server|HTTP port/);
  }
}

async function installLastRelease({ cluster, load }: Growth) {
  startPager(alerts);
  const { [lastRelease]: oldPackage = '' } = JSON.parse(process.env['PGKEEPER_HOSTS_OTHER_DEBS'] ?? '{}');
  await cluster.onAll((host) => host.receive(oldPackage, `/root/pgkeeper_${lastRelease}_amd64.deb`));
  await installByGuide(cluster.hosts, oldExample);
  const { master } = await cluster.untilWhole();
  await sql(master, `create role reader login password '${poolLogin.password}' in role pg_read_all_data`);
  assert.deepEqual(await leaksOn(master), ['app: webhook', 'reader: pool password']);
  for (const host of cluster.hosts) load.add(host);
}

async function upgradePackages({ cluster, load }: Growth) {
  const { master, standbys, epoch } = await cluster.untilWhole();
  for (const host of [...standbys, master]) {
    await host.run(`cd; ${manualBlock('upgrade.md', 'apt install').replace('install', 'install -y')}`);
    await cluster.untilWhole();
  }
  await master.run(`runuser -l postgres -c 'set -e\n${manualBlock('upgrade.md', 'pgkeeper migrate')}'`);
  // The new demands restart each standby's stream.
  const isBound = async (host: SystemdHost) =>
    /channel_binding=require/.test(await sql(host, 'select conninfo from pg_stat_wal_receiver'));
  for (const host of standbys)
    await until(`${host.name} binds its login`, () => isBound(host), 180_000, 1000);
  await load.assertSound(master);
  assert.equal((await cluster.untilWhole()).epoch, epoch);
  assert.equal((await statusOf(master, '/metrics')).status, 200, 'the upgrade has cut off a scrape');

  await master.run('pgkeeper restart');
  const checked = (await master.attempt('pgkeeper check')).text.replace(/\s+/g, ' ');
  assert.match(checked, /can pass one client's settings on to another/);
  assert.match(checked, /pgkeeper set pg_keeper.http_token_file=pgkeeper.http-token/);
  const reasons = await sql(master, `select reason from pgkeeper.history where epoch > ${epoch}`);
  assert.equal(reasons, 'switchover');
}

async function followNotes({ cluster, load }: Growth) {
  const { master, standbys, epoch } = await cluster.untilWhole();
  for (const host of [master, ...standbys]) {
    // The restart of a pool disconnects its clients.
    await load.stop([host]);
    await follow(host, '--install --restart');
    load.add(host);
  }

  await follow(standbys[0], 'uri --ca');
  given.ca = await standbys[0].run('cat ~/pgkeeper-ca.crt');
  const advice = (await master.run('pgkeeper check')).replace(/\s+/g, ' ');
  assert.ok(advice.includes(manualBlock('upgrade.md', 'ssl_cert_file').trim()), advice);
  await follow(standbys[0], 'ssl_cert_file');
  for (const host of cluster.hosts)
    await until(`the pool of ${host.name} verifies the servers`, () => verifiesServers(host), 60_000, 1000);
  const printed = await follow(standbys[0], 'uri --dashboard');
  given.token = /credentials: "(.+)"/.exec(printed)?.[1] ?? assert.fail(printed);

  await master.run(example('pgkeeper init --restart').replace(/init .*--set/s, 'set'));
  await master.run(example('cron.d'));
  await master.run('pgkeeper test-page');
  assert.deepEqual(
    alerts.map((one) => one.split(':')[0]),
    ['test-page', 'test-page', 'test-page'],
    alerts.join('\n'),
  );

  const oldPassword = await poolPassword(master);
  await follow(master, 'pgkeeper_pool.secret', 'pgbouncer.md');
  for (const host of [master, ...standbys]) await host.run('pgkeeper proxy-config --pooler --install');
  assert.notEqual(await poolPassword(master), oldPassword);
  for (const host of cluster.hosts) {
    const login = `host=${host.host} port=6432 user=pgkeeper_pool dbname=pgbouncer password=${oldPassword}`;
    assert.match((await host.attempt(`psql '${login}' -c 'show version'`)).text, /authentication failed/);
  }

  await cluster.onAll((host) =>
    host.run('echo a-new-password-of-the-cluster >~/new; pgkeeper password prepare --password-file ~/new'),
  );
  await master.run('pgkeeper password apply');
  assert.equal((await cluster.untilWhole()).epoch, epoch);
}

const growth = testGrowth(`the guide of ${lastRelease}, and the upgrade`, async (parts) => {
  await installLastRelease(parts);
  await upgradePackages(parts);
  await followNotes(parts);
  await assertClosed(parts);
});

growth.step('the hosts that joined later are closed too, with the same token and CA', () =>
  assertClosed(growth),
);
