/** The README's installation on three hosts with Debian 13, and what systemd, crashes and reboots then do to it. */

import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { runtimePathsOf } from '../../src/process/systemd/installed-units.js';
import { until } from '../../src/testbed/until.js';
import { asPostgres, debian, debianMajor, debianUnit, PackagedCluster } from '../support/packaged-cluster.js';
import { network, type SystemdHost } from '../support/systemd-hosts.js';

const cluster = new PackagedCluster();
after(() => cluster.end());

/** More than T, the pause before a start, and the start itself. */
const restartWindowMs = 9000;
const median = (values: number[]) => values.toSorted((a, b) => a - b)[Math.floor(values.length / 2)] ?? 0;
const workerPid = (host: SystemdHost) => host.run('systemctl show -P MainPID pgkeeper');

async function assertStaysStopped(host: SystemdHost, witness: SystemdHost) {
  await delay(restartWindowMs);
  assert.equal((await host.attempt('pgrep -x postgres')).text, '');
  assert.equal((await host.attempt(`systemctl is-active ${debianUnit}`)).text.trim(), 'inactive');
  for (const command of ['status', 'check'])
    assert.match(
      (await witness.attempt(`pgkeeper ${command}`)).text,
      /root\s+or\s+the\s+package\s+manager\s+has\s+stopped/,
    );
}

cluster.step("the README's lines work as root", async () => {
  await cluster.install('new', [debian, debian, debian]);
  const [first] = cluster.hosts as [SystemdHost];
  for (const command of ['status', 'explain', 'events']) await first.run(`pgkeeper ${command}`);
  await until(
    'check is content',
    async () => assert.match(await first.run('pgkeeper check'), /0 problems, 0 warnings/) ?? true,
  );
  assert.doesNotMatch(await first.run('journalctl -u pgkeeper'), /WatchdogSec/);
});

cluster.step('a crashed master comes back in its unit', async () => {
  const { master } = await cluster.untilWhole();
  await master.run(`kill -9 ${await cluster.postmaster(master)}`);
  await cluster.untilWrites(master);
  assert.equal(await cluster.lastReason(), 'crash');
});

cluster.step('a crashed standby comes back in its unit', async () => {
  const { standbys } = await cluster.untilWhole();
  const before = await cluster.postmaster(standbys[0]);
  // This also stops the socket, which must come back by itself.
  await standbys[0].run("systemctl stop 'pgkeeper*'; systemctl start pgkeeper");
  await standbys[0].run(`kill -9 ${before}`);
  await until('it runs again', async () => (await cluster.postmaster(standbys[0])) !== before);
});

cluster.step("a start request does not interrupt root's start", async () => {
  const { standbys } = await cluster.untilWhole();
  const dropIns = `/run/systemd/system/${debianUnit}.d`;
  const request = `require('net').connect(process.argv[1]).resume()`;
  const starts = await standbys[0].run(`mkdir -p ${dropIns}
    printf '[Service]\\nExecStartPre=+/bin/sh -c "echo >>/run/starts; sleep 3"\\n' >${dropIns}/slow.conf
    systemctl daemon-reload; systemctl restart --no-block ${debianUnit}
    until [ -e /run/starts ]; do sleep 0.1; done
    /usr/lib/pgkeeper/runtime/node -e "${request}" ${runtimePathsOf('pgkeeper').startSocket}
    rm -r ${dropIns}; systemctl daemon-reload; wc -l </run/starts`);
  assert.equal(starts, '1');
});

for (const verb of ['stop', 'restart'])
  cluster.step(`systemctl ${verb} during the worker's start of the server is a fast shutdown`, async () => {
    const [standby] = (await cluster.untilWhole()).standbys;
    // Debian's start job lasts for 2 s after the server has begun to accept connections.
    const log = await standby.run(`log=/var/log/postgresql/postgresql-${debianMajor}-main.log
      lines=$(wc -l <$log)
      kill -9 ${await cluster.postmaster(standby)}
      until [ "$(systemctl show -P SubState ${debianUnit})" = start ] && pg_isready -q; do sleep 0.05; done
      timeout 60 systemctl ${verb} ${debianUnit}
      tail -n +$((lines + 1)) $log`);
    assert.deepEqual(log.match(/received \w+ shutdown request/g), ['received fast shutdown request']);
    await standby.run(`systemctl start ${debianUnit}`);
  });

