/** The upgrade from the .deb of release 0.4.0, on Debian's cluster and on a server with a unit of pgkeeper's. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import { debian, PackagedCluster, usrLocal } from '../support/packaged-cluster.js';

const cluster = new PackagedCluster();
after(() => cluster.end());

const handoverUnit = '/etc/systemd/system/pgkeeper-handover.service';

cluster.step('init and join of release 0.4.0', () => cluster.install('0.4.0', [debian, debian, usrLocal]));

cluster.step('the package is refused while that release runs, and so are the new units', async () => {
  const { master, epoch } = await cluster.untilWhole();
  const worker = await master.run('systemctl show -P MainPID pgkeeper');
  const { text } = await master.attempt('apt-get -y install /srv/share/new.deb');
  assert.match(text, /pgkeeper 0\.4\.0\S* is running on this host.*Upgrade every host to 0\.9\.0 first/s);
  assert.equal(await master.run('pgkeeper --version'), '0.4.0');
  await master.run('dpkg-deb -x /srv/share/new.deb /root/new');
  const units = await master.attempt('/root/new/usr/bin/pgkeeper install-units');
  assert.match(units.text, /seems to be of pgkeeper 0\.8\.0 or older; nothing was changed/);
  assert.equal(await master.run('systemctl show -P MainPID pgkeeper'), worker);
  assert.equal((await cluster.untilWhole()).epoch, epoch);
});

cluster.step('the stopped cluster takes the package, and keeps an edit of its unit', async () => {
  const { master } = await cluster.untilWhole();
  await master.run("sed -i '/^\\[Service/a Environment=EDITED=yes' /etc/systemd/system/pgkeeper.service");
  await master.run('systemctl daemon-reload');
  await master.run(`cp ${handoverUnit} /root/released.service`);
  await cluster.upgradeStopped('apt-get -y install /srv/share/new.deb');
  assert.equal((await cluster.untilWhole()).master.name, master.name);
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
