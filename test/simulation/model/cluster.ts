/** Builds a simulated cluster from a topology: hosts, witnesses, network, clients and checkers. */
import type { ReasonRecord } from '../../../src/core/model/reasons.js';
import type { CoreSettings, Registry, Voter } from '../../../src/core/model/types.js';
import { Checkers, type Violation } from '../checks/checkers.js';
import { ClosedGates, localCommitProblem } from '../checks/gate.js';
import { twoPrimaries } from '../checks/one-primary.js';
import { Outages } from '../checks/outages.js';
import { checkReplicaDecision } from '../checks/replicas.js';
import { Successors } from '../checks/successors.js';
import { Writer } from './clients.js';
import { type Configuration, canonical } from './configuration.js';
import { GateModel } from './gate.js';
import { Host, type WorkerClass } from './host.js';
import { type Machine, Network } from './network.js';
import type { Pool } from './pools.js';
import { Random } from './random.js';
import { withReplicas } from './replicas.js';
import { Server } from './server.js';
import { shapedRow, shapedSettings } from './shapes.js';
import type { Surroundings } from './surroundings.js';
import { heardFatal } from './voter-sessions.js';
import { Branch } from './wal.js';
import { World } from './world.js';

export interface Topology {
  readonly nodes: number;
  readonly witnesses: number;
  /** The last hosts begin as these replicas. `nodes` counts them too. */
  readonly replicas?: readonly { readonly upstream: string | null; readonly isDelayed: boolean }[];
  /** The zone of each host. The witnesses are in none of them. */
  readonly zones?: readonly string[] | undefined;
  /** Operators may remove nodes and witnesses until only two voters are left. */
  readonly mayBecomePair?: boolean;
  /** The synchronous_standby_names in every server's postgresql.conf. */
  readonly desiredSync: string;
  readonly settings: Omit<CoreSettings, 'name' | 'seed'>;
  readonly latencyMs: number;
  /** The largest error of a clock's rate, as a fraction. */
  readonly clockError: number;
}

export const systemIdentifier = '7000000000000000001';

/** The time that a worker may take to kill its server after both have hung. */
const killAfterHangMs = 100;

export class Cluster implements Surroundings {
  readonly topology: Topology;
  readonly world: World;
  readonly network: Network;
  readonly hosts: Host[] = [];
  /** Maps additional addresses to server names. */
  readonly addresses = new Map<string, string>();
  readonly witnesses: Server[] = [];
  readonly watcher: Checkers;
  /** Random runs start this measurement. Scenarios stop their clients, so they cannot use it. */
  readonly outages: Outages = new Outages(this);
  readonly flags = new Map<Branch, string>();
  readonly pool: Pool = { paused: false };
  /** How many times a witness has been registered anew. */
  added = 0;
  /** How many switchovers have been requested. */
  requests = 0;
  readonly #writers = new Map<Server, readonly Writer[]>();
  /** Servers with the module have a second client, which sets synchronous_commit = local. */
  hasLocalCommits = false;
  readonly #successors = new Successors();
  readonly #closedGates = new ClosedGates();
  readonly #seed: number;
  readonly #noGuarantees: boolean;
  /** Until this time, clients write more often. */
  #busyUntil = 0;
  /** Until this time, clients write at their highest rate. */
  #busiestUntil = 0;
  /** A storm has killed and cut off workers at will (faults/storm.ts). */
  hadStorm = false;
  /** The first time that two nodes would have answered /primary with 200. runs/run.ts reports it. */
  twoPrimaries: Violation | null = null;
  /** How many faults have struck a host whose worker was at rest. */
  faultsAtRest = 0;
  /** All faults have been healed. */
  healed = false;
  /** Called for every decision of a worker. */
  onDecision: ((host: Host, code: string, record: ReasonRecord) => void) | null = null;
  /** For a test that only watches. Faults and scenarios use onDecision. */
  onRecord: ((record: ReasonRecord) => void) | null = null;
  /** The number of decisions for each reason code, summed over all hosts. */
  readonly decisions = new Map<string, number>();
  readonly #servers = new Map<string, Server>();
  #branches = 0;

