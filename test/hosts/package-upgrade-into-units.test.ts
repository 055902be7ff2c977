/** The upgrade from the .deb of release 0.3.0, the last one whose workers start servers outside their units. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import { asPostgres, debian, PackagedCluster, usrLocal } from '../support/packaged-cluster.js';
import type { SystemdHost } from '../support/systemd-hosts.js';

const cluster = new PackagedCluster();
after(() => cluster.end());

const check = async (host: SystemdHost) => (await host.attempt('pgkeeper check')).text.replace(/\s+/g, ' ');

cluster.step(
  'release 0.3.0 starts the servers outside their units',
  async () => {
    await cluster.install('0.3.0', [debian, debian, { ...usrLocal, data: '/var/lib/postgresql/own' }]);
    const [first] = cluster.hosts as [SystemdHost];
    // A worker of 0.3.0 takes a postmaster that is still exiting for a running server, and then starts none.
    // So pg_ctl returns a second later during this restart.
    const program = '/usr/lib/postgresql/15/bin/pg_ctl';
    const script = `'#!/bin/sh' '${program}.real "$@" && sleep 1'`;
    await cluster.onAll((host) =>
      host.run(`cp -p ${program} ${program}.real && printf '%s\\n' ${script} > ${program}`),
    );
    await first.run(`${asPostgres} pgkeeper restart`);
    await cluster.onAll((host) => host.run(`mv ${program}.real ${program}`));
    assert.notEqual(
      await first.run(`systemctl show -P MainPID ${debian.unit}`),
      await cluster.postmaster(first),
    );
  },
  { inUnits: false },
);

cluster.step('the package upgrade and one restart put them back, with no failover', async () => {
  const { master, standbys } = await cluster.untilWhole();
  const servers = await cluster.onAll((host) => cluster.postmaster(host));
  await master.run("sed -i '/^\\[Service/a Environment=EDITED=yes' /etc/systemd/system/pgkeeper.service");
  for (const host of [...standbys, master]) {
    await host.run('apt-get -y install /srv/share/new.deb');
    await cluster.untilWhole();
  }
  await cluster.hosts[2]?.run(`systemctl reload ${usrLocal.unit}; sleep 2`);
  assert.deepEqual(await cluster.onAll((host) => cluster.postmaster(host)), servers);
  assert.match(await master.run('systemctl show -P Environment pgkeeper'), /EDITED=yes/);
  for (const options of ['--dry-run', ''])
    assert.match(await master.run(`pgkeeper install-units ${options}`), /up to date/);
  await master.run('pgkeeper migrate');
  for (const { name } of cluster.hosts)
    assert.match(await check(master), new RegExp(`${name} runs outside its systemd unit`));
  await master.run('pgkeeper restart');
  const reasons = await cluster.query(
    (await cluster.untilWhole()).master,
    'select reason from pgkeeper.history where epoch > 1',
  );
  assert.deepEqual(new Set(reasons.map(({ reason }) => reason)), new Set(['switchover']));
  assert.doesNotMatch(await check(master), /outside/);
});

cluster.step('a reboot hands over, although nobody has asked for that', async () => {
  const [, , own] = cluster.hosts as [SystemdHost, SystemdHost, SystemdHost];
  if ((await cluster.untilWhole()).master !== own) await own.run('pgkeeper switchover n3');
  await cluster.untilWhole();
  await own.reboot();
  assert.equal(await cluster.lastReason(), 'switchover');
});
