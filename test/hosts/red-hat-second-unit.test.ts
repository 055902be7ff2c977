/** Release 0.4.0 wrote a unit beside the package's, if the package's server was stopped or missing. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import { asPostgres, PackagedCluster, usrLocal } from '../support/packaged-cluster.js';
import { redHat, startPackageServer } from '../support/red-hat-layout.js';
import type { SystemdHost } from '../support/systemd-hosts.js';

const cluster = new PackagedCluster();
after(() => cluster.end());

const twoUnits = { ...redHat, unit: usrLocal.unit };
const thirdLayout = { ...twoUnits };
const servers = () => cluster.onAll((host) => cluster.postmaster(host));
const check = async (host: SystemdHost) =>
  (await host.run(`${asPostgres} pgkeeper check`)).replace(/\s+/g, ' ');
const states = async (host: SystemdHost) =>
  (await host.run(`systemctl is-enabled ${redHat.unit} ${usrLocal.unit}`)).split('\n');

cluster.step('init and join of release 0.4.0', async () => {
  await cluster.boot('0.4.0', [twoUnits, twoUnits, thirdLayout]);
  for (const host of cluster.hosts.slice(1))
    await host.run(`${startPackageServer} && systemctl stop ${redHat.unit}`);
  await cluster.initAndJoin();
});

cluster.step(
  'check names the second unit; install-units fences and disables it, and stops no server',
  async () => {
    const [first, second, third] = cluster.hosts as [SystemdHost, SystemdHost, SystemdHost];
    // The package's unit has won the race at a boot.
    await third.run(`systemctl stop ${usrLocal.unit} && systemctl start ${redHat.unit}`);
    await cluster.untilWhole();
    const before = await servers();
    const refusal = await second.attempt('rpm -U --nodeps /srv/new.rpm');
    assert.match(refusal.text, /pgkeeper 0\.4\.0 is running on this host/);
    assert.equal(await second.run('pgkeeper --version'), '0.4.0');
    // The servers must keep running for this case, so the package's refusal is skipped.
    for (const host of [second, third, first]) {
      await cluster.untilWhole();
      await host.run('rpm -U --nodeps --noscripts /srv/new.rpm && systemctl restart pgkeeper');
      if (host !== second) await host.run('pgkeeper install-units');
    }
    await cluster.untilWhole();
    await first.run('pgkeeper migrate');
    assert.match(
      await check(second),
      /postgresql-15.service is a second unit.* starts at boot without.* pgkeeper install-units/,
    );
    assert.match(await second.run('pgkeeper install-units --dry-run'), /would disable postgresql-15/);
    assert.deepEqual(await states(second), ['enabled', 'enabled']);
    await second.run('pgkeeper install-units');
    for (const host of cluster.hosts) {
      assert.deepEqual(await states(host), ['disabled', 'enabled']);
      assert.match(await host.run(`systemctl show -P ExecStartPre ${redHat.unit}`), /fence-after-boot/);
      assert.doesNotMatch(await check(host), /without fence-after-boot|both start/);
      assert.match(await host.run('pgkeeper install-units'), /up to date/);
    }
    const mark = '/run/pgkeeper/rejoining';
    await second.run(`touch ${mark} && systemctl start ${redHat.unit} && rm ${mark}`);
    assert.equal(
      await second.run(`systemctl show -P ActiveState ${redHat.unit}`),
      'inactive',
      'a start during a rewind is skipped',
    );
    assert.deepEqual(await servers(), before);
    await first.run('pgkeeper restart n3');
  },
);

cluster.step('a master that has lost its power is fenced at the boot', () =>
  cluster.assertFencedAtBoot(cluster.named('n2')),
);

cluster.step("--unit gives the server to the package's unit", async () => {
  const [third, before] = [cluster.named('n3'), await servers()];
  await third.run(`pgkeeper install-units --unit ${redHat.unit}`);
  assert.deepEqual([await states(third), await servers()], [['enabled', 'disabled'], before]);
  await third.run('systemctl restart pgkeeper');
  await cluster.untilWhole();
  await third.run('pgkeeper restart n3');
  cluster.replaceLayout(thirdLayout, redHat);
  assert.match(await third.run('pgkeeper install-units'), /up to date/);
});
