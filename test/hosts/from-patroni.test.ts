/** Moves Debian's Patroni to pgkeeper under a client behind HAProxy, goes back, and moves again through a partition. */

import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { until } from '../../src/testbed/until.js';
import {
  installPatroni,
  openSession,
  patronictl,
  patroniFile,
  startProxy,
  untilMembers,
  watchRoleCheck,
} from '../support/debian-patroni.js';
import { asPostgres, debian, debianData, PackagedCluster } from '../support/packaged-cluster.js';
import { assertRowsPresent } from '../support/safety.js';
import type { SystemdHost } from '../support/systemd-hosts.js';

const cluster = new PackagedCluster();
cluster.asynchronous = 1;
after(() => cluster.end());

const hosts = () => cluster.hosts as [SystemdHost, SystemdHost, SystemdHost];
const move = `--from-patroni ${patroniFile} --password-file /srv/share/password`;
const postmasters = () => cluster.onAll((host) => cluster.postmaster(host));
const slotsOn = async (host: SystemdHost) =>
  (
    await cluster.query(host, "select slot_name from pg_replication_slots where slot_name !~ '^pgkeeper_'")
  ).map((row) => row.slot_name);
/** The commands that the last join has printed. */
let wayBack: readonly string[] = [];

test('Patroni runs with hyphenated names, tags and strict mode, and has had a failover', async () => {
  await cluster.boot('new', [debian, debian, debian], 'pg-');
  const [first, second, third] = hosts();
  await installPatroni(cluster.hosts, [
    '  callbacks: {on_role_change: /bin/true}',
    '',
    'tags: {nofailover: true, nosync: true, noloadbalance: true}',
  ]);
  await untilMembers(first, 'leader sync_standby replica');
  await cluster.startWriter(first);
  await first.run(`${patronictl} failover --candidate pg-2 --force && echo secret > /srv/share/password`);
  await untilMembers(second, 'sync_standby leader replica');
  await startProxy(third, cluster.hosts);
});

test('plain init refuses, and so does a move without consent', async () => {
  const [, leader] = hosts();
  const files = 'cat /etc/postgresql/15/main/* 2>/dev/null | md5sum; ls /etc/systemd/system';
  const before = await leader.run(files);
  const plain = await leader.attempt(`pgkeeper init -D ${debianData} --name pg-2`);
  assert.equal(plain.status, 4, plain.text);
  assert.match(plain.text, /systemctl disable --now patroni@15-main\.service/);
  assert.match(
    (await leader.attempt(`${asPostgres} pgkeeper check -D ${debianData}`)).text,
    /Patroni manages this server/,
  );
  await leader.run('systemctl mask postgresql@15-main');
  assert.match((await leader.attempt(`pgkeeper init ${move} --accept-losses`)).text, /is masked/);
  await leader.run('systemctl unmask postgresql@15-main');
  const unagreed = await leader.attempt(`pgkeeper init ${move}`);
  assert.equal(unagreed.status, 4, unagreed.text);
  assert.match(unagreed.text, /Lost:.*slot barman.*noloadbalance of pg-3/s);
  assert.equal(await leader.run(files), before);
  assert.doesNotMatch(await leader.run(`${patronictl} list`), /Maintenance/);
});

