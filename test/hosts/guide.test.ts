/** Runs every example of docs/guide.md, in its order. Only the subnet and the webhook are replaced. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import pg from 'pg';
import { until } from '../../src/testbed/until.js';
import { prepareEmptyHost } from '../support/empty-hosts.js';
import {
  adapt,
  connectByGuide,
  passwordIn,
  poolLogin,
  startPager,
  typeOn,
  verifiesServers,
} from '../support/guide-hosts.js';
import { manualBlock, manualBlocks } from '../support/manual.js';
import { debian, PackagedCluster } from '../support/packaged-cluster.js';
import type { SystemdHost } from '../support/systemd-hosts.js';

const cluster = new PackagedCluster();
const blocks = manualBlocks('guide.md');
const alerts: string[] = [];
after(() => cluster.end());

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
  until(`an alert has ${pattern}`, () => alerts.some((one) => pattern.test(one)), 240_000);

let application: SystemdHost;
let initOutput = '';

/** On the application's host, with the guide's URL. */
const asApplication = (sql: string) =>
  application.run(`psql postgresql://app:APP_PASSWORD@127.0.0.1:5000/shop -c '${sql}'`);

async function assertApplicationWrites() {
  assert.equal(await asApplication('INSERT INTO orders SELECT 1'), 'INSERT 0 1');
}

