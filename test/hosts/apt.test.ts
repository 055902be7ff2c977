/** Real minor upgrades of PostgreSQL by apt, on three Debian hosts. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { until } from '../../src/testbed/until.js';
import { debian, PackagedCluster } from '../support/packaged-cluster.js';
import type { SystemdHost } from '../support/systemd-hosts.js';

const cluster = new PackagedCluster();
after(() => cluster.end());

const install = (host: SystemdHost, version: 'old' | 'new') =>
  host.run(`apt-get -y --allow-downgrades --reinstall install /srv/${version}/*.deb`);

async function assertRunsInstalledProgram(host: SystemdHost) {
  const [{ server_version: running }] = await cluster.query(host, 'show server_version');
  assert.equal(await host.run('/usr/lib/postgresql/15/bin/postgres -V'), `postgres (PostgreSQL) ${running}`);
  assert.doesNotMatch(await host.run(`readlink /proc/${await cluster.postmaster(host)}/exe`), /deleted/);
}

async function survivePowerCut() {
  const { master } = await cluster.untilWhole();
  await cluster.onAll(assertRunsInstalledProgram);
  master.cutPower();
  await cluster.untilWrites(master);
  await master.powerOn();
}

cluster.step('the workers have started every server', async () => {
  await cluster.install('new', [debian, debian, debian]);
  await cluster.hosts[0]?.run('pgkeeper restart');
});

cluster.step('an upgrade of one host at a time costs one switchover', async (note) => {
  const { master, standbys, epoch } = await cluster.untilWhole();
  const outage = await cluster.outageOf(async () => {
    for (const host of [...standbys, master]) {
      await install(host, 'new');
      await cluster.untilWhole();
    }
  });
  note(`longest time without writes: ${outage} ms`);
  assert.deepEqual([await cluster.lastReason(), (await cluster.status()).epoch], ['switchover', epoch + 1]);
  await survivePowerCut();
});

cluster.step(
  'a program that is replaced without a restart is reported, and restart --pending cures it',
  async () => {
    const { master } = await cluster.untilWhole();
    await master.run("pgkeeper set pg_keeper.http_listen='*:8008'");
    // The libraries of the newer version do not load in the older one, so go back first.
    await cluster.onAll((host) => install(host, 'old'));
    await cluster.untilWhole();
    await cluster.onAll(async (host) => {
      await host.run(
        `printf '#!/bin/sh\\nexit 101\\n' > /usr/sbin/policy-rc.d; chmod 755 /usr/sbin/policy-rc.d`,
      );
      await install(host, 'new');
      await host.run('rm /usr/sbin/policy-rc.d');
    });
    const status = await until('every worker reports it', async () => {
      const now = await cluster.status();
      return now.nodes.every((node) => node.host_conditions.includes('replaced')) && now;
    });
    const host = cluster.named(status.master);
    for (const command of ['status', 'check', 'explain'])
      assert.match((await host.attempt(`pgkeeper ${command}`)).text, /replaced\s+on\s+disk/);
    assert.doesNotMatch((await host.attempt('pgkeeper check')).text, /does not reach/);
    assert.match(
      await host.run(
        `pgkeeper uri --dashboard | sed -n 's/.*#token=/Authorization: Bearer /p' | curl -sH @- localhost:8008/metrics`,
      ),
      /^pgkeeper_server_program_replaced\S* 1$/m,
    );
    // This standby cannot load a new WAL receiver.
    await cluster.hosts.find((one) => one !== host)?.run('pkill -f "[w]alreceiver"');
    await host.run('pgkeeper restart --pending');
    await survivePowerCut();
  },
);

cluster.step('an upgrade of all hosts at once', async () => {
  for (const version of ['old', 'new'] as const) {
    await cluster.onAll((host) => install(host, version));
    await cluster.untilWhole();
  }
  await survivePowerCut();
});

for (const [ending, rewindSeconds] of [
  ['ends after it', 40],
  ['ends before it', 10],
] as const)
  cluster.step(`apt during a rewind that ${ending}`, async () => {
    const { master } = await cluster.untilWhole();
    const rewind = '/usr/lib/postgresql/15/bin/pg_rewind';
    // The real pg_rewind runs after a delay. dpkg replaces this script with the program again.
    await master.run(`cp ${rewind} ${rewind}.real
      printf '#!/bin/sh\\ntouch /tmp/rewinding; sleep ${rewindSeconds}; exec ${rewind}.real "$@"\\n' > ${rewind}`);
    // WAL that no standby gets makes the rewind necessary.
    await master.run(`pkill -STOP -f '[w]alsender'
      sudo -u postgres psql -c 'set synchronous_commit = local' -c 'create table lost_${rewindSeconds} ()'
      rm -f /tmp/rewinding; pkill -9 -x postgres`);
    await until(
      'the rewind runs',
      async () => (await master.attempt('test -e /tmp/rewinding')).status === 0,
      90_000,
    );
    const since = Math.floor(Date.now() / 1000);
    // dpkg waits in the old package's prerm until this test lets it go on.
    await master.run(`rm -f /tmp/go
      sed -i 's|^stop_version.*|&; until [ -e /tmp/go ]; do sleep 0.1; done|' /var/lib/dpkg/info/postgresql-15.prerm`);
    const apt = install(master, 'new');
    if (rewindSeconds < 20) {
      const log = () => master.run(`journalctl -u pgkeeper --since @${since}`);
      await until('the rewind has ended', async () => /not started, because root/.test(await log()), 60_000);
      await delay(5000);
    }
    assert.equal((await master.attempt('pgrep -x postgres')).text, '');
    await master.run('touch /tmp/go');
    await apt;
    await cluster.untilWhole();
    await assertRunsInstalledProgram(master);
    assert.match(await master.run(`journalctl -u pgkeeper --since @${since}`), /rewound with pg_rewind/);
  });
