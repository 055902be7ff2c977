/** The .rpm on hosts with the unit and the paths of the PostgreSQL project's RPMs. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import { unitMark } from '../../src/process/systemd/installed-units.js';
import { installNewerServer } from '../support/newer-server.js';
import { PackagedCluster, usrLocal } from '../support/packaged-cluster.js';
import { installBuildTools, redHat, startPackageServer } from '../support/red-hat-layout.js';

const cluster = new PackagedCluster();
after(() => cluster.end());

const newBin = '/usr/pgsql-17/bin';
const formerUnit = `${unitMark(redHat.data)}\n[Service]\nExecStart=/usr/pgsql-15/bin/postgres -D ${redHat.data}\n`;
const gate = '/usr/pgsql-15/lib/pg_keeper.so';
const init = `pgkeeper init -D ${redHat.data} --name n1`;

cluster.step(
  "init and join use the package's unit, whether its server is missing, stopped or running",
  async () => {
    await cluster.boot('new', [redHat, redHat, redHat]);
    await cluster.onAll((host) => installNewerServer(host, newBin));
    await cluster.named('n2').run(`${startPackageServer} && systemctl stop ${redHat.unit}`);
    await cluster.named('n3').run(startPackageServer);
    await cluster.initAndJoin();
    for (const host of cluster.hosts) {
      await host.run(`systemctl is-enabled ${redHat.unit} && ! systemctl cat ${usrLocal.unit}`);
      assert.match(
        (await cluster.query(host, 'show pg_keeper.gate_state'))[0]['pg_keeper.gate_state'],
        /open|closed/,
      );
      assert.doesNotMatch(await host.run('pgkeeper check'), /second unit/);
      assert.match(await host.run('pgkeeper install-units'), /up to date/);
    }
  },
);

cluster.step('without dblink, init and join name the package and create nothing', async () => {
  const third = cluster.named('n3');
  const place = '-D /var/lib/pgsql/more --name n4 --port 5440 --bin-directory /usr/pgsql-15/bin';
  const control = '/usr/share/postgresql/15/extension/dblink.control';
  await third.run(`mv ${control} /root`);
  for (const command of ['init', `join --from ${third.host} --password-file /srv/share/password`]) {
    const { status, text } = await third.attempt(`pgkeeper ${command} ${place}`);
    assert.equal(status, 4, text);
    assert.match(text, /dnf\s+install\s+postgresql15-contrib/);
  }
  await third.run(`mv /root/dblink.control ${control} && test ! -e /var/lib/pgsql/more`);
});

cluster.step('the printed commands build a missing gate', async () => {
  const first = cluster.named('n1');
  const text = await first.run(`rm ${gate} && ${init} --dry-run`);
  const [tools, ...commands] = text.match(/(?<=^ {4})(dnf|d=|pgkeeper (set|restart)).*/gm) ?? [];
  assert.equal(tools, 'dnf install gcc make redhat-rpm-config postgresql15-devel', text);
  await installBuildTools(first);
  for (const command of commands) await first.run(command);
  assert.doesNotMatch(await first.run(`test -s ${gate} && ${init} --dry-run`), /dnf install/);
});

cluster.step("the RPM's try-restart is a restart in place, and a stop hands over", async () => {
  const { master, epoch } = await cluster.untilWhole();
  await master.run(`systemctl try-restart ${redHat.unit}`);
  await cluster.untilWrites();
  assert.equal((await cluster.untilWhole()).epoch, epoch);
  await master.run(`systemctl stop ${redHat.unit} && test ! -e ${redHat.data}/postmaster.pid`);
  await cluster.untilWrites(master);
  await master.run(`systemctl start ${redHat.unit}`);
  assert.equal(await cluster.lastReason(), 'switchover');
});

cluster.step('a master that has lost its power is fenced at the boot', () =>
  cluster.assertFencedAtBoot(cluster.named('n2')),
);

cluster.step(
  'a major upgrade names the old path, and leaves one unit that the OOM killer spares',
  async () => {
    const { master } = await cluster.untilWhole();
    await cluster.dropDebianColumnOptions(master);
    // install-units --unit leaves such a disabled unit behind.
    await master.run(`cat > /etc/systemd/system/${usrLocal.unit} <<'END'\n${formerUnit}END`);
    await cluster.onAll((host) => host.run(`pgkeeper install-units --new-bin ${newBin}`));
    const text = await master.run(`pgkeeper upgrade --new-bin ${newBin} --yes`);
    assert.match(text.replace(/\s+/g, ' '), /17 stay in \/var\/lib\/pgsql\/15\/data.*Do not remove/);
    cluster.replaceLayout(redHat, { ...redHat, unit: usrLocal.unit });
    for (const host of cluster.hosts) {
      assert.equal(await host.run(`systemctl show -P OOMScoreAdjust ${usrLocal.unit}`), '-1000');
      assert.equal(await host.run(`systemctl show -P UnitFileState ${redHat.unit}`), 'disabled');
      assert.match(await host.run('pgkeeper install-units'), /up to date/);
    }
  },
);