cluster.step(
  'three commands move it, without a restart and without an error for the client',
  async (note) => {
    const [first, leader, third] = hosts();
    // A unit that would kill the server with Patroni, and start Patroni again.
    await first.run(`cd /etc/systemd/system && mkdir patroni@15-main.service.d &&
      printf '[Service]\\nKillMode=mixed\\nRestart=always\\nLimitNOFILE=8192\\n' > patroni@15-main.service.d/own.conf && systemctl daemon-reload`);
    const before = await postmasters();
    const endSession = await openSession(third);
    const checks = [watchRoleCheck(leader, '/primary'), watchRoleCheck(first, '/replica')];
    note(await leader.run(`pgkeeper init ${move} --accept-losses`));
    assert.match(await first.run(`pgkeeper join ${move} --accept-losses`), /LimitNOFILE/);
    const last = await third.run(`pgkeeper join ${move} --accept-losses`);
    // The first step after Patroni's pause stores the password.
    const pausedAt = Number(await leader.run('stat -c %.3Y ~postgres/.pgkeeper/*.pgpass'));
    const resumed = await leader.run('journalctl -u pgkeeper -o short-unix | grep cluster-resumed');
    const seconds = (Number.parseFloat(resumed) - pausedAt).toFixed(1);
    note(last);
    assert.equal((await cluster.json(leader, 'status')).pause, null);
    // HAProxy would end the session within this time.
    await delay(10_000);
    const [session, deadMs] = [await endSession(), checks.map((end) => end())];
    note(
      `no failover for ${seconds} s; REST port dead for ${deadMs.join(' and ')} ms; longest commit ${session.longestMs} ms`,
    );
    assert.deepEqual(session.errors, []);
    assertRowsPresent(session.rows, await cluster.query(leader, 'select id from proxied'), leader.name);
    assert.deepEqual(await postmasters(), before);
    const left =
      "pgrep -af '[b]in/patroni'; ls /etc/systemd/system/multi-user.target.wants /run/systemd/system | grep patroni@";
    assert.deepEqual(await cluster.onAll(async (host) => (await host.attempt(left)).text), ['', '', '']);
    wayBack = last.slice(last.indexOf('To go back')).match(/(?<=^ {2}).*$/gm) ?? [];
  },
  { inUnits: false },
);

cluster.step(
  'after pgkeeper restart, check finds no problem, and the settings are those of Patroni',
  async (note) => {
    const before = await postmasters();
    await hosts()[2].run('systemctl mask postgresql@15-main');
    for (const command of ['check', 'restart'])
      assert.match((await hosts()[2].attempt(`pgkeeper ${command}`)).text, /would not start again.*masked/s);
    assert.deepEqual(await postmasters(), before);
    await hosts()[2].run('systemctl unmask postgresql@15-main');
    note(await hosts()[0].run('pgkeeper restart'));
    const { master } = await cluster.untilWhole();
    for (const host of cluster.hosts) {
      const check = await host.run('pgkeeper check');
      assert.match(check, /\b0 problems/);
      assert.doesNotMatch(check.replace(/cause\s+is\s+patroni_metrics/, ''), /patroni/i);
      if (host === master) note(check);
      await until(`${host.name} has only the slot barman`, async () => `${await slotsOn(host)}` === 'barman');
      assert.deepEqual(
        await cluster.query(host, "select name from pg_settings where source = 'command line'"),
        [],
      );
    }
    const status = await cluster.json(master, 'status');
    assert.deepEqual([status.cluster_name, status.sync_mode], ['15-main', 'strict']);
    assert.deepEqual(await cluster.query(hosts()[2], 'show pg_keeper.priority'), [
      { 'pg_keeper.priority': '0' },
    ]);
    assert.ok(!status.sync_set.members.includes('pg-3'));
  },
);

cluster.step('a power cut of the master is a failover, and its host boots without Patroni', async () => {
  const { master } = await cluster.untilWhole();
  master.cutPower();
  const isPromoted = (host: SystemdHost) => cluster.query(host, 'select where not pg_is_in_recovery()');
  const next = hosts().find(({ name }) => name !== master.name && name !== 'pg-3') as SystemdHost;
  await until(`${next.name} is promoted`, async () => (await isPromoted(next)).length === 1, 60_000);
  await master.powerOn();
  await cluster.untilWhole();
  assert.equal((await master.attempt("pgrep -f '[b]in/patroni'")).text, '');
});

