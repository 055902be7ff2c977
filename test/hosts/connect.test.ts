/**
 * Django, Rails and graphile-worker with one DATABASE_URL, behind the guide's `pgkeeper connect --install`. They run in
 * the network of the application's host, and nothing is typed there while the cluster's hosts fail and are replaced.
 */

import assert from 'node:assert/strict';
import { cpSync, mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, type TestContext, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { until } from '../../src/testbed/until.js';
import { environment } from '../support/command-line.js';
import { prepareEmptyHost } from '../support/empty-hosts.js';
import { Client, type Command } from '../support/frameworks/client.js';
import { run, sources } from '../support/frameworks/deployment.js';
import { frameworks } from '../support/frameworks/frameworks.js';
import {
  connectByGuide,
  example,
  installByGuide,
  passwordIn,
  startPager,
  typeOn,
} from '../support/guide-hosts.js';
import { manualBlock } from '../support/manual.js';
import { asPostgres, debian, PackagedCluster } from '../support/packaged-cluster.js';
import { withLogs } from '../support/safety.js';
import type { SystemdHost } from '../support/systemd-hosts.js';

const cluster = new PackagedCluster();
const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-frameworks-'));
const applications = [
  ...frameworks.filter(({ name }) => /Django|Rails/.test(name)),
  { name: 'graphile-worker', folder: 'queue', client: ['node-with-queue', 'app.js'] as Command },
].map((one) => ({ ...one, titles: [] as string[], times: [] as number[], errors: [] as string[] }));
const clients: Client[] = [];
let hasFailed = false;
let [home, password, isOver] = [null as unknown as SystemdHost, '', false];

after(() => {
  isOver = true;
  for (const client of clients) client.stop();
});

/** Each request adds a row, or a job that adds it. A failed request is not repeated. */
async function sendRequests(client: Client, { name, titles, times, errors }: (typeof applications)[number]) {
  for (let number = 1; !isOver; await delay(200)) {
    const title = `${name}-${number++}`;
    await client.ask('request', 'add', title).then(
      () => titles.push(title) && times.push(performance.now()),
      (error) => errors.push(String(error)),
    );
  }
}

async function untilAllWrite() {
  const since = performance.now();
  for (const { name, times, errors } of applications)
    await until(`${name} writes`, () => (times.at(-1) ?? 0) > since || assert.fail(errors.at(-1)), 60_000);
}

const sqlOn = (host: SystemdHost, sql: string) => host.run(`${asPostgres} psql -Atd shop -c "${sql}"`);

/** Afterwards every application must write, and every acknowledged row must exist. */
function step(title: string, work: (context: TestContext) => Promise<void>) {
  test(title, async (context) => {
    assert.ok(!hasFailed, 'an earlier step has failed');
    const since = performance.now();
    try {
      await work(context);
      await untilAllWrite();
      const { master } = await cluster.untilWhole();
      const acknowledged = applications.flatMap(({ titles }) => titles);
      const sql = `select title from posts union select payload ->> 'title' from graphile_worker._private_jobs`;
      const stored = new Set((await sqlOn(master, sql)).split('\n'));
      assert.deepEqual(
        acknowledged.filter((one) => !stored.has(one)),
        [],
      );
      for (const { name, times, errors } of applications) {
        const gaps = times.flatMap((at, place) => (at > since ? [at - (times[place - 1] ?? at)] : []));
        context.diagnostic(
          `${name}: longest wait ${Math.round(Math.max(...gaps))} ms, ${errors.splice(0).length} errors`,
        );
      }
    } catch (error) {
      hasFailed = true;
      throw withLogs(error, (await home?.attempt('journalctl -u pgkeeper-connect -n 40'))?.text ?? '');
    }
  });
}

step("the guide's commands connect the application's host, and the applications migrate", async (context) => {
  await cluster.bootEmpty([debian, debian, debian]);
  startPager();
  await cluster.onAll(prepareEmptyHost);
  const output = await installByGuide(cluster.hosts);
  [home, password] = [await cluster.addHost(4), passwordIn(output)];
  const shown = await connectByGuide(home, output);
  context.diagnostic(shown.slice(shown.indexOf('Token of')));
  assert.match(shown, /DATABASE_URL=postgresql:\/\/USER:PASSWORD@127\.0\.0\.1:5000\/DATABASE/);
  assert.equal(await home.run('pgrep -c -U root -f "haproxy.sock,mod[e]" || true'), '0');

  cpSync(sources, folder, { recursive: true });
  const authority = join(folder, 'pgkeeper-ca.crt');
  writeFileSync(authority, await cluster.named('n1').run('pgkeeper uri --ca'));
  const DATABASE_URL = `postgresql://app:APP_PASSWORD@127.0.0.1:5000/shop?sslmode=verify-full&sslrootcert=${authority}`;
  const env = environment({ DATABASE_URL });
  const [django] = frameworks;
  await run([...home.inNetwork, ...(django?.migrate?.(2) ?? assert.fail())], join(folder, 'django'), env);
  for (const application of applications) {
    const client = new Client(
      [...home.inNetwork, ...application.client],
      join(folder, application.folder),
      env,
    );
    clients.push(client);
    void sendRequests(client, application);
  }
});

step('a switchover', async () => {
  await cluster.named('n1').run('pgkeeper switchover n2');
});

step('a crash', async () => {
  await (await cluster.untilWhole()).master.run(example('-m immediate'));
});

for (const name of ['n1', 'n2', 'n3'])
  step(`a power cut of ${name}`, async () => {
    const host = cluster.named(name);
    host.cutPower();
    await delay(500);
    await untilAllWrite();
    await host.powerOn();
  });

for (const number of [1, 2, 3])
  step(`n${number} is lost, and a host with another address replaces it`, async () => {
    const [lost, fresh] = [cluster.named(`n${number}`), await cluster.addHost(number + 4)];
    const other = cluster.hosts.find((one) => one !== lost) ?? assert.fail();
    await prepareEmptyHost(fresh);
    await fresh.run(`set -e; cd\n${example('apt install')}`);
    lost.cutPower();
    await delay(500);
    await untilAllWrite();
    const removal = manualBlock('replace-node.md', '--remove-pool');
    await other.run(`set -e\n${removal.replace('n3', lost.name).replace('10.0.0.3', lost.host)}`);
    await typeOn(fresh, `pgkeeper join --from ${other.host} --force`, password);
    cluster.hosts = cluster.hosts.map((one) => (one === lost ? fresh : one));
  });

test('the queue still runs its jobs, and the service starts at boot although its first hosts are gone', async () => {
  assert.ok(!hasFailed, 'an earlier step has failed');
  const { master } = await cluster.untilWhole();
  const last = applications.at(-1)?.titles.at(-1);
  await until(
    'the job has run',
    async () => (await sqlOn(master, `select 1 from posts where title = '${last}'`)) !== '',
  );
  isOver = true;
  await home.reboot();
  for (const port of [5000, 5001, 6432])
    assert.equal(
      await home.run(`psql postgresql://app:APP_PASSWORD@127.0.0.1:${port}/shop -Atc 'select 1'`),
      '1',
    );
});

test('a second --install, a wrong token and an upgrade of the package end no session', async () => {
  assert.ok(!hasFailed, 'an earlier step has failed');
  const { master } = await cluster.untilWhole();
  const install = `pgkeeper connect --install ${master.host} --token-file`;
  const pid = () => home.run('systemctl show -P MainPID pgkeeper-connect');
  await home.run(
    `cp /etc/pgkeeper-connect/*.token /root/token; echo wrong > /root/wrong; ${install} /root/token`,
  );
  const before = await pid();
  await home.run(`${install} /root/token`);
  assert.equal((await home.attempt(`${install} /root/wrong`)).status, 3);
  await home.run('apt-get -y install --reinstall /root/pgkeeper_*.deb');
  assert.equal(await pid(), before);
  await home.run(manualBlock('connect.md', 'systemctl disable'));
  assert.equal(await home.run('pgrep -c -f "haproxy.sock,mod[e]" || true'), '0');
});
