/** Creates the clusters of one benchmark case, and removes them afterwards. */

import { replicationLimits } from '../../src/host/machine/server-settings.js';
import { shortRetryInterval } from '../../src/postgres/voting/observation.js';
import type { PostgresInstallation } from '../../src/process/find-postgres.js';
import { type ClusterOptions, makeServers, TestCluster } from '../../src/testbed/cluster.js';
import { until } from '../../src/testbed/until.js';
import { createWritesTable, Writer } from '../../src/testbed/writer.js';
import { atExit } from '../support/at-exit.js';
import { program } from '../support/command-line.js';
import type { GateOption } from '../support/default-gate.js';
import { FaultScene } from '../support/fault-scene.js';
import { gateFolder, gateSettings, whyNoGate } from '../support/gate-module.js';
import { Hosts } from '../support/hosts.js';
import { InstalledCluster } from '../support/installed-cluster.js';
import { preparedServers } from '../support/prepared-servers.js';
import type { ReleasedProgram } from '../support/released-program.js';
import { addReplica, untilReplicasStream } from './replicas.js';

export interface Layout extends GateOption {
  /** Default: 3. */
  readonly nodes?: number;
  readonly replicas?: number;
  /** T is three times as long. Default: 1 s. */
  readonly keepaliveMs?: number;
  /** The round trip between two nodes. The client's is half of it. Default: all nodes are on loopback. */
  readonly roundTripMs?: number;
  /** Puts each node on the host of its name. The caller creates and removes them. */
  readonly hosts?: Hosts;
  /** Extra settings for every server. */
  readonly settings?: Readonly<Record<string, string>>;
  /** Takes the workers, the SQL objects and the gate of that release. */
  readonly release?: ReleasedProgram;
}

/** For `WithPgkeeper` on a cluster from `init`, whose T is 5 s. */
export const initTimes: Layout = { keepaliveMs: 5000 / 3 };

export const keepaliveMsOf = ({ keepaliveMs = 1000 }: Layout): number => keepaliveMs;

const namesOf = ({ nodes = 3 }: Layout) => Array.from({ length: nodes }, (_, i) => `n${i + 1}`);

export class Site {
  readonly #installation: PostgresInstallation;
  readonly #clusters: TestCluster[] = [];
  readonly #hosts: Hosts[] = [];
  readonly #scenes: FaultScene[] = [];
  readonly #writers: Writer[] = [];

