/** Runs every example of docs/guide.md, in its order. Only the subnet and the webhook are replaced. */
import assert from 'node:assert/strict';
import { createServer } from 'node:http';
import { text } from 'node:stream/consumers';
import { after, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import pg from 'pg';
import { until } from '../../src/testbed/until.js';
import { prepareEmptyHost } from '../support/empty-hosts.js';
import { manualBlock, manualBlocks } from '../support/manual.js';
import { debian, PackagedCluster } from '../support/packaged-cluster.js';
import { network, type SystemdHost } from '../support/systemd-hosts.js';

const cluster = new PackagedCluster();
const blocks = manualBlocks('guide.md');
const alerts: string[] = [];
const pager = createServer(async (request, response) => {
  alerts.push(await text(request));
  response.end();
}).unref();
after(() => cluster.end());

const adapt = (block: string) =>
  block.replaceAll('10.0.0.', `${network}.`).replace('ALERT_URL', `http://${network}.254:8080/`);

async function hostsOf(block: string) {
  const place = /^# on (.*)/.exec(block)?.[1] ?? assert.fail(block);
  if (place === 'each host') return cluster.hosts;
  if (place === 'the master') return [(await cluster.untilWhole()).master];
  return [cluster.named(place === 'any host' ? 'n2' : place)];
}

async function run(block: string) {
  let output = '';
  for (const host of await hostsOf(block)) output += `${await host.run(`set -e; cd\n${adapt(block)}`)}\n`;
  return output;
}

/** Takes the next example, which must contain `words`. */
function next(words: string) {
  const block = blocks.shift() ?? '';
  assert.ok(block.includes(words), `expected "${words}" in:\n${block}`);
  return block;
}

const follow = async (...examples: readonly string[]) => {
  let output = '';
  for (const words of examples) output += await run(next(words));
  return output;
};

const untilAlert = (pattern: RegExp) =>
  until(`an alert has ${pattern}`, () => alerts.some((one) => pattern.test(one)), 90_000);

/** Writes with the guide's URI. */
async function assertWritesFrom(host: SystemdHost) {
  const command = adapt(manualBlock('guide.md', 'PGPASSWORD')).replace(
    'CREATE TABLE orders AS',
    'INSERT INTO orders',
  );
  assert.equal(await host.run(command), 'INSERT 0 1');
}

/** One session on each pool writes throughout `work`. */
async function assertNoErrorOnPools(work: () => Promise<unknown>) {
  let isOver = false;
  const errors: string[] = [];
  const writers = cluster.onAll(async ({ host }) => {
    const login = { user: 'app', password: 'APP_PASSWORD', database: 'shop' };
    const client = new pg.Client({ host, port: 6432, ...login, ssl: { rejectUnauthorized: false } });
    client.on('error', (error) => errors.push(`${host}: ${error}`));
    try {
      await client.connect();
      do await Promise.all([client.query('insert into orders values (2)'), delay(100)]);
      while (!isOver);
    } catch (error) {
      errors.push(`${host}: ${error}`);
    }
    await client.end();
  });
  await work().finally(() => {
    isOver = true;
  });
  await writers;
  assert.deepEqual(errors, []);
}

cluster.step('install and check', async () => {
  await cluster.bootEmpty([debian, debian, debian]);
  await cluster.onAll(prepareEmptyHost);
  await follow('apt install', 'init', '--name n2', '--name n3', 'rm ');
  await cluster.admitWriter();
  const output = await follow('check');
  assert.match(output, /master n1 {3}epoch 1 {3}sync on {3}votes held 3 of 3, 2 needed/);
  assert.equal(output.match(/\b0 problems/g)?.length, 3, output);
});

cluster.step('connect through the pool', async () => {
  await follow('hba');
  assert.equal((await follow('proxy-config')).match(/which a switchover pauses/g)?.length, 3);
  assert.match(await follow('PGPASSWORD'), /SELECT 1/);
});

cluster.step('back up', () =>
  assertNoErrorOnPools(async () => {
    await follow('[global]', 'stanza-create', 'archive_mode');
    assert.match(await follow('backup now'), /backup on n\d is done.*These times can be restored/s);
    const isTested = async () =>
      /restore test .* passed/.test(await cluster.named('n2').run('pgkeeper backup list'));
    await until('a standby has tested the backup', isTested, 300_000, 5000);
    assert.match(await follow('restore open'), /pg_dump /);
  }),
);

cluster.step('a healthy cluster sends no alert, and a failing archive does', async () => {
  pager.listen(8080, `${network}.254`);
  await follow('page-dba', 'event_command');
  const { master } = await cluster.untilWhole();
  const checkCluster = () => master.run('runuser -l postgres -c check-cluster');
  await checkCluster();
  assert.equal(alerts.join('\n'), '');
  await master.run('chmod 0 /mnt/backups/archive');
  try {
    await cluster.query(master, 'select pg_switch_wal()');
    const isReported = () => checkCluster().then(() => alerts.some((one) => /archiv/.test(one)));
    await until('the archive is reported', isReported, 150_000, 5000);
  } finally {
    await master.run('chmod 750 /mnt/backups/archive');
  }
});

cluster.step('a crash causes a failover and an alert', async () => {
  const { master } = await cluster.untilWhole();
  await follow('-m immediate');
  await assertWritesFrom(await cluster.untilWrites(master));
  await untilAlert(/^server-crashed: /);
  await cluster.untilWhole();
  assert.match(await follow('events'), /master-ready/);
});

cluster.step("the master's host loses power", async () => {
  const { master } = await cluster.untilWhole();
  master.cutPower();
  await assertWritesFrom(await cluster.untilWrites(master));
  await master.powerOn();
});

cluster.step('restart', async () => {
  await assertNoErrorOnPools(() => follow('restart --dry-run'));
  for (const host of cluster.hosts)
    assert.deepEqual(await cluster.query(host, 'show max_connections'), [{ max_connections: '200' }]);
});

cluster.step('take a host down', async () => {
  const n3 = cluster.named('n3');
  if ((await cluster.untilWhole()).master !== n3) await n3.run('pgkeeper switchover n3');
  await cluster.untilWhole();
  await assertNoErrorOnPools(() => follow('switchover n1', 'maintenance n3 on', 'maintenance n3 off'));
});

cluster.step('two hosts are lost', async (note) => {
  const [n1, n2, n3] = [cluster.named('n1'), cluster.named('n2'), cluster.named('n3')];
  // With n2 lost first, n3 has every acknowledged row.
  n2.cutPower();
  await cluster.untilWrites();
  alerts.length = 0;
  n1.cutPower();
  // The test does not wait five minutes for cron.
  await n3.run("sed -i 's|^[*]/5|*|' /etc/cron.d/pgkeeper");
  await untilAlert(/[1-9]\d* problems?/);
  await n3.run('rm /etc/cron.d/pgkeeper');
  assert.match(await follow('explain'), /majority/);
  await follow('--accept-data-loss');
  await assertWritesFrom(n3);
  const comeBack = next('join --from 10.0.0.3');
  for (const host of [n1, n2]) {
    await host.powerOn();
    await run(comeBack.replaceAll('n1', host.name));
  }
  await cluster.untilWhole();
  note(await n3.run('pgkeeper check'));
});

test('all hosts are lost', async () => {
  const { master } = await cluster.untilWhole();
  await cluster.end();
  const [{ file }] = await cluster.query(master, 'select pg_walfile_name(pg_switch_wal()) as file');
  await until('the WAL is archived', () => master.run(`ls /mnt/backups/archive/main/*/*/${file}-*`), 90_000);
  for (const host of cluster.hosts) host.cutPower();
  const n1 = cluster.named('n1');
  await n1.create(process.env['PGKEEPER_HOSTS_IMAGE'] ?? '');
  await prepareEmptyHost(n1);
  for (const words of ['apt install', '[global]'])
    await run(manualBlock('guide.md', words).replace('each host', 'n1'));
  await follow('--from-backup');
  await cluster.admitThisMachine(n1);
  await until('n1 admits this machine', () => cluster.query(n1, 'select'));
  await cluster.assertNothingLost(n1);
});

test('no example is left out', () => assert.deepEqual(blocks, []));