cluster.step('systemctl reload works after pgkeeper restart', async () => {
  const { master } = await cluster.untilWhole();
  await master.run('pgkeeper set max_connections=120 && pgkeeper restart --pending');
  await cluster.untilWhole();
  await cluster.onAll(async (host) => {
    await cluster.assertInUnit(host);
    await host.run(
      `echo 'work_mem = 7MB' > /etc/postgresql/17/main/conf.d/test.conf; systemctl reload postgresql`,
    );
    await until(
      'the value is in force',
      async () => (await cluster.query(host, 'show work_mem'))[0].work_mem === '7MB',
    );
  });
});

cluster.step('pgkeeper hba admits and revokes a client on every node', async () => {
  const { master, standbys } = await cluster.untilWhole();
  await cluster.query(master, 'create role app login');
  await standbys[0].run(
    `echo 'host all app ${network}.254/32 trust' > /root/rules; pgkeeper hba --file /root/rules`,
  );
  assert.equal((await master.attempt('true | pgkeeper hba --file -')).status, 2);
  await cluster.onAll((host) => cluster.query(host, 'select', 'app'));
  await master.run('pgkeeper hba --file /dev/null');
  await cluster.onAll((host) => assert.rejects(cluster.query(host, 'select', 'app')));
});

cluster.step('systemctl restart is a restart in place', async () => {
  for (const command of ['systemctl restart postgresql', 'pg_ctlcluster 17 main restart']) {
    const { master, epoch } = await cluster.untilWhole();
    const before = await cluster.postmaster(master);
    await master.run(command);
    assert.notEqual(await cluster.postmaster(master), before);
    const now = await cluster.untilWhole();
    assert.deepEqual([now.master.name, now.epoch], [master.name, epoch]);
  }
});

for (const command of [
  `systemctl restart pgkeeper ${debianUnit}`,
  `systemctl restart ${debianUnit} pgkeeper`,
  'systemctl restart postgresql pgkeeper',
  "systemctl try-restart 'pgkeeper*' postgresql",
])
  cluster.step(`a slow shutdown stays a restart in place: ${command}`, () =>
    cluster.assertJointRestartInPlace(command),
  );

for (const units of ['pgkeeper postgresql', `${debianUnit} pgkeeper`])
  cluster.step(`a slow shutdown stays a handover: systemctl stop ${units}`, async () => {
    const { master, epoch } = await cluster.untilWhole();
    await cluster.assertCleanJointRestart(
      master,
      `systemctl stop ${units} && ! pgrep -x postgres && systemctl start ${units}`,
    );
    const now = await cluster.untilWhole();
    assert.deepEqual([now.epoch, await cluster.lastReason()], [epoch + 1, 'switchover']);
  });

cluster.step(
  'a joint restart of a standby, and a restart of any worker, leave the master alone',
  async () => {
    const { master, standbys, epoch } = await cluster.untilWhole();
    const server = await cluster.postmaster(master);
    await cluster.assertCleanJointRestart(standbys[0], 'systemctl restart pgkeeper postgresql');
    await cluster.onAll((host) => host.run('systemctl restart pgkeeper'));
    assert.deepEqual([(await cluster.untilWhole()).epoch, await cluster.postmaster(master)], [epoch, server]);
  },
);

for (const run of [1, 2, 3]) {
  cluster.step(`the master stays while all workers are stopped for 20 s, run ${run}`, () =>
    cluster.assertMasterStays(async (master, standbys) => {
      // In the other order, the master would hand over.
      for (const host of [...standbys, master]) await host.run('systemctl stop pgkeeper');
      try {
        await delay(20_000);
        assert.equal((await cluster.untilWrites()).name, master.name);
        assert.match((await cluster.status()).warnings.join('\n'), /without its lease.*it stays master/);
      } finally {
        await cluster.onAll((host) => host.run('systemctl start pgkeeper'));
      }
    }),
  );

  cluster.step(`the master stays while both standbys' servers are stopped for 3 s, run ${run}`, () =>
    cluster.assertMasterStays((_, standbys) =>
      Promise.all(
        standbys.map((host) =>
          host.run(`systemctl stop ${debianUnit} && sleep 3 && systemctl start ${debianUnit}`),
        ),
      ),
    ),
  );
}