  constructor(installation: PostgresInstallation) {
    this.#installation = installation;
    atExit(() => {
      for (const cluster of this.#clusters) cluster.removeNow();
      for (const hosts of this.#hosts) hosts.remove();
    });
  }

  /** A settled cluster with workers, auto_sync, the gate and worker_grace. n1 is its master. */
  async managed(layout: Layout = {}): Promise<TestCluster> {
    const cluster = await this.#cluster(layout, {
      keepaliveTime: `${keepaliveMsOf(layout)}ms`,
      settings: {
        'pg_keeper.auto_sync': 'on',
        ...(layout.gate === false
          ? {}
          : { 'pg_keeper.worker_grace': '60s', ...this.#gateOf(layout.release) }),
        ...(layout.replicas === undefined ? {} : replicationLimits),
        ...layout.settings,
      },
      ...(layout.replicas === undefined ? {} : { makeServers }),
      ...(layout.release && { makeServers, release: layout.release, program: layout.release.path }),
    });
    await cluster.create();
    const standbys = namesOf(layout).length - 1;
    const sql = `select from pgkeeper.cluster_state where cardinality(sync_members) = $1 and sync_needed = $1 / 2`;
    await until(
      'auto_sync has all standbys',
      async () => (await cluster.node('n1').server.poll(sql, [standbys])).length > 0,
    );
    for (let i = 1; i <= (layout.replicas ?? 0); i++) await addReplica(cluster, `r${i}`);
    await untilReplicasStream(cluster.node('n1'));
    await createWritesTable(cluster.node('n1').server);
    return cluster;
  }

  /** Three nodes from `init` and `join`, with sync on. n1 is the master, and has every vote. */
  async installed({
    hasGate,
    release,
    settings = {},
  }: Pick<Layout, 'settings' | 'release'> & { readonly hasGate: boolean }): Promise<TestCluster> {
    const installation = this.#installation;
    const libraries = ['pg_keeper', settings['shared_preload_libraries'] ?? []].flat().join();
    const cluster = new InstalledCluster({
      nodes: 3,
      installation,
      program: release?.path ?? program,
      syncNames: 'ANY 1 (*)',
      gate: hasGate,
      settings: hasGate
        ? { ...settings, ...this.#gateOf(release), shared_preload_libraries: libraries }
        : settings,
    });
    this.#clusters.push(cluster);
    await cluster.create();
    await createWritesTable(cluster.node('n1').server);
    return cluster;
  }

  /** The servers of `managed` without workers. They retry streaming as often as pgkeeper makes them in a failover. */
  async unmanaged(layout: Layout = {}): Promise<TestCluster> {
    const names = namesOf(layout);
    const cluster = await this.#cluster(layout, {
      settings: {
        wal_retrieve_retry_interval: shortRetryInterval,
        ...layout.settings,
      },
      ...(layout.settings && { makeServers }),
    });
    await cluster.options.makeServers?.(cluster, names);
    for (const { server } of cluster.nodes)
      await server.changeSettings({ synchronous_standby_names: `ANY 1 (${names.join(', ')})` });
    await createWritesTable(cluster.node('n1').server);
    return cluster;
  }

  /** Three hosts as in the fault suite, each with a client of its own, and with synchronous replication. */
  async scene(): Promise<FaultScene> {
    const scene = new FaultScene({
      nodes: 3,
      syncNames: 'ANY 1 (n1, n2, n3)',
      installation: this.#installation,
    });
    this.#scenes.push(scene);
    await scene.create();
    return scene;
  }

  /** Starts a client that writes to the master of `cluster`, with a pause of 5 ms after each write. */
  startWriter(cluster: TestCluster): Writer {
    // A client that writes lists only the nodes, because a replica never becomes master.
    const servers = cluster.nodes.slice(0, cluster.options.nodes).map(({ server }) => server);
    // The lower ids are those of the clients of a pool.
    const writer = new Writer({ servers, number: this.#writers.length + 3, pauseMs: 5 });
    this.#writers.push(writer);
    writer.start();
    return writer;
  }

  /** Changes the round trip of a cluster that was created with one. */
  async setRoundTrip(roundTripMs: number): Promise<void> {
    // A round trip crosses the links of two hosts, each in both directions.
    for (const hosts of this.#hosts)
      for (const name of hosts.names) await hosts.slow(name, { delayMs: roundTripMs / 4 });
  }

  /** The last log lines of every cluster, for the report of a failed case. */
  logs(): string {
    return [...this.#clusters, ...this.#scenes.map(({ cluster }) => cluster)]
      .map((cluster) => cluster.logs(40))
      .join('\n\n');
  }

  async clear(): Promise<void> {
    for (const writer of this.#writers.splice(0)) await writer.stop();
    for (const cluster of this.#clusters) await cluster.remove();
    this.#clusters.length = 0;
    for (const scene of this.#scenes.splice(0)) await scene.remove();
    for (const hosts of this.#hosts.splice(0)) hosts.remove();
  }

  #gateOf(release?: ReleasedProgram): Record<string, string> {
    const folder = gateFolder(this.#installation, release?.extension);
    if (folder === null) throw new Error(whyNoGate);
    return gateSettings(folder);
  }

  async #cluster(layout: Layout, options: Partial<ClusterOptions>): Promise<TestCluster> {
    const names = namesOf(layout);
    const hosts =
      layout.roundTripMs === undefined
        ? (layout.hosts ?? null)
        : await this.#slowHosts(names, layout.roundTripMs);
    const cluster = new TestCluster({
      nodes: names.length,
      installation: this.#installation,
      program,
      ...preparedServers(),
      ...(hosts === null ? {} : { placeOf: (name) => hosts.placeOf(name) }),
      ...options,
    });
    this.#clusters.push(cluster);
    return cluster;
  }

  async #slowHosts(names: readonly string[], roundTripMs: number): Promise<Hosts> {
    const hosts = new Hosts(names);
    this.#hosts.push(hosts);
    hosts.create();
    await this.setRoundTrip(roundTripMs);
    return hosts;
  }
}
