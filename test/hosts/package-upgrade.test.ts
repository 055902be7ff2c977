/** The upgrade from the .deb of release 0.4.0, on Debian's cluster and on a server with a unit of pgkeeper's. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import { debian, PackagedCluster, usrLocal } from '../support/packaged-cluster.js';

const cluster = new PackagedCluster();
after(() => cluster.end());

const handoverUnit = '/etc/systemd/system/pgkeeper-handover.service';

cluster.step('init and join of release 0.4.0', () => cluster.install('0.4.0', [debian, debian, usrLocal]));

cluster.step('the package upgrade restarts every worker and no server', async () => {
  const { master, standbys, epoch } = await cluster.untilWhole();
  const servers = await cluster.onAll((host) => cluster.postmaster(host));
  await master.run("sed -i '/^\\[Service/a Environment=EDITED=yes' /etc/systemd/system/pgkeeper.service");
  await master.run('systemctl daemon-reload');
  await master.run(`cp ${handoverUnit} /root/released.service`);
  for (const host of [...standbys, master]) {
    const worker = await host.run('systemctl show -P MainPID pgkeeper');
    await host.run('apt-get -y install /srv/share/new.deb');
    await cluster.untilWhole();
    assert.notEqual(await host.run('systemctl show -P MainPID pgkeeper'), worker);
  }
  await master.run('pgkeeper migrate');
  assert.equal((await cluster.untilWhole()).epoch, epoch);
  assert.deepEqual(await cluster.onAll((host) => cluster.postmaster(host)), servers);
  assert.match(await master.run('systemctl show -P Environment pgkeeper'), /EDITED=yes/);
  assert.match(await master.run('pgkeeper install-units --dry-run'), /up to date/);
});

cluster.step("check names 0.4.0's handover unit, which still hands over, until install-units", async () => {
  const { master } = await cluster.untilWhole();
  const check = async () => (await master.run('pgkeeper check')).replace(/\s+/g, ' ');
  await master.run(`cp /root/released.service ${handoverUnit} && systemctl daemon-reload`);
  assert.match(await check(), /units are of an earlier release.* pgkeeper install-units/);
  await master.run('systemctl stop postgresql && systemctl start postgresql');
  assert.equal(await cluster.lastReason(), 'switchover');
  await master.run('pgkeeper install-units');
  assert.doesNotMatch(await check(), /earlier release/);
});

cluster.step(
  'the upgraded units restart worker and server in place, and stop them with a handover',
  async () => {
    const units = `pgkeeper ${usrLocal.unit}`;
    const third = cluster.named('n3');
    if ((await cluster.untilWhole()).master !== third) await third.run('pgkeeper switchover n3');
    await cluster.assertJointRestartInPlace(`systemctl restart ${units}`);
    await cluster.assertCleanJointRestart(third, `systemctl stop ${units} && systemctl start ${units}`);
    assert.notEqual((await cluster.untilWhole()).master, third);
    assert.equal(await cluster.lastReason(), 'switchover');
  },
);

cluster.step('a reboot of the master is still a switchover', async () => {
  const { master, epoch } = await cluster.untilWhole();
  await master.reboot();
  const now = await cluster.untilWhole();
  assert.deepEqual([now.epoch, await cluster.lastReason()], [epoch + 1, 'switchover']);
});
