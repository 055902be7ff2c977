/** All hosts boot with new addresses, and the operator follows the advice of `status`. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after } from 'node:test';
import type { ClusterStatus } from '../../../src/cluster/diagnosis/cluster-status.js';
import { until } from '../../../src/testbed/until.js';
import { LoopbackCluster, succeeds } from '../../support/loopback-cluster.js';
import { SetupHost } from '../../support/setup-host.js';
import { Witness } from '../../support/witness.js';

const cluster = new LoopbackCluster();
const { n1, n2, n3 } = cluster;
const r1 = new SetupHost(cluster.folder, 'r1');
const copy = new SetupHost(cluster.folder, 'copy');
const hosts = [n1, n2, n3, r1];
const witness = await Witness.create();
after(async () => {
  await Promise.all([r1.remove(), copy.remove(), witness.remove()]);
  await cluster.remove();
});

const addressOf = (network: number, host: SetupHost): string => `127.0.${network}.${hosts.indexOf(host) + 1}`;
const replicationHostIn = (network: number): string => `127.0.${network}.101`;

function on(host: SetupHost, ...args: readonly string[]) {
  const socket = host.text('postmaster.pid').split('\n')[4];
  return host.run([...args, '-d', cluster.conninfoOf(host).replace('127.0.0.1', socket ?? '')]);
}

const statusOn = async (host: SetupHost) =>
  JSON.parse((await on(host, 'status', '--json')).out) as ClusterStatus;

function setAddress(host: SetupHost, ...args: readonly string[]) {
  return on(host, 'set-address', '-D', host.data, '--timeout', '90s', ...args);
}

const everybodyIn = (network: number): readonly string[] => [
  ...hosts.map((host) => `${host.name}=${addressOf(network, host)}`),
  `w=127.0.${network}.9`,
  ...['--replication-host', `n1=${replicationHostIn(network)}`],
];

/** On loopback the old addresses stay usable, so each server is kept from listening there. */
async function bootAll(
  network: number,
  listens = (host: SetupHost) => addressOf(network, host),
): Promise<void> {
  await witness.server.query(`alter system set listen_addresses = '127.0.0.1,127.0.${network}.9'`);
  await witness.server.stop();
  await witness.server.start();
  const boot = async (host: SetupHost): Promise<void> => {
    const addresses = [listens(host), ...(host === n1 ? [replicationHostIn(network)] : [])];
    const text = host
      .text('postgresql.conf')
      .replace(/^listen_addresses = .*/gm, `listen_addresses = '${addresses}'`);
    writeFileSync(join(host.data, 'postgresql.conf'), text);
    await host.boot();
    const logged = host.workerLog.length;
    host.startWorker();
    await until(`the worker of ${host.name} runs`, () => host.workerLog.includes('settings: T =', logged));
  };
  await Promise.all(hosts.map(boot));
}

async function untilWholeIn(network: number, rows: number): Promise<void> {
  const master = await cluster.untilWhole();
  await master.query('insert into notes values (0)');
  for (const host of hosts) {
    const hasAll = async () => (await host.query('select from notes').catch(() => [])).length === rows;
    await until(`${host.name} has every row`, hasAll, 60_000, 300);
    await until(
      `${host.name} keeps no addresses`,
      () => !existsSync(join(host.data, 'pgkeeper.addresses')),
      60_000,
    );
  }
  await until('all votes are held', async () => (await statusOn(master)).quorum.held === 4, 60_000, 500);
  const [state] = await master.query(
    'select nodes::text || voters::text as text from pgkeeper.cluster_state',
  );
  assert.deepEqual([...new Set(String(state?.text).match(/127\.0\.\d+/g))], [`127.0.${network}`]);
  assert.deepEqual(
    await master.query(`select sentence from pgkeeper.events where code = 'rejoined' and sentence ~ 'cop'`),
    [],
  );
  const status = await statusOn(master);
  assert.equal(status.pause, null);
  assert.equal(status.nodes[0]?.replication_host, replicationHostIn(network));
}

