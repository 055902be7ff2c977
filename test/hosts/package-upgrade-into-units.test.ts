/** The upgrade from the .deb of release 0.3.0, the last one whose workers start servers outside their units. */

import assert from 'node:assert/strict';
import { after } from 'node:test';
import { until } from '../../src/testbed/until.js';
import { debian, PackagedCluster, usrLocal } from '../support/packaged-cluster.js';
import type { SystemdHost } from '../support/systemd-hosts.js';

const cluster = new PackagedCluster();
after(() => cluster.end());

cluster.step(
  'a stopped cluster of 0.3.0 takes the package, and its servers then run in their units',
  async () => {
    await cluster.install('0.3.0', [debian, debian, { ...usrLocal, data: '/var/lib/postgresql/own' }]);
    const { master, standbys } = await cluster.untilWhole();
    // That release has no `pgkeeper stop`.
    for (const host of [...standbys, master]) await host.run('systemctl stop pgkeeper');
    for (const host of [master, ...standbys]) await host.run(`systemctl stop ${cluster.layoutOf(host).unit}`);
    await until(
      'the guard has exited',
      async () => (await master.attempt("pgrep -f '^pg_keeper: '")).text === '',
    );
    await cluster.onAll((host) =>
      host.run('apt-get -y install /srv/share/new.deb && pgkeeper install-units'),
    );
    await cluster.onAll((host) => host.run(`systemctl start ${cluster.layoutOf(host).unit} pgkeeper`));
    await (await cluster.untilWrites()).run('pgkeeper migrate');
  },
);

cluster.step('a reboot hands over, although nobody has asked for that', async () => {
  const [, , own] = cluster.hosts as [SystemdHost, SystemdHost, SystemdHost];
  if ((await cluster.untilWhole()).master !== own) await own.run('pgkeeper switchover n3');
  await cluster.untilWhole();
  await own.reboot();
  assert.equal(await cluster.lastReason(), 'switchover');
});