test('the printed way back gives the cluster to Patroni again', async (context) => {
  const { master, standbys } = await cluster.untilWhole();
  const [onEach = '', resume = '', leaveUnit = ''] = wayBack;
  const endSession = await openSession(hosts()[2]);
  const endCheck = watchRoleCheck(master, '/primary');
  for (const host of [master, ...standbys]) await host.run(onEach);
  const roles = cluster.hosts.map(({ name }) =>
    name === master.name ? 'leader' : name === 'pg-3' ? 'replica' : 'sync_standby',
  );
  await untilMembers(master, roles.join(' '));
  await master.run(resume);
  await cluster.untilWrites();
  const session = await endSession();
  context.diagnostic(
    `REST port dead for ${endCheck()} ms; longest commit ${session.longestMs} ms; errors: ${session.errors}`,
  );
  await cluster.assertNothingLost(master);
  await until(
    'both standbys stream as Patroni has set them up',
    async () => {
      const streams = await cluster.query(
        master,
        "select from pg_stat_replication where usename = 'replicator'",
      );
      return streams.length === 2;
    },
    60_000,
  );
  const third = hosts()[2];
  const before = await cluster.postmaster(third);
  await third.run(leaveUnit);
  await until(
    'Patroni has started that server',
    async () => (await cluster.postmaster(third)) !== before,
    60_000,
    500,
  );
  await untilMembers(master, roles.join(' '));
});

cluster.step(
  'a partition between the joins promotes nobody',
  async () => {
    const leader = await cluster.untilWrites();
    const [second, third] = cluster.hosts.filter((host) => host !== leader) as [SystemdHost, SystemdHost];
    await leader.run(`pgkeeper init ${move} --accept-losses`);
    assert.match(await second.run(`pgkeeper join ${move} --accept-losses`), /Failover is paused/);
    leader.setLink('down');
    // This is longer than T, and than Patroni's ttl.
    await delay(40_000);
    for (const host of [second, third])
      assert.deepEqual(await cluster.query(host, 'select pg_is_in_recovery()'), [
        { pg_is_in_recovery: true },
      ]);
    leader.setLink('up');
    assert.equal(await cluster.untilWrites(), leader);
    await third.run(`pgkeeper join ${move} --accept-losses`);
    assert.equal((await cluster.json(leader, 'status')).pause, null);
  },
  { inUnits: false },
);

test('a member whose configuration lies outside its data starts in its new unit', async () => {
  const [host] = hosts();
  const config = {
    ...{ scope: 'e1', name: 'apart', etcd3: { host: `${host.host}:2379` }, watchdog: { mode: 'off' } },
    restapi: { listen: `${host.host}:8009` },
    bootstrap: { dcs: {}, initdb: ['no-sync'] },
    postgresql: {
      ...{
        listen: `${host.host}:5440`,
        data_dir: '/var/lib/postgresql/apart',
        config_dir: '/var/lib/postgresql/conf',
        bin_dir: '/usr/lib/postgresql/15/bin',
      },
      authentication: {
        superuser: { username: 'postgres' },
        replication: { username: 'replicator', password: 'x' },
      },
      pg_hba: ['local all all trust', 'host all postgres all trust'],
      pg_ident: ['none a b'],
    },
  };
  const psql = (sql: string) => host.run(`${asPostgres} psql -p 5440 -Atc '${sql}'`);
  await host.run(`echo '${JSON.stringify(config)}' > /etc/apart.yml && ${asPostgres} sh -c 'cd ~postgres && mkdir conf && cd conf && touch postgresql.conf pg_hba.conf pg_ident.conf' &&
    printf '[Service]\\nUser=postgres\\nKillMode=process\\nExecStart=/usr/bin/patroni /etc/apart.yml\\n' > /etc/systemd/system/apart.service && systemctl start apart`);
  await until('Patroni leads', async () => (await fetch(`http://${host.host}:8009/primary`)).ok, 60_000, 500);
  await psql('alter system set max_connections = 40');
  await host.run(
    'pgkeeper init --from-patroni /etc/apart.yml --password-file /srv/share/password --accept-losses',
  );
  await host.run(`${asPostgres} pgkeeper restart -p 5440 --in-place`);
  assert.match(await host.run('systemctl is-active postgresql-pgkeeper'), /^active/);
  assert.match(await psql('show max_connections'), /^100$/m);
});