  constructor(topology: Topology, seed: number, workerClass: WorkerClass, recording: boolean) {
    this.topology = topology;
    this.world = new World(new Random(seed, 1), recording);
    this.network = new Network(this.world, topology.nodes + topology.witnesses, topology.latencyMs);
    const noGuarantees =
      topology.nodes === 2 && topology.witnesses === 0 && topology.settings.quorum === 'survivor';
    this.#seed = seed;
    this.#noGuarantees = noGuarantees;
    this.watcher = new Checkers(
      this.world,
      {
        noGuarantees,
        hasTieBreak: topology.settings.quorum === 'auto',
        asyncPause: (server) => this.#isExcusedWithSyncOff(server),
        followsFiles: (server) => this.#followsFiles(server),
      },
      (name) => this.#servers.get(name),
      (name) => this.zoneOf(name),
    );
    this.watcher.isStrict = topology.settings.syncMode === 'strict';
    this.watcher.isZoneStrict = topology.settings.zoneMode === 'strict';
    const first = this.newBranch(1, null, 0, 'n1');
    first.tip = 1000;
    const watcher = {
      decided: (host: Host, record: ReasonRecord) => {
        this.decisions.set(record.code, (this.decisions.get(record.code) ?? 0) + 1);
        this.watchClosely(3000);
        this.outages.decided(host, record.code);
        if (record.code === 'handed-over')
          this.watcher.handedOver(host.server, this.#servers.get(String(record.details['target'])));
        checkReplicaDecision(this, host, record.code);
        this.onRecord?.(record);
        this.onDecision?.(host, record.code, record);
      },
      ran: (host: Host) => {
        if (!noGuarantees) this.twoPrimaries ??= twoPrimaries(host, this.hosts);
        const problem = this.#closedGates.problemOf(host);
        if (problem !== null) this.watcher.violate('L3', problem);
      },
      workerFailed: (host: Host, error: unknown) =>
        this.watcher.violate('X1', `the worker of ${host.name} threw an error: ${errorText(error)}`),
    };
    for (let i = 0; i < topology.nodes; i++) {
      const name = canonical(`n${i + 1}`);
      const host = new Host(
        this.world,
        name,
        i,
        shapedSettings(topology.settings, name, 1),
        workerClass,
        watcher,
      );
      host.clock.rate = this.#clockRate();
      host.server = this.#makeServer(name, 'node', host, first, i === 0 ? '' : streamConninfo(name, 'n1'));
      host.server.clock.rate = host.clock.rate;
      this.hosts.push(host);
    }
    for (let i = 0; i < topology.witnesses; i++) {
      const name = canonical(`w${i + 1}`);
      const machine: Machine = { name, index: topology.nodes + i, powered: true, paused: false };
      const server = this.#makeServer(name, 'witness', machine, first, '');
      server.systemIdentifier = `90000000000000000${i}`;
      server.clock.rate = this.#clockRate();
      this.witnesses.push(server);
    }
  }

  #clockRate(): number {
    const { clockError } = this.topology;
    return 1 + this.world.random.between(-clockError, clockError);
  }

