/** `systemctl stop pgkeeper` on the master of a cluster from `init` and `join`. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { asPostgres, debian, PackagedCluster } from '../support/packaged-cluster.js';

const cluster = new PackagedCluster();
after(() => cluster.end());

cluster.step('init and join', () => cluster.install('new', [debian, debian, debian]));

cluster.step('a stop hands over despite a slow shutdown, and leaves a standby that streams', async () => {
  const { master } = await cluster.untilWhole();
  await cluster.slowDownShutdown(master);
  await master.run('systemctl stop pgkeeper');
  assert.equal(
    await master.run(`cd /; ${asPostgres} psql -Atc 'select status from pg_stat_wal_receiver'`),
    'streaming',
  );
  await cluster.untilWrites(master);
  await cluster.assertInUnit(master);
  assert.doesNotMatch(await master.run('journalctl -u pgkeeper'), /guard-ends-server|lease-lapsed|timed out/);
  await master.run('systemctl start pgkeeper');
  assert.equal(await cluster.lastReason(), 'switchover');
});

cluster.step('a restart, and a stop during a pause, leave the master in place', async () => {
  const { master } = await cluster.untilWhole();
  const postmaster = await cluster.postmaster(master);
  await master.run('systemctl restart pgkeeper && pgkeeper pause && systemctl stop pgkeeper');
  await delay(7000);
  await master.run('systemctl start pgkeeper && pgkeeper resume');
  assert.equal((await cluster.untilWhole()).master, master);
  assert.equal(await cluster.postmaster(master), postmaster);
});

cluster.step(
  'without worker_grace, if no node can take over, the worker says so and the guard acts',
  async () => {
    const { master, standbys } = await cluster.untilWhole();
    await master.run('pgkeeper set pg_keeper.worker_grace=0');
    await cluster.untilPermit(master, 'none');
    for (const host of [...standbys, master]) await host.run('systemctl stop pgkeeper');
    for (const host of standbys) await host.run('systemctl start pgkeeper');
    await master.run('timeout 30 sh -c "while pgrep -x postgres; do sleep 0.2; done"');
    await cluster.untilWrites(master);
    assert.match(
      await master.run('journalctl -u pgkeeper'),
      /the worker stops without a handover: no standby/,
    );
    await master.run('systemctl start pgkeeper');
    await cluster.untilWhole();
  },
);