/** How often that host's server has started without a clean shutdown as master. */
const crashRecoveries = (host: SystemdHost) =>
  host.run(
    "awk '/was interrupted; last known up|shutdown was interrupted/ { n++ } END { print n + 0 }' /var/log/postgresql/postgresql-17-main.log",
  );

cluster.step('a joint restart on all hosts at once kills no master', async (note) => {
  for (const isSlow of [false, true, false, true, false]) {
    const { master, epoch } = await cluster.untilWhole();
    await cluster.untilPermit(master, 'ready');
    const [since, recoveries] = [await master.run('date +%s.%6N'), await crashRecoveries(master)];
    if (isSlow) await cluster.slowDownShutdown(master);
    const outageMs = await cluster.outageOf(() =>
      cluster.onAll((host) => host.run(`systemctl restart pgkeeper ${debianUnit}`)),
    );
    const epochs = (await cluster.untilWhole()).epoch - epoch;
    note(`${isSlow ? 'slow' : 'quick'} shutdown: ${outageMs} ms without writes, ${epochs} new epochs`);
    assert.doesNotMatch(
      await master.run(`journalctl --since @${since} -u pgkeeper`),
      /guard-ends-server|server-crashed|server-frozen|claim-failed/,
    );
    assert.equal(await crashRecoveries(master), recoveries);
  }
});

cluster.step('a power cut of the master is a silent master, also after a restart in place', async () => {
  const { master } = await cluster.untilWhole();
  master.cutPower();
  await cluster.untilWrites(master);
  await master.powerOn();
  assert.equal(await cluster.lastReason(), 'silent-master');
});

cluster.step('systemctl stop hands over, and the server stays stopped', async () => {
  const { master, standbys } = await cluster.untilWhole();
  await master.run('systemctl stop postgresql');
  await cluster.untilWrites(master);
  await assertStaysStopped(master, standbys[0]);
  await master.run('systemctl restart pgkeeper');
  await assertStaysStopped(master, standbys[0]);
  await master.run('systemctl start postgresql');
  assert.equal(await cluster.lastReason(), 'switchover');
});

cluster.step('without handover_on_stop there is a failover, and the server stays stopped', async () => {
  const { master, standbys } = await cluster.untilWhole();
  await master.run('pgkeeper set pg_keeper.handover_on_stop=off && pg_ctlcluster 17 main stop');
  await cluster.untilWrites(master);
  await assertStaysStopped(master, standbys[0]);
  await master.run('pg_ctlcluster 17 main start');
  assert.equal(await cluster.lastReason(), 'shutdown');
  await standbys[0].run('pgkeeper set pg_keeper.handover_on_stop=on');
});

cluster.step('there is no handover in a pause', async () => {
  const { master } = await cluster.untilWhole();
  const before = await cluster.postmaster(master);
  await master.run('pgkeeper pause && systemctl stop postgresql && systemctl start postgresql');
  assert.equal(await cluster.untilWrites(), master);
  await master.run('pgkeeper resume');
  assert.notEqual(await cluster.postmaster(master), before);
  assert.match(await master.run('journalctl -u pgkeeper -n 50'), /without a handover: the cluster is paused/);
});