  #makeServer(
    name: string,
    kind: Server['kind'],
    machine: Machine,
    branch: Branch,
    primaryConninfo: string,
  ): Server {
    const configuration: Configuration = {
      userNames: kind === 'node' ? this.topology.desiredSync : '',
      autoNames: null,
      primaryConninfo,
      shortRetry: false,
      fenced: false,
      priority: this.topology.settings.priority,
    };
    const server = new Server(name, kind, machine, this, systemIdentifier, branch, configuration);
    server.onFatal = heardFatal;
    this.#servers.set(name, server);
    return server;
  }

  /** Loads the module of the commit gate on these hosts. Call it before `start`. */
  loadGate(hosts: readonly Host[]): void {
    for (const { server, index } of hosts)
      server.gate = new GateModel(server, new Random(this.#seed, 100 + index));
  }

  graceRuns(server: Server, hasEnded: boolean): void {
    this.#successors.check(this, server, hasEnded);
  }

  acknowledgedLocally(server: Server): void {
    if (this.#noGuarantees || server.gate?.state !== 'open') return;
    const problem = localCommitProblem(this, server);
    if (problem !== null) this.watcher.violate('S1', problem);
  }

  /** Finds a server by its name or by an additional address. */
  serverNamed(name: string): Server | undefined {
    return this.#servers.get(this.addresses.get(name) ?? name);
  }

  zoneOf(name: string): string | undefined {
    return this.topology.zones?.[this.hosts.findIndex((host) => host.name === name)];
  }

  /** What the registration of this host stores. */
  nodeEntry(name: string, seqno: number): Voter {
    const zone = this.zoneOf(name);
    return { ...voterOf(name, 'node', seqno), ...(zone === undefined ? {} : { zone }) };
  }

  newBranch(tli: number, parent: Branch | null, forkLsn: number, writer: string): Branch {
    this.#branches += 1;
    return new Branch(this.#branches, tli, parent, forkLsn, writer);
  }

  /** Delivers a NOTIFY to every listening worker that is connected. No rule relies on the delivery. */
  notify(server: Server): void {
    for (const host of this.hosts) {
      if (host.listensTo !== server.name || !this.network.connected(host, server.machine)) continue;
      this.world.after(this.network.delay(server.machine, host) + 1, () => host.hint());
    }
  }

  /** Starts the servers, registers the nodes and witnesses, and starts the workers at random times. */
  start(voterCount = this.hosts.length - (this.topology.replicas?.length ?? 0)): void {
    const nodes = this.hosts.map((host, i) => this.nodeEntry(host.name, i + 1));
    const witnesses = this.witnesses.map((server, i) => witnessOf(server, 100 + i));
    for (const host of this.hosts) host.server.start();
    for (const witness of this.witnesses) witness.start();
    this.world.runUntil(5000);
    const row: Registry = {
      epoch: 1,
      version: 1,
      promotionId: 'first',
      promotions: [{ timeline: 1, id: 'first' }],
      systemIdentifier,
      master: 'n1',
      syncWish: '',
      syncMembers: [],
      syncNeeded: 0,
      syncWished: 0,
      voters: [...nodes.slice(0, voterCount), ...witnesses],
      nodes: [...nodes.slice(0, voterCount), ...witnesses],
    };
    const replicas = (this.topology.replicas ?? []).map(({ upstream, isDelayed }, i) => {
      const host = this.hosts[voterCount + i] as Host;
      host.wasNeverNode = true;
      host.server.recovery.isDelayed = isDelayed;
      return { name: host.name, conninfo: voterOf(host.name, 'node', 0).conninfo, upstream, seqno: 200 + i };
    });
    const registry = shapedRow(withReplicas(row, replicas));
    this.hosts[0]?.server.writeRow(registry);
    // A witness becomes a voter only after it has stored the cluster state (I23).
    for (const [i, { identity }] of witnesses.entries())
      this.witnesses[i]?.kept.set(identity?.token ?? '', { registry, ballot: 0 });
    for (const host of this.hosts) {
      this.world.after(this.world.random.between(0, 2000), () => host.startWorker());
    }
    this.startWriters();
  }

  /** The operator's way out of the strict modes, on every node. */
  endStrictMode(): void {
    this.world.say('operator', 'sync_mode = auto, zone_mode = auto');
    this.watcher.isZoneStrict = false;
    this.watcher.isStrict = false;
    for (const host of this.hosts) host.changeSettings({ syncMode: 'auto', zoneMode: 'auto' });
  }

  startWriters(): void {
    const pauseMs = () => this.#writePauseMs();
    for (const { server } of this.hosts) {
      const writers = [new Writer(server, pauseMs)];
      if (this.hasLocalCommits && server.gate !== null) writers.push(new Writer(server, pauseMs, true));
      this.#writers.set(server, writers);
    }
  }

  stopWriters(): void {
    for (const writer of [...this.#writers.values()].flat()) writer.stop();
    this.#writers.clear();
  }

  becameWritable(server: Server): void {
    for (const writer of this.#writers.get(server) ?? []) writer.wake();
  }

  /** Makes clients write more often, during a fault and the recovery from it. */
  hurry(forMs: number): void {
    this.#busyUntil = Math.max(this.#busyUntil, this.world.now + forMs);
  }

  /** Makes clients write at their highest rate. Races around faults and decisions last only milliseconds. */
  watchClosely(forMs: number): void {
    const wasBusiest = this.world.now < this.#busiestUntil;
    this.#busiestUntil = Math.max(this.#busiestUntil, this.world.now + forMs);
    if (wasBusiest) return;
    for (const writer of [...this.#writers.values()].flat()) writer.wake();
  }

  #writePauseMs(): number {
    const { now } = this.world;
    if (now < this.#busiestUntil) return 300;
    return now < this.#busyUntil ? 2000 : 8000;
  }

  /** The hosts whose servers accept writes right now. */
  get writable(): readonly Host[] {
    return this.hosts.filter((host) => host.server.writable);
  }

  get row(): Registry | null {
    return this.watcher.established?.row ?? null;
  }

  #isExcusedWithSyncOff(server: Server): boolean {
    const row = server.row;
    const host = this.hosts.find((candidate) => candidate.server === server);
    if (row === null || host === undefined || row.syncWished > 0) return false;
    // An armed gate needs neither worker nor guard to end the acknowledgements.
    if (server.gate !== null && server.gate.state !== 'unarmed') return false;
    const { now } = this.world;
    const { leaseTtlMs } = this.topology.settings;
    const isIdle = host.worker === null || host.stalled;
    // When a suspended machine resumes, commits under way leave before any process on it can act. If its
    // monotonic clock stood still, the guard is late by the lost time. A worker that ran before the
    // suspension notices it from the wall clock.
    const missedSuspension = isIdle || host.workerSince >= host.awakeAt;
    if (now - host.awakeAt < (missedSuspension && host.lostMs > 0 ? 2 * leaseTtlMs : 1000)) return true;
    // The server hung together with its worker, which kills it as soon as it runs again.
    if (now - server.thawedAt < killAfterHangMs && now - host.runningSince < killAfterHangMs) return true;
    if (this.#isClaimOpen(host)) return true;
    if (host.guard.armed) return false;
    const isUnattended = isIdle || now - host.runningSince < 2 * leaseTtlMs;
    // The guard was killed too, a clean stop disarmed it, or somebody else has started the server since.
    return isUnattended && (host.unguarded || server.bornAt > host.unattendedSince);
  }

  /**
   * Whether this standby has no gate, and no worker could re-point it yet. Until then, only PostgreSQL keeps it from following
   * another history with the same timeline number.
   */
  #followsFiles(server: Server): boolean {
    if (server.gate !== null) return false;
    const source = this.serverNamed(server.recovery.receiver?.host ?? '');
    if (this.hadStorm && source !== undefined && source.bornAt > server.recovery.pointedAt) return true;
    const host = this.hosts.find((candidate) => candidate.server === server);
    if (host === undefined || host.startedServerAt >= server.bornAt) return false;
    return host.worker === null || host.stalled || this.world.now - server.bornAt < 2000;
  }

  /**
   * Whether the worker's first claim is still open. This applies if the server ran before its worker, if the
   * worker started while the server was down, or if the server had neither worker nor guard. The claim is
   * decided within T, by the guard if by nothing else.
   */
  #isClaimOpen({ server, clock, attendedAt, awaitedIncarnation, leaseAt }: Host): boolean {
    const { keepaliveTimeMs, keepaliveCount, leaseTtlMs } = this.topology.settings;
    const timeoutMs = (keepaliveTimeMs * keepaliveCount + leaseTtlMs * 0.05) / clock.rate + 200;
    // A worker cannot claim for a hung server, and a hung server acknowledges nothing.
    const isAwaited = awaitedIncarnation === server.incarnation;
    const since = Math.max(isAwaited ? server.bornAt : attendedAt, server.thawedAt);
    if (!isAwaited && attendedAt <= server.bornAt) return false;
    return leaseAt < Math.max(server.bornAt, attendedAt) && this.world.now < since + timeoutMs;
  }
}

export function voterOf(name: string, kind: Voter['kind'], seqno: number): Voter {
  const conninfo = canonical(`host=${name} port=5432 dbname=app user=keeper`);
  return { name, kind, conninfo, database: 'app', seqno };
}

/** The voter entry that add_witness would store for this server, with its identity. */
export function witnessOf(server: Server, seqno: number): Voter {
  const { name, systemIdentifier, address, branch } = server;
  const identity = { token: `${name} ${seqno}`, systemIdentifier, timeline: branch.tli, address };
  return { ...voterOf(name, 'witness', seqno), identity };
}

export function streamConninfo(name: string, upstream: string): string {
  return canonical(`host=${upstream} port=5432 user=keeper application_name=${name}`);
}

function errorText(error: unknown): string {
  return error instanceof Error ? (error.stack ?? error.message) : String(error);
}