cluster.step('after a stop, the cluster comes back at new addresses with the same master', async () => {
  const place = (host: SetupHost) => ['--host', addressOf(1, host)];
  const more = ['--network', '127.0.0.0/23', '--set', 'pg_keeper.startup_grace=10s'];
  await succeeds(cluster.init(...place(n1), ...more, '--replication-host', replicationHostIn(1)));
  n1.startWorker();
  for (const host of [n2, n3, r1]) {
    const from = ['--from', `${addressOf(1, n1)}:${cluster.portOf(n1)}`];
    await succeeds(cluster.join(host, ...place(host), ...from, ...(host === r1 ? ['--replica'] : [])));
    host.startWorker();
  }
  await cluster.untilWhole();
  await witness.server.query(`alter system set listen_addresses = '127.0.0.1,127.0.1.9'`);
  await witness.server.stop();
  await witness.server.start();
  await succeeds(
    on(n1, 'add-witness', 'w', `${witness.conninfo.replace('127.0.0.1', '127.0.1.9')} password=unused`),
  );
  await n1.query('create table notes (n int); insert into notes values (1)');
  await succeeds(on(n1, 'stop', '--yes'));
  for (const host of hosts) {
    await host.switchOff();
  }
  execFileSync('cp', ['-a', n3.data, copy.data]);
  // On loopback, every connection comes from 127.0.0.1. The old rules must not cover it.
  for (const host of hosts)
    writeFileSync(
      join(host.data, 'pg_hba.conf'),
      host.text('pg_hba.conf').replaceAll('127.0.0.0/23', '127.0.1.0/24'),
    );
  writeFileSync(join(n2.data, 'pg_hba.conf'), `host all app ${addressOf(1, n1)}/32 reject\n`, { flag: 'a' });
  await bootAll(2, (host) => (host === n3 ? '127.0.0.99' : addressOf(2, host)));

  const advice = (await statusOn(n1)).warnings.join('\n');
  assert.match(advice, /pgkeeper set-address NAME=ADDRESS \.\.\. on each host/);
  assert.doesNotMatch(advice, /UPDATE|_info/);

  await witness.server.query('create role pgkeeper login in role pg_monitor');
  for (const [args, code, pattern] of [
    [['n9=127.0.2.1'], 2, /no server is called n9/],
    [['n2=127.0.2.300'], 2, /is not a name with the address/],
    [['n1=127.0.2.1'], 2, /--replication-host n1=ADDRESS/],
    [[`n2=${addressOf(2, r1)}:${cluster.portOf(r1)}`], 4, /is not n2: it is r1/],
    [[`n2=127.0.0.1:${witness.server.port}`], 4, /is not n2: it has another system identifier/],
  ] as const) {
    const outcome = await setAddress(n1, ...args);
    assert.equal(outcome.code, code, outcome.err);
    assert.match(outcome.out + outcome.err, pattern);
    assert.equal(existsSync(join(n1.data, 'pgkeeper.addresses')), false);
  }

  const second = await succeeds(setAddress(n2, ...everybodyIn(2)));
  assert.match(second.out, /this host has the new addresses.*run the same command/s);
  assert.match(second.err, /an old address remains in .*pg_hba.conf, line \d+ has 127.0.1.1\/32/);
  assert.match(n2.text('pg_hba.conf'), /^host replication pgkeeper 127.0.0.0\/8 scram-sha-256$/m);
  assert.match(
    (await succeeds(setAddress(n3, ...everybodyIn(2)))).err,
    /set listen_addresses to '.*127.0.2.3'/,
  );
  await succeeds(setAddress(r1, ...everybodyIn(2)));
  const { state, master, waiting } = JSON.parse(
    (await succeeds(setAddress(n1, '--json', ...everybodyIn(2)))).out,
  );
  assert.deepEqual({ state, master, waiting }, { state: 'recorded', master: 'n1', waiting: [] });
  await untilWholeIn(2, 2);
});

cluster.step('a copy of a node that still runs is refused', async () => {
  const own = "listen_addresses = '127.0.3.3'\nunix_socket_directories = ''\n";
  writeFileSync(join(copy.data, 'postgresql.auto.conf'), own);
  rmSync(join(copy.data, 'postmaster.opts'));
  await copy.boot();
  const { code, err } = await setAddress(n1, 'n3=127.0.3.3');
  await copy.remove();
  assert.equal(code, 4);
  assert.match(err, /is a copy of n3, which still runs at 127.0.2.3/);
});

cluster.step(
  'after a crash, a majority goes back to the first addresses, and the old master follows later',
  async () => {
    await n1.query('insert into notes values (2)');
    await Promise.all(hosts.map((host) => host.switchOff()));
    await bootAll(1, (host) => (host === n1 ? '127.0.0.99' : addressOf(1, host)));
    for (const host of [n2, n3, r1]) await succeeds(setAddress(host, ...everybodyIn(1)));
    const isWritable = async (host: SetupHost) =>
      (await host.query('select where not pg_is_in_recovery()')).length > 0;
    await until('a standby is promoted', async () => (await isWritable(n2)) || isWritable(n3), 120_000, 500);
    assert.match(
      (await succeeds(setAddress(n1, ...everybodyIn(1)))).out,
      /the registry has the new addresses/,
    );
    await untilWholeIn(1, 4);
  },
);
