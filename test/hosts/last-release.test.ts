/** Follows docs/upgrade.md from the .deb of release 0.9.0, and then uses what is new. That package bundles Node.js, and the new one uses Debian's. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { until } from '../../src/testbed/until.js';
import { asPostgres, debian, PackagedCluster } from '../support/packaged-cluster.js';
import type { SystemdHost } from '../support/systemd-hosts.js';

const cluster = new PackagedCluster();
after(() => cluster.end());

const guardsOn = async (host: SystemdHost) =>
  (await host.attempt(`pgrep -f '^pg_keeper: .*[(]guard'`)).text.match(/\d+/g) ?? [];

/** A guard that the new worker has missed would kill the server once worker_grace has passed. */
async function assertOneGuardStays(master: SystemdHost) {
  const postmaster = await cluster.postmaster(master);
  await cluster.untilWhole();
  // A worker that reaches no guard starts another within 5 s.
  await delay(6000);
  assert.equal((await guardsOn(master)).length, 1);
  assert.equal(await cluster.postmaster(master), postmaster);
}

async function assertSurvivesKilledGuardAndReboot(runtime: string) {
  const { master } = await cluster.untilWhole();
  const [guard] = await guardsOn(master);
  await master.run(`kill -KILL ${guard}`);
  const next = await until('a new guard runs', async () =>
    (await guardsOn(master)).find((pid) => pid !== guard),
  );
  assert.equal(await master.run(`readlink /proc/${next}/exe`), runtime);
  await master.reboot();
  await cluster.untilWhole();
  assert.equal(await master.run('readlink /proc/$(systemctl show -P MainPID pgkeeper)/exe'), runtime);
}

cluster.step('init and join of release 0.9.0', () => cluster.install('0.9.0', [debian, debian, debian]));

cluster.step('the master can go back to 0.9.0', async () => {
  const { master, epoch } = await cluster.untilWhole();
  for (const deb of ['new', '0.9.0']) {
    await master.run(`apt-get -y --allow-downgrades install /srv/share/${deb}.deb`);
    await assertOneGuardStays(master);
  }
  assert.equal((await cluster.untilWhole()).epoch, epoch);
});

cluster.step('the upgrade restarts no server, and health then answers on every node', async () => {
  const { master, standbys, epoch } = await cluster.untilWhole();
  const servers = await cluster.onAll((host) => cluster.postmaster(host));
  for (const host of [...standbys, master]) {
    await host.run('apt-get -y install /srv/share/new.deb');
    await cluster.untilWhole();
  }
  await master.run(
    `pgkeeper migrate && ${asPostgres} psql -v role=pgkeeper -f /usr/share/pgkeeper/grants.sql`,
  );
  await assertOneGuardStays(master);
  assert.equal((await cluster.untilWhole()).epoch, epoch);
  assert.deepEqual(await cluster.onAll((host) => cluster.postmaster(host)), servers);
  await cluster.onAll((host) =>
    until(
      'a failover would work',
      async () => (await cluster.query(host, 'table pgkeeper.health'))[0].can_fail_over,
    ),
  );
});

cluster.step("a killed guard and a rebooted host come back on Debian's Node.js", () =>
  assertSurvivesKilledGuardAndReboot('/usr/bin/node'),
);

cluster.step('restart refuses a master whose unit is masked, and then loads the new gate', async () => {
  const { master } = await cluster.untilWhole();
  await master.run(`systemctl mask ${debian.unit}`);
  assert.match((await master.attempt('pgkeeper restart')).text, /would not start again: .* is masked/);
  await master.run(`systemctl unmask ${debian.unit} && pgkeeper restart`);
  await cluster.untilWhole();
  const check = await master.run('pgkeeper check');
  assert.match(check, /^0 problems/m);
  assert.doesNotMatch(check, /worker_grace cannot/);
});

cluster.step('a rebuilt standby runs in its unit', async () => {
  const { master, standbys } = await cluster.untilWhole();
  const before = await cluster.postmaster(standbys[0]);
  await master.run(`pgkeeper rebuild ${standbys[0].name} --yes`);
  assert.notEqual(await cluster.postmaster(standbys[0]), before);
});

cluster.step('the upgraded units hand over at a stop of the worker', async () => {
  const { master } = await cluster.untilWhole();
  await master.run('systemctl stop pgkeeper');
  await cluster.untilWrites(master);
  await master.run('systemctl start pgkeeper');
  assert.equal(await cluster.lastReason(), 'switchover');
});

cluster.step("the package with a bundled Node.js replaces it, and needs none of Debian's", async () => {
  const { master, standbys, epoch } = await cluster.untilWhole();
  await master.run('pgkeeper set pg_keeper.handover_on_worker_stop=off');
  for (const host of [...standbys, master]) {
    await host.run('apt-get -y install /srv/share/bundled.deb && apt-get -y purge nodejs');
    await cluster.untilWhole();
  }
  await assertOneGuardStays(master);
  assert.equal((await cluster.untilWhole()).epoch, epoch);
  await assertSurvivesKilledGuardAndReboot('/usr/lib/pgkeeper/runtime/node');
});
