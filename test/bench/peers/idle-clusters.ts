/** The six clusters of the case `rest`. Behind proxies, each host has an HAProxy and a PgBouncer. */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { PostgresInstallation } from '../../../src/process/find-postgres.js';
import { freePort } from '../../../src/testbed/free-port.js';
import { until } from '../../../src/testbed/until.js';
import { ConfiguredProxy } from '../../support/configured-proxy.js';
import { gateFolder } from '../../support/gate-module.js';
import { host } from '../../support/managed-servers.js';
import { PatroniCluster } from '../../support/patroni.js';
import { lastRelease, type ReleasedProgram } from '../../support/released-program.js';
import { makeThrowAwayCertificate } from '../../support/server-certificate.js';
import { startProxies } from '../client-path.js';
import type { Site } from '../site.js';
import { allFinished, type Contender } from './contender.js';
import { PatroniContender } from './patroni.js';
import { PgkeeperContender } from './pgkeeper.js';

export const countingSettings = { shared_preload_libraries: 'pg_stat_statements', log_connections: 'on' };

export interface IdleCluster {
  readonly name: string;
  readonly contender: Contender;
  readonly proxyPids: readonly number[];
}

/** A port for the leader and one for the standbys, with a role check in each of Patroni's loops, and a pool. */
async function startPatroniProxies(cluster: PatroniCluster): Promise<readonly number[]> {
  const pids: number[] = [];
  for (const { folder, installation } of cluster.servers) {
    const [write, read, pool] = [await freePort(host), await freePort(host), await freePort(host)];
    const servers = cluster.servers.map(
      ({ name, port }) =>
        `  server ${name} ${host}:${port} check inter 1s port ${cluster.apis.get(name)?.port}`,
    );
    const section = (role: string, port: number) =>
      [`listen ${role}`, `  bind ${host}:${port}`, `  option httpchk HEAD /${role}`, ...servers].join('\n');
    const timeouts = ['connect 1s', 'client 1h', 'server 1h'].map((one) => `  timeout ${one}`).join('\n');
    const sections = [
      'global\n  maxconn 1000',
      `defaults\n${timeouts}`,
      section('primary', write),
      section('replica', read),
    ];
    writeFileSync(join(folder, 'haproxy.cfg'), `${sections.join('\n')}\n`);
    writeFileSync(
      join(folder, 'pgbouncer.ini'),
      `[databases]\n* = host=${host} port=${write} user=postgres\n[pgbouncer]\nlisten_addr = ${host}\nlisten_port = ${pool}\nunix_socket_dir =\nauth_type = any\n`,
    );
    for (const { pid } of [
      cluster.start(folder, 'haproxy-13', '-db', '-f', 'haproxy.cfg'),
      cluster.start(folder, 'pgbouncer-13', 'pgbouncer.ini'),
    ])
      pids.push(pid ?? 0);
    const psql = [
      join(installation.binDirectory, 'psql'),
      '-Xh',
      host,
      '-p',
      String(pool),
      '-c',
      'select',
    ] as const;
    await until("Patroni's pool takes a client", () => cluster.run({ folder }, ...psql));
  }
  return pids;
}

/** In this order: pgkeeper, Patroni's tightest and its default timers, the first two behind proxies and with TLS, and the last release. */
export async function withIdleClusters(
  site: Site,
  installation: PostgresInstallation,
  release: ReleasedProgram,
  work: (clusters: readonly IdleCluster[]) => Promise<void>,
): Promise<void> {
  const [tight, usual, proxied] = [1, 2, 3].map(() => new PatroniCluster(installation)) as [
    PatroniCluster,
    PatroniCluster,
    PatroniCluster,
  ];
  const proxies = await Promise.all([1, 2, 3].map(() => ConfiguredProxy.create()));
  const hasGate = gateFolder(installation) !== null;
  const withTls = { ...countingSettings, ...makeThrowAwayCertificate(proxied.folder) };
  const alone = (contender: Contender): IdleCluster => ({ name: contender.name, contender, proxyPids: [] });
  const behind = (contender: Contender, proxyPids: readonly number[]): IdleCluster => ({
    name: `${contender.name}, with proxies and TLS`,
    contender,
    proxyPids,
  });
  const createAll = () =>
    allFinished([
      site
        .installed({ hasGate, settings: countingSettings })
        .then((one) => alone(new PgkeeperContender(one))),
      PatroniContender.create('Patroni, tightest timers', tight, countingSettings).then(alone),
      PatroniContender.create('Patroni, default timers', usual, countingSettings).then(alone),
      site.installed({ hasGate, settings: withTls }).then(async (cluster) => {
        await startProxies(cluster, proxies);
        return behind(
          new PgkeeperContender(cluster),
          proxies.flatMap(({ pids }) => pids),
        );
      }),
      PatroniContender.create('Patroni, tightest timers', proxied, withTls).then(async (contender) =>
        behind(contender, await startPatroniProxies(proxied)),
      ),
      site
        .installed({ hasGate, settings: countingSettings, release })
        .then((one) => ({ ...alone(new PgkeeperContender(one)), name: `pgkeeper ${lastRelease}` })),
    ]);
  try {
    await tight.during(() => usual.during(() => proxied.during(() => createAll().then(work))));
  } finally {
    for (const proxy of proxies) proxy.remove();
  }
}
