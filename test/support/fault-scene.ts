/**
 * A cluster for fault tests: each node is a separate host with a local client. It records which server
 * acknowledged each row, and when. The cluster is restored to health between cases.
 */

import { cpSync, existsSync } from 'node:fs';
import { basename, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import type { Explanation } from '../../src/cli/commands/explain.js';
import { type ClusterOptions, TestCluster, type TestNode } from '../../src/testbed/cluster.js';
import { killProcessesIn } from '../../src/testbed/leftovers.js';
import { TestServer } from '../../src/testbed/server.js';
import { until } from '../../src/testbed/until.js';
import { type Acknowledged, auditRows, createWritesTable } from '../../src/testbed/writer.js';
import { followAdvice, forecastOn } from './advice.js';
import { atExit } from './at-exit.js';
import { ClientBeside } from './client-beside.js';
import { program } from './command-line.js';
import { type GateOption, withDefaultGate } from './default-gate.js';
import { failoverTimeMs, installation, keepaliveMs, leaseTtlMs, untilAllVote } from './failover-cluster.js';
import { PrimaryProbe } from './fault-primaries.js';
import { type ClusterFacts, type Prediction, type ToldEvent, toldBy } from './fault-record.js';
import { killGuards, losePower, signalGuardsIn } from './guards.js';
import { HostNames, hostNameOf } from './host-names.js';
import { Hosts } from './hosts.js';
import { InstalledCluster } from './installed-cluster.js';
import { preparedServers } from './prepared-servers.js';

export const facts: ClusterFacts = {
  postgres: installation.version,
  node: process.versions.node,
  failoverTimeMs,
  leaseTtlMs,
};

export interface SceneOptions extends Partial<ClusterOptions>, GateOption {
  readonly nodes: number;
  readonly syncNames: string;
  /** `init` and `join` set the nodes up. */
  readonly isInstalled?: boolean;
  /** They register the nodes by name. */
  readonly hasNames?: boolean;
  /** Starts the HTTP listeners, and asks every node for /primary throughout. */
  readonly asksPrimary?: boolean;
  /** Makes the clients this many times slower, so that those of many hosts do not take all the CPU. */
  readonly clientSlowdown?: number;
  /** The zone of each node. An entry for `w` adds a witness. A packet takes 10 ms between two zones. */
  readonly zones?: Readonly<Record<string, string>>;
  /** Runs before the first server is created. `folder` will contain one subfolder per node. */
  readonly prepare?: (folder: string) => void;
  /** Runs after the last process has exited. */
  readonly dismantle?: (folder: string) => void;
}

/** The retry interval is the recommended one. The debug level also logs repeated decisions. */
const sceneSettings = { wal_retrieve_retry_interval: '500ms', 'pg_keeper.log_level': 'debug' };
const httpPort = 8008;
const recoveryTimeoutMs = 90_000;

export class FaultScene {
  readonly options: SceneOptions;
  readonly hosts: Hosts;
  readonly names: HostNames;
  readonly cluster: TestCluster;
  readonly clients = new Map<string, ClientBeside>();
  readonly primaries = new PrimaryProbe();
  /** When the current case injected its fault, as performance.now(). */
  since = 0;
  #master: TestNode | null = null;
  #witness: TestServer | null = null;
  #lastEvent = 0;
  #decided = new Map<string, number>();
  /** Rows lost with synchronous replication off that an earlier case has already counted. */
  readonly #writtenOff = new Set<number>();
  #removed = false;
  /** Set by `crashMaster`: what `explain` said before, and when the operator followed its advice. */
  #crash: { readonly forecast: Explanation; readonly at: number; advisedAt: number } | null = null;

  constructor(options: SceneOptions) {
    this.options = options;
    this.hosts = new Hosts(
      options.zones
        ? Object.keys(options.zones)
        : Array.from({ length: options.nodes }, (_, i) => `n${i + 1}`),
    );
    this.names = new HostNames(this.hosts);
    const all: ClusterOptions & GateOption = {
      installation,
      program,
      keepaliveTime: `${keepaliveMs}ms`,
      keepaliveCount: failoverTimeMs / keepaliveMs,
      placeOf: (name) => this.hosts.placeOf(name),
      ...preparedServers(options),
      ...options,
      settings: {
        ...sceneSettings,
        ...(options.asksPrimary ? { 'pg_keeper.http_listen': `*:${httpPort}` } : {}),
        ...options.settings,
      },
    };
    this.cluster = options.isInstalled ? new InstalledCluster(all) : new TestCluster(withDefaultGate(all));
  }

  async create(): Promise<void> {
    atExit(() => this.removeNow());
    this.hosts.create();
    if (this.options.hasNames) {
      await this.names.create();
      this.installed.hostOf = hostNameOf;
    }
    const zones = Object.entries(this.options.zones ?? {});
    for (const zone of new Set(zones.map(([, zone]) => zone)))
      await this.hosts.makeZone(
        zones.flatMap(([name, its]) => (its === zone ? name : [])),
        { delayMs: 5 },
      );
    this.options.prepare?.(this.cluster.folder);
    await this.cluster.create();
    if (this.hosts.names.includes('w')) await this.#addWitness();
    for (const zone of zones)
      await this.cluster.node('n1').server.query('select pgkeeper.set_zone($1, $2)', zone);
    await createWritesTable(this.cluster.node('n1').server);
    this.cluster.nodes.forEach(({ name, server }, i) => {
      const client = new ClientBeside(server, i, this.options.clientSlowdown);
      client.start();
      this.clients.set(name, client);
      if (this.options.asksPrimary) this.primaries.start(name, { host: server.host, port: httpPort });
    });
    await until('the client on n1 writes', () => this.all.some(({ server }) => server === 'n1'));
  }

  async #addWitness(): Promise<void> {
    const { folder } = this.cluster;
    this.#witness = new TestServer({
      name: 'w',
      folder,
      ...this.hosts.placeOf('w'),
      installation,
      settings: {},
    });
    await this.#witness.initialise();
    await this.#witness.start();
    await this.cluster
      .node('n1')
      .server.query(`select pgkeeper.add_witness('w', $1)`, [this.#witness.conninfo()]);
  }

  async remove(): Promise<void> {
    if (this.#removed) return;
    this.primaries.stop();
    for (const client of this.clients.values()) client.stop();
    this.#keepLogs();
    this.hosts.heal();
    await Promise.all(this.cluster.nodes.map(({ worker }) => worker.kill()));
    // Kill the guards, or they would write fence files now that the workers are gone.
    this.cluster.nodes.forEach(killGuards);
    await Promise.all(this.cluster.nodes.map(({ server }) => server.remove()));
    await this.#witness?.remove();
    this.options.dismantle?.(this.cluster.folder);
    await this.cluster.remove();
    this.names.remove();
    this.hosts.remove();
    this.#removed = true;
  }

  /** Copies the logs to PGKEEPER_FAULT_LOGS, so that they outlive the cluster's folder. */
  #keepLogs(): void {
    const kept = process.env['PGKEEPER_FAULT_LOGS'];
    if (kept === undefined) return;
    for (const { name, server } of this.cluster.nodes) {
      for (const log of ['worker.log', 'postgres.log', join('data', 'pgkeeper-start.log')]) {
        const path = join(server.folder, log);
        if (existsSync(path)) cpSync(path, join(kept, `${name}-${basename(log)}`));
      }
    }
  }

  removeNow(): void {
    if (this.#removed) return;
    this.primaries.stop();
    for (const client of this.clients.values()) client.stop();
    for (const { worker } of this.cluster.nodes) worker.killNow();
    this.cluster.nodes.forEach(killGuards);
    // SIGKILL also ends frozen processes.
    killProcessesIn(this.cluster.folder);
    this.options.dismantle?.(this.cluster.folder);
    this.cluster.removeNow();
    this.names.remove();
    this.hosts.remove();
  }

  /** The cluster, for commands on its hosts. */
  get installed(): InstalledCluster {
    if (!(this.cluster instanceof InstalledCluster))
      throw new Error('init and join did not make this cluster');
    return this.cluster;
  }

  /** Every acknowledged row so far. */
  get all(): readonly Acknowledged[] {
    return [...this.clients.values()].flatMap(({ acknowledged }) => acknowledged);
  }

  /** The master at the start of the current case. */
  get master(): TestNode {
    if (this.#master === null) throw new Error('no case has begun');
    return this.#master;
  }

  get standbys(): readonly TestNode[] {
    return this.cluster.nodes.filter((node) => node !== this.#master);
  }

  standby(which: number): TestNode {
    const node = this.standbys[which];
    if (node === undefined) throw new Error(`no standby ${which}`);
    return node;
  }

  async begin(): Promise<void> {
    this.#crash = null;
    this.#master = await this.untilWhole();
    this.#lastEvent = (await toldBy(this.#master.server.conninfo())).at(-1)?.id ?? 0;
    this.#decided = new Map(
      this.cluster.nodes.map(({ name, worker }) => [name, worker.decisions().length] as const),
    );
    this.strike();
  }

  /** Records that the fault is injected now. */
  strike(): void {
    this.since = performance.now();
  }

  /** Asks `explain`, then kills the master's server or its whole host. The suite compares the outcome. */
  async crashMaster(what: 'server' | 'host'): Promise<Explanation> {
    const forecast = await forecastOn(this.master);
    this.strike();
    if (what === 'host') await this.killAll(this.master);
    else this.master.server.kill();
    // Not `since`: the master acknowledges rows until the signal arrives.
    this.#crash = { forecast, at: performance.now(), advisedAt: Number.POSITIVE_INFINITY };
    return forecast;
  }

  /** Runs the statements that `explain` recommends now. */
  async followAdvice(): Promise<void> {
    const { way_out: advice } = await forecastOn(this.standby(0));
    if (this.#crash !== null) this.#crash.advisedAt = performance.now();
    await followAdvice(this.cluster, advice);
  }

  /** Null if the present case did not call `crashMaster`. */
  prediction(): Prediction | null {
    if (this.#crash === null) return null;
    const { forecast, at, advisedAt } = this.#crash;
    const unaided = this.all.filter((row) => row.sentAt > at && row.at < advisedAt);
    const [first] = unaided.sort((a, b) => a.at - b.at);
    return {
      master: this.master.name,
      predicted: forecast.would_promote,
      candidates: forecast.places.flatMap(({ name, place }) => (place === null ? [] : [name])),
      tookOver: first?.server ?? null,
    };
  }

  /** Freezes a whole host: server, worker and guard. */
  freeze(node: TestNode): void {
    signalGuardsIn(node.server.folder, 'SIGSTOP');
    node.worker.freeze();
    node.server.freeze();
  }

  /** Begins the fault, and ends it on time. `untilWhole` would first repair the network, which takes a while. */
  async freezeFor(nodes: readonly TestNode[], ms: number): Promise<void> {
    this.strike();
    for (const node of nodes) this.freeze(node);
    await this.lasting(ms);
    for (const node of nodes) this.thaw(node);
  }

  thaw(node: TestNode): void {
    node.server.thaw();
    node.worker.thaw();
    signalGuardsIn(node.server.folder, 'SIGCONT');
  }

  /** Kills server, worker and guard. The host closes their connections, and refuses new ones. */
  async killAll(node: TestNode): Promise<void> {
    killGuards(node);
    node.worker.killNow();
    node.server.kill();
    await node.worker.kill();
  }

  /** Kills every process of a host, a rewind or copy included. The other hosts notice only silence. */
  async powerOff(node: TestNode): Promise<void> {
    this.hosts.unplug(node.name);
    await losePower(node);
    killProcessesIn(node.server.folder);
    this.hosts.forgetConnections(node.name);
  }

  /** The worker starts the server. */
  powerOn(node: TestNode): void {
    this.hosts.plug(node.name);
    node.worker.start();
  }

  /** Sleeps for `ms`, scaled up if T is longer than the usual 3 s. */
  lasting(ms: number): Promise<void> {
    return delay((ms * keepaliveMs) / 1000);
  }

  /** Waits until a row sent from now on is acknowledged, by node `by` or (null) by any node. */
  async untilWriting(by: TestNode | null = null): Promise<Acknowledged> {
    return this.#untilAcknowledged(performance.now(), (row) => by === null || row.server === by.name);
  }

  /** Waits until a server other than the original master acknowledges a row sent after the fault. */
  async untilTakenOver(): Promise<TestNode> {
    const row = await this.#untilAcknowledged(this.since, ({ server }) => server !== this.#master?.name);
    return this.cluster.node(row.server);
  }

  #untilAcknowledged(since: number, fits: (row: Acknowledged) => boolean): Promise<Acknowledged> {
    return until(
      'a row is acknowledged',
      () => this.all.find((row) => row.sentAt > since && fits(row)),
      60_000,
      10,
    );
  }

  /**
   * Removes all faults. Waits until there is one master that holds every vote and every standby streams.
   * Returns the master.
   */
  async untilWhole(): Promise<TestNode> {
    this.hosts.heal();
    for (const node of this.cluster.nodes) {
      this.thaw(node);
      if (!node.worker.isRunning()) node.worker.start();
    }
    return until(
      'the cluster has recovered',
      async () => {
        const master = await this.cluster.master();
        if (master === null || (await this.#hasRival(master))) return null;
        await this.cluster.untilSettled(master.name, 3000);
        await untilAllVote(this.cluster, master.name);
        return master;
      },
      recoveryTimeoutMs,
      100,
    );
  }

  /** An old master that still runs looks settled by its own views, and waiting for its votes would time out. */
  async #hasRival(master: TestNode): Promise<boolean> {
    const others = this.cluster.nodes.filter((node) => node !== master);
    const found = others.map(({ server }) =>
      server.poll('select where not pg_is_in_recovery()').catch(() => []),
    );
    return (await Promise.all(found)).flat().length > 0;
  }

  /** The events of the current case. */
  async events(master: TestNode): Promise<readonly ToldEvent[]> {
    return (await toldBy(master.server.conninfo())).filter(({ id }) => id > this.#lastEvent);
  }

  /** Counts the current case's decisions with this reason in the workers' logs. */
  decided(reason: string): number {
    return this.cluster.nodes
      .flatMap(({ name, worker }) => worker.decisions().slice(this.#decided.get(name) ?? 0))
      .filter((decision) => decision.reason === reason).length;
  }

  /** Acknowledged rows that the master does not have, each reported once. */
  async lost(master: TestNode): Promise<readonly number[]> {
    const missing = await auditRows(this.all, master.server);
    const news = missing.filter((id) => !this.#writtenOff.has(id));
    for (const id of news) this.#writtenOff.add(id);
    return news;
  }
}
