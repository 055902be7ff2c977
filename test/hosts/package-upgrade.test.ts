/** The upgrade from the .deb of the last release, on Debian's cluster and on a server with a unit of pgkeeper's. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import { debian, PackagedCluster, usrLocal } from '../support/packaged-cluster.js';

const cluster = new PackagedCluster();
after(() => cluster.end());

cluster.step('init and join of release 0.4.0', () => cluster.install('0.4.0', [debian, debian, usrLocal]));

cluster.step('the package upgrade restarts every worker and no server', async () => {
  const { master, standbys, epoch } = await cluster.untilWhole();
  const servers = await cluster.onAll((host) => cluster.postmaster(host));
  await master.run("sed -i '/^\\[Service/a Environment=EDITED=yes' /etc/systemd/system/pgkeeper.service");
  await master.run('systemctl daemon-reload');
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

cluster.step('a reboot of the master is still a switchover', async () => {
  const { master, epoch } = await cluster.untilWhole();
  await master.reboot();
  const now = await cluster.untilWhole();
  assert.deepEqual([now.epoch, await cluster.lastReason()], [epoch + 1, 'switchover']);
});
