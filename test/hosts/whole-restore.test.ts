/**
 * Types the examples of docs/go-back-in-time.md and docs/disaster-recovery.md on Debian 13. Only the subnet and the
 * target are replaced, and the password comes from a file.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import pg from 'pg';
import { until } from '../../src/testbed/until.js';
import { prepareEmptyHost } from '../support/empty-hosts.js';
import { manualBlock } from '../support/manual.js';
import { asPostgres, debian, PackagedCluster } from '../support/packaged-cluster.js';
import { network, type SystemdHost } from '../support/systemd-hosts.js';

const cluster = new PackagedCluster();
const passwordFile = '/srv/share/password';
/** The worker's unit may write there. */
const pages = '/var/lib/postgresql/pages';
const on = (name: string): SystemdHost => cluster.named(name);

function type(host: SystemdHost, block: string): Promise<string> {
  const line = block
    .replaceAll('10.0.0.', `${network}.`)
    .replace('pgkeeper join', `pgkeeper join --password-file ${passwordFile}`);
  return host.run(`set -e; cd; exec 2>&1\n${line}`);
}

async function joinOthers(block: string): Promise<readonly string[]> {
  await on('n1').run(`pgkeeper password show > ${passwordFile}`);
  return [await type(on('n2'), block), await type(on('n3'), block)];
}

async function installPackages(host: SystemdHost): Promise<void> {
  await prepareEmptyHost(host);
  await type(host, manualBlock('guide.md', 'apt install'));
}

async function replaceHost(host: SystemdHost): Promise<void> {
  await host.create(process.env['PGKEEPER_HOSTS_IMAGE'] ?? '');
  await installPackages(host);
}

const sql = (host: SystemdHost, text: string): Promise<string> =>
  host.run(`${asPostgres} psql -XAtq -v ON_ERROR_STOP=1 -c "${text}"`);

async function throughPool({ host }: SystemdHost, text: string): Promise<readonly Record<string, number>[]> {
  const login = { user: 'app', password: 'app', database: 'postgres', ssl: { rejectUnauthorized: false } };
  const client = new pg.Client({ host, port: 6432, ...login, connectionTimeoutMillis: 10_000 });
  await client.on('error', () => undefined).connect();
  return (await client.query(text).finally(() => client.end())).rows;
}

const newestBackup = (): Promise<string> => on('n1').run('readlink /mnt/backups/backup/main/latest || true');

const untilBackupAfter = (old: string): Promise<boolean> =>
  until('a new backup is done', async () => (await newestBackup()) !== old, 300_000, 2000);

/** The pools, a switchover, the alerts and the backups work, with no further command. */
async function assertComplete(prices: readonly number[], oldBackup: string): Promise<void> {
  await cluster.untilWhole();
  await untilBackupAfter(oldBackup);
  const pools = await sql(on('n1'), 'show pg_keeper.pgbouncer');
  assert.deepEqual(
    pools.match(/host=\S+/g)?.sort(),
    cluster.hosts.map(({ host }) => `host=${host}`),
  );
  await on('n1').run('pgkeeper switchover n2');
  await cluster.untilWhole();
  for (const host of cluster.hosts) {
    const rows = await throughPool(host, 'select price from orders order by id');
    assert.deepEqual(
      rows.map(({ price }) => price),
      prices,
    );
    assert.equal(await sql(host, 'show pg_keeper.event_mode'), 'pager');
    assert.notEqual(await sql(host, 'show shared_buffers'), '128MB');
    await cluster.assertInUnit(host);
  }
  await cluster.onAll((host) => host.run(`rm -f ${pages}`));
  await on('n3').run('pgkeeper test-page');
  for (const host of cluster.hosts) assert.match(await host.run(`cat ${pages}`), /test-page/);
  assert.match(await on('n2').run('pgkeeper check'), /\b0 problems/);
}

test('a cluster has pools, backups and alerts', async () => {
  await cluster.bootEmpty([debian, debian, debian]);
  await cluster.onAll(installPackages);
  await type(
    on('n1'),
    `pgkeeper init --restart --pooler --repository /mnt/backups --set pg_keeper.event_mode=pager \\
      --set pg_keeper.event_command='echo "$PGKEEPER_EVENT" >> ${pages}'`,
  );
  await joinOthers('pgkeeper join --from 10.0.0.1 --force');
  await sql(
    on('n1'),
    "create role app login password 'app'; create table orders as select 1 as id, 10 as price; grant all on orders to app",
  );
  await assertComplete([10], '');
});

test('it goes back in time on the same hosts', async () => {
  const page = (text: string): string => manualBlock('go-back-in-time.md', text);
  await throughPool(on('n1'), 'insert into orders values (2, 20)');
  const [mistake] = await throughPool(on('n1'), 'update orders set price = 0 returning xmin::text as xid');
  const oldBackup = await newestBackup();
  await type(on('n3'), page('pgkeeper stop'));
  await type(on('n1'), page('--from-backup').replace(' ID ', ` ${mistake?.['xid']} `));

  // The old master and a standby would be a majority.
  await Promise.all(['n2', 'n3'].map((name) => on(name).reboot()));
  for (const host of [on('n2'), on('n3')]) {
    const isHeld = async (): Promise<boolean> =>
      /the server stays down/.test(await host.run('journalctl -b -u pgkeeper')) &&
      / down/.test(await host.run('pg_lsclusters'));
    await until(`the old server of ${host.name} is down`, isHeld, 90_000, 1000);
  }

  for (const said of await joinOthers(page('pgkeeper join'))) assert.match(said, /the old data is in /);
  await assertComplete([10, 20], oldBackup);
});

test('a staging copy has a pool of its own, and leaves the repository alone', async () => {
  await throughPool(on('n1'), 'insert into orders values (3, 30)');
  const { master } = await cluster.untilWhole();
  const poolPassword = 'select pgkeeper_pool.password()';
  const oldPassword = await sql(master, poolPassword);
  const file = await sql(master, 'select pg_walfile_name(pg_switch_wal() - 1)');
  await until('the WAL is archived', () => master.run(`ls /mnt/backups/archive/main/*/*/${file}-*`), 90_000);
  for (const host of cluster.hosts) host.cutPower();
  await replaceHost(on('n3'));
  const listing = (): Promise<string> =>
    on('n3').run('find /mnt/backups/ -printf "%p %T@\\n" | sort | sha256sum');
  const before = await listing();
  await type(on('n3'), `${manualBlock('disaster-recovery.md', 'staging host')} --pooler`);
  assert.equal((await throughPool(on('n3'), 'table orders')).length, 3);
  assert.notEqual(await sql(on('n3'), poolPassword), oldPassword);
  assert.equal(await sql(on('n3'), 'show pg_keeper.host_setup'), 'pool');
  assert.equal(await sql(on('n3'), 'show pg_keeper.event_command'), '');
  assert.equal(await listing(), before);
  on('n3').cutPower();
});

test('it is restored on new hosts', async () => {
  const page = (text: string): string => manualBlock('disaster-recovery.md', text);
  for (const host of cluster.hosts) await replaceHost(host);
  const oldBackup = await newestBackup();
  await type(on('n1'), page('--reuse-repository'));
  await joinOthers(page('pgkeeper join'));
  await assertComplete([10, 20, 30], oldBackup);
});
