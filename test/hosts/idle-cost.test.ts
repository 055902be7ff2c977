/** Measures what an idle cluster costs under systemd, alone and behind the guide's proxies. */

import assert from 'node:assert/strict';
import { after, type TestContext, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { warmUpMs } from '../bench/peers/at-rest.js';
import { asPostgres, debian, debianUnit, PackagedCluster } from '../support/packaged-cluster.js';
import { network, type SystemdHost } from '../support/systemd-hosts.js';

const cluster = new PackagedCluster();
after(() => cluster.end());

async function sumOnHosts(read: (host: SystemdHost) => Promise<string>) {
  const sum = (await cluster.onAll(read)).reduce((total, text) => total + Number(text), 0);
  assert.ok(sum > 0, `a host has no such figure: ${sum}`);
  return sum;
}

const cpuSecondsOf = async (unit: string) =>
  (await sumOnHosts((host) => host.run(`systemctl show -P CPUUsageNSec ${unit}`))) / 1e9;

const privateKbOfWorker = `cgroup=/sys/fs/cgroup$(systemctl show -P ControlGroup pgkeeper)
  sed 's|.*|/proc/&/status|' $cgroup/cgroup.procs | xargs grep -hs RssAnon | awk '{ kb += $2 } END { print kb }'`;

/** Leaves out the lines that PostgreSQL and PgBouncer write by their own clocks. */
const logsOf = async (units: readonly string[]) =>
  (
    await cluster.onAll((host) =>
      host.run(`journalctl -q -u ${units.join(' -u ')}; cat /var/log/postgresql/postgresql-*.log`),
    )
  )
    .flatMap((text) => text.split('\n'))
    .filter(
      (line) =>
        !/ stats: |(checkpoint|restartpoint) (starting|complete)|restart point at|Last completed/.test(line),
    );

async function measureMinute(context: TestContext, units: readonly string[]) {
  const state = async () => [
    (await cluster.untilWhole()).epoch,
    await cluster.onAll((host) => host.run(`systemctl show -P MainPID ${units.join(' ')}`)),
  ];
  const stateBefore = await state();
  await delay(warmUpMs);
  const logged = new Set(await logsOf(units));
  const before = await Promise.all(units.map(cpuSecondsOf));
  await delay(60_000);
  const now = await Promise.all(units.map(cpuSecondsOf));
  const news = (await logsOf(units)).filter((line) => !logged.has(line));
  const privateMb = (await sumOnHosts((host) => host.run(privateKbOfWorker))) / 1024;
  assert.deepEqual(await state(), stateBefore, 'no unit has restarted, and the master has stayed');
  const cpu = units.map((unit, i) => `${unit} ${((now[i] ?? 0) - (before[i] ?? 0)).toFixed(2)} s`);
  context.diagnostic(
    `on three hosts: CPU of ${cpu.join(', ')}; private memory of pgkeeper ${privateMb.toFixed(0)} MB`,
  );
  assert.deepEqual(news, [], 'an idle cluster logs nothing');
}

cluster.step('install', () => cluster.install('new', [debian, debian, debian]));

test('an idle minute', async (context) => {
  await cluster.end();
  await measureMinute(context, ['pgkeeper', debianUnit]);
});

test('an idle minute with HAProxy and PgBouncer on each host', async (context) => {
  await cluster.onAll((host) => host.run('apt-get -y install haproxy pgbouncer'));
  // As after the guide. A pool that no application can use counts as broken, and its worker then also tests the others.
  const { master } = await cluster.untilWhole();
  await master.run(`set -e; cd /tmp; ${asPostgres} psql -Xc "create role app login password 'app'"
    echo 'hostssl all all ${network}.0/24 scram-sha-256' > rules.conf; pgkeeper hba --file rules.conf`);
  for (const host of cluster.hosts) await host.run('pgkeeper proxy-config --pooler --install');
  await cluster.onAll((host) =>
    host.run(`PGPASSWORD=app psql -Xh ${host.host} -p 6432 -U app postgres -c select`),
  );
  await measureMinute(context, ['pgkeeper', debianUnit, 'haproxy', 'pgbouncer']);
});
