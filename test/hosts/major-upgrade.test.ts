/** `pgkeeper upgrade` from 15 to 17, on two of Debian's clusters and a server with a unit of pgkeeper's. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import { until } from '../../src/testbed/until.js';
import { installNewerServer, newBin } from '../support/newer-server.js';
import { asPostgres, debian, PackagedCluster, usrLocal } from '../support/packaged-cluster.js';
import type { SystemdHost } from '../support/systemd-hosts.js';
import { amcheckOptions } from '../support/upgrade-scene.js';

const cluster = new PackagedCluster();
after(() => cluster.end());

const upgraded = { data: '/var/lib/postgresql/17/main', unit: 'postgresql@17-main.service' };
const upgrade = `pgkeeper upgrade --new-bin ${newBin}`;
const hosts = () => cluster.hosts as [SystemdHost, SystemdHost, SystemdHost];
const onOneLine = (text: string) => text.replace(/\s+/g, ' ');

cluster.step('a cluster that has had a failover, a setting and changes to its units', async () => {
  await cluster.install('new', [debian, debian, usrLocal]);
  const [first, second] = hosts();
  await cluster.onAll(installNewerServer);
  await first.run('pgkeeper set work_mem=7MB');
  first.cutPower();
  await cluster.untilWrites(first);
  await first.powerOn();
  if ((await cluster.untilWhole()).master !== second) await second.run('pgkeeper switchover n2');
  await second.run(`cd /etc/systemd/system
    sed -i '/^\\[Service/a Environment=EDITED=yes' pgkeeper.service
    printf '[Service]\\nEnvironment=OPERATOR=${debian.data}\\n' > ${debian.unit}.d/operator.conf
    systemctl daemon-reload
    ${asPostgres} mkdir ${debian.data}.pgkeeper-old`);
  await cluster.dropDebianColumnOptions(second);
});

cluster.step('--check prints what root must do, and that disturbs no server', async () => {
  const [first, second] = hosts();
  const servers = await cluster.onAll((host) => cluster.postmaster(host));
  await first.run('pg_createcluster 17 main');
  const { status, text } = await first.attempt(`${upgrade} --check`);
  assert.notEqual(status, 0, text);
  const commands = [
    [first, 'pg_dropcluster --stop 17 main'],
    ...hosts().map(
      (host) =>
        [host, `pgkeeper install-units -D ${cluster.layoutOf(host).data} --new-bin ${newBin}`] as const,
    ),
  ] as const;
  for (const [host, command] of commands) {
    assert.ok(onOneLine(text).includes(command), `${command} is not in:\n${text}`);
    await host.run(command);
  }
  await second.run('systemctl restart pgkeeper');
  await cluster.untilWhole();
  assert.match(onOneLine(await first.run(`${upgrade} --check`)), /pg1-path.*main\.old-.*operator\.conf/);
  assert.deepEqual(await cluster.onAll((host) => cluster.postmaster(host)), servers);
});

cluster.step('the upgrade leaves ordinary clusters of the new version', async (note) => {
  const [first, second] = hosts();
  note(`${await cluster.outageOf(() => first.run(`${upgrade} --yes`))} ms without writes`);
  cluster.replaceLayout(debian, upgraded);
  assert.equal((await cluster.untilWhole()).master, second);
  const failures = "select sentence from pgkeeper.events where code = 'upgrade-statistics-failed'";
  assert.deepEqual(await cluster.query(second, failures), []);
  for (const host of hosts()) {
    const sql =
      "select current_setting('server_version_num')::int / 10000 as major, current_setting('work_mem') as memory";
    assert.deepEqual(await cluster.query(host, sql), [{ major: 17, memory: '7MB' }]);
    assert.match(await host.run('pgkeeper install-units'), /up to date/);
    const left = await host.attempt(
      "grep -rlE '15[-/](main|bin)|pgkeeper-upgrade' /etc/systemd/system /etc/postgresql; ls /etc/systemd/system | grep -E '15|upgrade'",
    );
    assert.equal(left.text, '');
  }
  assert.match(
    await second.run('pg_lsclusters -h'),
    /^17 +main +5432 +online +postgres +\/var\/lib\/postgresql\/17\/main +\S+-17-main\.log$/,
  );
  assert.deepEqual(await cluster.query(second, 'show cluster_name'), [{ cluster_name: '17/main' }]);
  assert.match(await second.run('systemctl show -P Environment pgkeeper'), /EDITED=yes/);
  assert.equal(
    await second.run(`systemctl show -P Environment ${upgraded.unit}`),
    `OPERATOR=${upgraded.data}`,
  );
  // join has set Debian's empty cluster aside.
  assert.match(await second.run('ls /var/lib/postgresql/15'), /^main\.old-\S+$/);
  await second.run(`rmdir ${upgraded.data}.pgkeeper-old`);
});

cluster.step('a purge of the old package leaves the data, and a reboot is a switchover', async () => {
  const { master, epoch } = await cluster.untilWhole();
  await cluster.onAll((host) => host.run('dpkg --purge postgresql-15'));
  await master.reboot();
  assert.deepEqual(
    [(await cluster.untilWhole()).epoch, await cluster.lastReason()],
    [epoch + 1, 'switchover'],
  );
  for (const host of hosts())
    await until(`check is content on ${host.name}`, async () => {
      // The two layouts log in different ways.
      assert.doesNotMatch(await host.run('pgkeeper check'), /WARNING (?!log\w+ differs)/);
      return true;
    });
});

cluster.step('a master that has lost its power is fenced at the boot', () =>
  cluster.assertFencedAtBoot(cluster.named('n1')),
);

cluster.step('every node passes pg_amcheck', async () => {
  const { master, standbys } = await cluster.untilWhole();
  const amcheck = async (host: SystemdHost, ...more: readonly string[]) => {
    const [{ folders }] = await cluster.query(
      host,
      "select current_setting('unix_socket_directories') as folders",
    );
    const options = ['-h', folders.split(',')[0], ...amcheckOptions, ...more];
    assert.equal(await host.run(`${asPostgres} ${newBin}/pg_amcheck ${options.join(' ')} 2>&1`), '');
  };
  await amcheck(master, '--install-missing');
  const [{ lsn }] = await cluster.query(master, 'select pg_current_wal_flush_lsn() as lsn');
  for (const host of standbys) {
    const sql = `select where pg_last_wal_replay_lsn() >= '${lsn}'`;
    await until(`${host.name} has replayed ${lsn}`, async () => (await cluster.query(host, sql)).length > 0);
    await amcheck(host);
  }
});