cluster.step('a reboot of the master is a switchover', async (note) => {
  const [switchovers, reboots]: [number[], number[]] = [[], []];
  for (let round = 0; round < 3; round++) {
    const { master } = await cluster.untilWhole();
    switchovers.push(await cluster.outageOf(() => master.run('pgkeeper switchover')));
    const { master: next, epoch } = await cluster.untilWhole();
    reboots.push(await cluster.outageOf(() => next.reboot()));
    // Without a change of master, the last reason would be that of the switchover above.
    const now = await cluster.untilWhole();
    assert.notEqual(now.master.name, next.name);
    assert.equal(now.epoch, epoch + 1);
    assert.equal(await cluster.lastReason(), 'switchover');
  }
  const ratio = (median(reboots) / median(switchovers)).toFixed(1);
  note(
    `ms without writes: switchover ${switchovers.join(', ')}; reboot ${reboots.join(', ')}; ratio of medians ${ratio}`,
  );
});

cluster.step('a reboot of all hosts', async () => {
  await cluster.onAll((host) => host.reboot());
});

cluster.step('the watchdog restarts a hung worker before its guard acts', async () => {
  const { master, epoch } = await cluster.untilWhole();
  const [worker, server] = [await workerPid(master), await cluster.postmaster(master)];
  await master.run(`kill -STOP ${worker}`);
  await until('the worker is replaced', async () => ![worker, '0'].includes(await workerPid(master)));
  await delay(restartWindowMs);
  assert.equal(await cluster.postmaster(master), server);
  assert.equal((await cluster.untilWhole()).master, master, `epoch ${epoch} has ended`);
});

cluster.step(
  'without worker_grace the watchdog follows lease_ttl, and does not fire under load',
  async () => {
    const { master } = await cluster.untilWhole();
    const watchdogIs = (text: string) =>
      until(`the watchdog time is ${text}`, async () =>
        (await master.run('systemctl show -P WatchdogUSec pgkeeper')).startsWith(text),
      );
    await watchdogIs('15s');
    await master.run('pgkeeper set pg_keeper.worker_grace=0');
    await watchdogIs('1.66');
    const workers = await cluster.onAll(workerPid);
    await master.run(
      `${asPostgres} sh -c 'pgbench -i -s 2 -q && pgbench -c 60 -j 4 -T 20 -S && pgbench -c 60 -j 4 -T 20'`,
    );
    assert.deepEqual(await cluster.onAll(workerPid), workers);
    await master.run('pgkeeper set pg_keeper.lease_ttl=3s');
    await watchdogIs('1.5');
    await master.run('pgkeeper set pg_keeper.worker_grace=60s');
  },
);

cluster.step('pgkeeper stop and start keep the master, its timeline and its epoch', async () => {
  const { master, standbys } = await cluster.untilWhole();
  const timeline = async () => (await cluster.status()).nodes.map((node) => node.timeline);
  const before = await timeline();
  await standbys[0].run('pgkeeper stop --yes');
  await delay(restartWindowMs);
  await cluster.onAll(async (host) => assert.equal((await host.attempt('pgrep -x postgres')).text, ''));
  assert.match((await master.attempt('pgkeeper status')).text, /pgkeeper start/);
  await standbys[1].run('pgkeeper start');
  assert.equal((await cluster.untilWhole()).master, master);
  assert.deepEqual([await timeline(), (await cluster.status()).pause], [before, null]);
});

cluster.step('a stopped cluster comes back with its master when its hosts boot', async () => {
  const { master } = await cluster.untilWhole();
  await master.run('pgkeeper stop --yes');
  await cluster.onAll((host) => host.reboot());
  assert.equal((await cluster.untilWhole()).master, master);
  await until('the pause has ended', async () => (await cluster.status()).pause === null);
});

test('apt remove refuses until uninstall, which leaves the server in its unit', async () => {
  const { master, standbys } = await cluster.untilWhole();
  assert.notEqual((await master.attempt('apt-get -y remove pgkeeper')).status, 0);
  for (const host of [...standbys, master]) {
    await host.run(`pgkeeper uninstall -D ${debian.data} --yes && apt-get -y remove pgkeeper`);
    assert.equal(await host.run('find /etc/systemd/system /run -maxdepth 2 -name "*pgkeeper*"'), '');
    await host.run('systemctl restart postgresql');
    await cluster.assertInUnit(host);
  }
  await cluster.untilWrites();
  await cluster.assertNothingLost(master);
});
