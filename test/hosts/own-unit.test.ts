/** Servers that `init` and `join` create below /usr/local, in the unit that they write. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { until } from '../../src/testbed/until.js';
import { PackagedCluster, usrLocal } from '../support/packaged-cluster.js';

const cluster = new PackagedCluster();
after(() => cluster.end());

cluster.step('init and join', () => cluster.install('new', [usrLocal, usrLocal, usrLocal]));

cluster.step('the worker can fence, copy and start a crashed master', async () => {
  const { master } = await cluster.untilWhole();
  await master.run(`chmod 0 /usr/lib/postgresql/15/bin/pg_rewind; pkill -STOP -f '[w]alsender'
    cd /; sudo -u postgres psql -c 'set synchronous_commit = local' -c 'create table lost ()'; pkill -9 -x postgres`);
  await cluster.untilWrites(master);
  await until(
    'it is copied',
    async () => /fresh copy/.test(await master.run('journalctl -u pgkeeper')),
    120_000,
  );
});

cluster.step('reload, restart and stop do what they say', async () => {
  const { master, epoch } = await cluster.untilWhole();
  await master.run(
    `echo 'work_mem = 7MB' >> ${usrLocal.data}/postgresql.conf; systemctl reload ${usrLocal.unit}`,
  );
  await until(
    'the value is in force',
    async () => (await cluster.query(master, 'show work_mem'))[0].work_mem === '7MB',
  );
  const before = await cluster.postmaster(master);
  await master.run(`systemctl restart ${usrLocal.unit}`);
  await cluster.untilWrites();
  assert.equal((await cluster.untilWhole()).epoch, epoch);
  assert.notEqual(await cluster.postmaster(master), before);
  await master.run(`systemctl stop ${usrLocal.unit}`);
  await cluster.untilWrites(master);
  await delay(3000);
  assert.equal((await master.attempt('pgrep -x postgres')).text, '');
  await master.run(`systemctl start ${usrLocal.unit}`);
  assert.equal(await cluster.lastReason(), 'switchover');
});

for (const units of [`pgkeeper ${usrLocal.unit}`, `${usrLocal.unit} pgkeeper`])
  cluster.step(`a slow shutdown stays a restart in place: systemctl restart ${units}`, () =>
    cluster.assertJointRestartInPlace(`systemctl restart ${units}`),
  );

cluster.step('a reboot of the master is a switchover', async () => {
  const { master, epoch } = await cluster.untilWhole();
  await master.reboot();
  const now = await cluster.untilWhole();
  assert.notEqual(now.master.name, master.name);
  assert.deepEqual([now.epoch, await cluster.lastReason()], [epoch + 1, 'switchover']);
});

cluster.step('pgkeeper stop and start find the data directory', async () => {
  const { master, standbys } = await cluster.untilWhole();
  await master.run('pgkeeper stop --yes');
  await standbys[0].run('pgkeeper start');
  assert.equal((await cluster.untilWhole()).master, master);
});