/** One session on each pool writes throughout `work`. */
async function assertNoErrorOnPools(work: () => Promise<unknown>) {
  let isOver = false;
  const errors: string[] = [];
  const writers = cluster.onAll(async ({ host }) => {
    const client = new pg.Client({ host, ...poolLogin });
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

/** A new host in the place of a lost one, with the packages. */
async function createEmpty(host: SystemdHost) {
  await host.create(process.env['PGKEEPER_HOSTS_IMAGE'] ?? '');
  await prepareEmptyHost(host);
  await run(manualBlock('guide.md', 'apt install').replace('each host', host.name));
}

let lastId = 1000;

/** One write through that pool. Returns its id. */
async function writeThrough({ host }: SystemdHost) {
  const timeouts = { connectionTimeoutMillis: 3000, query_timeout: 15_000 };
  const client = new pg.Client({ host, ...poolLogin, ...timeouts }).on('error', () => undefined);
  const id = ++lastId;
  try {
    await client.connect();
    await client.query(`insert into orders values (${id})`);
    return id;
  } finally {
    void client.end().catch(() => undefined);
  }
}

function untilEveryPoolWrites() {
  return cluster.onAll((host) =>
    until(`the pool of ${host.name} takes a write`, () => writeThrough(host), 180_000, 500),
  );
}

/** A client that tries the pools in turn writes throughout `work` and after it, and loses no acknowledged row. */
async function whileClientWrites(work: () => Promise<unknown>) {
  const ids: number[] = [];
  let isOver = false;
  const client = (async () => {
    for (let turn = 0; !isOver; await delay(250))
      await writeThrough(cluster.hosts[turn % 3] as SystemdHost).then(
        (id) => ids.push(id),
        () => turn++,
      );
  })();
  try {
    await work();
    const count = ids.length;
    await until('the client writes again', () => ids.length > count, 90_000);
  } finally {
    isOver = true;
    await client;
  }
  const master = new pg.Client({ host: cluster.named('n1').host, ...poolLogin });
  await master.connect();
  const { rows } = await master
    .query('select from orders where id = any($1)', [ids])
    .finally(() => master.end());
  assert.equal(rows.length, ids.length);
}

/** Takes the next example, and types it on a terminal. */
async function type(words: string, password = '') {
  const block = next(words);
  const [host] = await hostsOf(block);
  return typeOn(host as SystemdHost, adapt(block), password);
}

cluster.step('install', async (note) => {
  await cluster.bootEmpty([debian, debian, debian]);
  startPager(alerts);
  await cluster.onAll(prepareEmptyHost);
  await follow('apt install');
  const first = await type('init');
  initOutput = first;
  const output = [first, await type('join', passwordIn(first)), await type('join', passwordIn(first))].join(
    '\n',
  );
  note(output);
  assert.doesNotMatch(output, /warning/i);
  assert.match(output, /master n1 {3}epoch 1 {3}sync on {3}votes held 3 of 3, 2 needed/);
  await cluster.admitWriter();
  for (const host of cluster.hosts) {
    assert.match(await host.run('pgkeeper check'), /\b0 problems/);
    assert.deepEqual(await cluster.query(host, 'show data_checksums'), [{ data_checksums: 'on' }]);
    assert.ok(await verifiesServers(host), host.name);
  }
});

cluster.step('connect the application', async () => {
  await follow('CREATE ROLE');
  next('pgkeeper connect');
  application = await cluster.addHost(4);
  assert.doesNotMatch(await connectByGuide(application, initOutput), /warning/);
  assert.equal(await asApplication('CREATE TABLE orders AS SELECT 1 AS id'), 'SELECT 1');
  await untilEveryPoolWrites();
});

cluster.step('the first backup is taken and tested', async () => {
  const isTested = async () =>
    /restore test .* passed/.test(await cluster.named('n2').run('pgkeeper backup list'));
  await until('a standby has tested the backup', isTested, 300_000, 5000);
});

cluster.step('every node sends a test page, and nothing else has paged', async () => {
  await follow('test-page', 'cron.d');
  assert.deepEqual(
    alerts.splice(0).map((one) => one.split(':')[0]),
    ['test-page', 'test-page', 'test-page'],
  );
});

cluster.step('a crash pages with its outcome, and with its end', async () => {
  const { master } = await cluster.untilWhole();
  assert.deepEqual(alerts, []);
  await follow('-m immediate');
  await cluster.untilWrites(master);
  await assertApplicationWrites();
  await untilAlert(/^server-crashed: /);
  await untilAlert(new RegExp(`^failed-over: n\\d has taken over from ${master.name} `));
  await untilAlert(/healthy again/);
  assert.match(await follow('events'), /master-ready/);
});

cluster.step('go back in time, and restart without a page', async () => {
  alerts.length = 0;
  assert.match(await follow('restore open'), /These times can be restored.*pg_dump /s);
  await assertNoErrorOnPools(() => follow('restart --dry-run'));
  for (const host of cluster.hosts)
    assert.deepEqual(await cluster.query(host, 'show max_connections'), [{ max_connections: '200' }]);
  assert.deepEqual(alerts, []);
});

cluster.step('take a host down', async () => {
  const n3 = cluster.named('n3');
  if ((await cluster.untilWhole()).master !== n3) await n3.run('pgkeeper switchover n3');
  await cluster.untilWhole();
  await assertNoErrorOnPools(() => follow('switchover n1', 'maintenance n3 on', 'maintenance n3 off'));
  assert.deepEqual(alerts, []);
});

cluster.step("the master's host is lost, and replaced", async () => {
  const n3 = cluster.named('n3');
  await n3.run('pgkeeper switchover n3');
  await cluster.untilWhole();
  await whileClientWrites(async () => {
    n3.cutPower();
    await untilAlert(/^failed-over: n\d has taken over from n3 /);
    await untilAlert(/n3 cannot be reached/);
    await createEmpty(n3);
    assert.doesNotMatch(await type('join', passwordIn(await type('password show'))), /^warning/m);
    await cluster.admitThisMachine(n3);
    await untilAlert(/healthy again/);
  });
  await untilEveryPoolWrites();
  assert.ok(await verifiesServers(n3));
});

cluster.step('each daemon is killed in turn', async () => {
  const { master } = await cluster.untilWhole();
  await whileClientWrites(async () => {
    for (const unit of ['pgbouncer', 'haproxy', 'pgkeeper', debian.unit]) {
      const pidOf = () => master.run(`systemctl show -P MainPID ${unit}`);
      const before = await pidOf();
      await master.run(`kill -KILL ${before}`);
      await until(`${unit} runs again`, async () => ![before, '0'].includes(await pidOf()), 90_000, 500);
      await cluster.untilWhole();
      await untilEveryPoolWrites();
    }
  });
});

cluster.step('all three hosts reboot', () =>
  whileClientWrites(async () => {
    await cluster.onAll((host) => host.reboot());
    await untilEveryPoolWrites();
  }),
);

cluster.step('dead pools, a failing archive and dead workers page', async (note) => {
  const { master } = await cluster.untilWhole();
  alerts.length = 0;
  const since = performance.now();
  await cluster.onAll((host) => host.run('systemctl stop pgbouncer'));
  await master.run('chmod 0 /mnt/backups/archive');
  try {
    await cluster.query(master, 'select pg_switch_wal()');
    await untilAlert(/^finding-lasts: .*PgBouncer/s);
    note(`the pools paged after ${Math.round((performance.now() - since) / 1000)} s`);
    await untilAlert(/^finding-lasts: .*cannot archive/s);
  } finally {
    await master.run('chmod 750 /mnt/backups/archive');
    await cluster.onAll((host) => host.run('systemctl start pgbouncer'));
  }
  await untilAlert(/^finding-ended: .*PgBouncer/s);
  // The test does not wait five minutes for cron.
  const cronLine = () => cluster.named('n1').run('cut -d" " -f7- /etc/cron.d/pgkeeper | sh');
  await cronLine();
  assert.doesNotMatch(alerts.join(), /no pgkeeper worker/);
  await master.run('pgkeeper pause');
  await cluster.onAll((host) => host.run('systemctl stop pgkeeper'));
  await cronLine();
  assert.match(alerts.join(), /no pgkeeper worker answers/);
  await cluster.onAll((host) => host.run('systemctl start pgkeeper'));
  await master.run('pgkeeper resume');
});

cluster.step('two hosts are lost', async (note) => {
  const [n1, n2, n3] = [cluster.named('n1'), cluster.named('n2'), cluster.named('n3')];
  // With n2 lost first, n3 has every acknowledged row.
  n2.cutPower();
  await cluster.untilWrites();
  alerts.length = 0;
  n1.cutPower();
  await untilAlert(/^no-majority: /);
  assert.match(await follow('explain'), /majority/);
  await follow('--accept-data-loss');
  await assertApplicationWrites();
  const comeBack = next('join --from 10.0.0.3');
  for (const host of [n1, n2]) {
    await host.powerOn();
    await run(comeBack.replace('n1', host.name));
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
  await createEmpty(n1);
  await follow('--from-backup');
  await cluster.admitThisMachine(n1);
  await until('n1 admits this machine', () => cluster.query(n1, 'select'));
  await cluster.assertNothingLost(n1);
});

test('no example is left out', () => assert.deepEqual(blocks, []));
