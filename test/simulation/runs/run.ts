/**
 * One run: builds a cluster from a seed, injects faults, heals them, and checks that the cluster recovers.
 */

import { openRequest, pauseOf } from '../../../src/core/model/plan.js';
import { failoverTimeMs, holdNames, type Registry, type Voter } from '../../../src/core/model/types.js';
import { defaultSettings } from '../../support/core-state.js';
import type { Violation } from '../checks/checkers.js';
import { replicaProblem } from '../checks/replicas.js';
import { type Fault, type PlanOptions, planFaults } from '../faults/fault-plan.js';
import { healAll, schedule } from '../faults/faults.js';
import {
  addWitness,
  endPlannedWork,
  type OperatorPlan,
  planFailoverRequests,
  planOperators,
  scheduleOperators,
  withResets,
} from '../faults/operators.js';
import { asPair, drawPowerSwitches } from '../faults/pairs.js';
import { withPermitFaults } from '../faults/permit-plan.js';
import { withSlowHosts } from '../faults/slow-plan.js';
import { bringBack } from '../faults/witness-faults.js';
import { withZoneFaults, withZones } from '../faults/zone-faults.js';
import { type Cluster, Cluster as ClusterClass, type Topology } from '../model/cluster.js';
import { namesOf, priorityOf, syncSetting } from '../model/configuration.js';
import type { Host, WorkerClass } from '../model/host.js';
import { takeDataOf } from '../model/own-server.js';
import { Random } from '../model/random.js';
import { holds } from '../model/wal.js';
import { neverLeads } from '../scenarios/setting.js';

export interface RunOptions {
  readonly seed: number;
  readonly workerClass: WorkerClass;
  /** Applied to the cluster before it starts, to mutate the model. */
  readonly prepare?: (cluster: Cluster) => void;
  readonly recording?: boolean;
  /** Stops the run at the first violation. */
  readonly stopAtFirst?: boolean;
  /** The indexes of the planned faults to keep, for repeating a run with fewer. */
  readonly only?: readonly number[];
  readonly topology?: Topology;
  readonly faults?: readonly Fault[];
  readonly plan?: Partial<PlanOptions>;
  readonly operators?: boolean;
  /** The indexes of the planned operations to keep. */
  readonly onlyOperations?: readonly number[];
  /** The kinds of operation that operators perform, several times. */
  readonly operationKinds?: readonly OperatorPlan['kind'][];
}

export interface RunResult {
  readonly seed: number;
  readonly topology: Topology;
  readonly faults: readonly Fault[];
  readonly operations: readonly OperatorPlan[];
  readonly violations: readonly Violation[];
  readonly simulatedMs: number;
  readonly cluster: Cluster;
}

export const faultsFrom = 30_000;

/** After this time, operators repair the nodes that cannot recover by themselves. */
const operatorAfterMs = 120_000;
/** After this time, operators restore a replaced witness if no node can be master without it. */
const witnessAfterMs = 40_000;
/**
 * How long after the last fault writes must resume, and the cluster must be healthy. `boundInT` times T is
 * added to both.
 */
const writesTimeoutMs = 75_000;
const healthyTimeoutMs = 375_000;
const boundInT = 3;

const paces = {
  quick: { keepaliveTimeMs: 1000, leaseTtlMs: 2000 },
  usual: { keepaliveTimeMs: defaultSettings.keepaliveTimeMs, leaseTtlMs: defaultSettings.leaseTtlMs },
  slow: { keepaliveTimeMs: 20_000, leaseTtlMs: 40_000 },
};

export function topologyOf(seed: number): Topology {
  const random = new Random(seed, 2);
  const nodes = random.pick([2, 2, 3, 3, 3, 3, 3, 3, 4, 5, 5, 7]);
  // Two nodes need a witness, and an even number benefits from one. Extra witnesses are allowed.
  const witnesses = random.pick(nodes === 2 ? [1, 1, 1, 3] : nodes === 4 ? [0, 1, 1] : [0, 0, 0, 0, 1, 2]);
  const names = Array.from({ length: nodes }, (_, i) => `n${i + 1}`).join(', ');
  const syncSettings = ['', `ANY 1 (${names})`, `ANY 1 (${names})`, `FIRST 1 (${names})`];
  if (nodes > 3) syncSettings.push(`ANY 2 (${names})`, `FIRST 2 (${names})`, 'ANY 1 (n1, n2, n3)');
  else syncSettings.push(`ANY 2 (${names})`);
  const quorum = random.pick(['auto', 'strict'] as const);
  const pace = random.pick([paces.quick, paces.usual, paces.usual, paces.slow]);
  // Use a separate random stream, so that this choice does not change the others.
  const poolPauseMs = new Random(seed, 5).pick([0, 5000]);
  const warmMs = new Random(seed, 60).pick([0, 3000]);
  const shutdownTimeoutMs = new Random(seed, 45).pick([2000, 30_000]);
  return {
    nodes,
    witnesses,
    desiredSync: random.pick(syncSettings),
    settings: {
      ...defaultSettings,
      ...pace,
      quorum: nodes === 2 ? 'strict' : quorum,
      poolPauseMs,
      warmMs,
      shutdownTimeoutMs,
    },
    latencyMs: random.pick([0.2, 0.3, 0.5, 2, 15]),
    clockError: random.pick([0, 0.001, 0.015]),
  };
}

/** One cluster of five is strict. Runs with a topology of their own, such as those of mutations, are not. */
function withSyncMode(topology: Topology, random: Random): Topology {
  return random.chance(0.2)
    ? { ...topology, settings: { ...topology.settings, syncMode: 'strict' } }
    : topology;
}

/** Three clusters of four are what `init` and `join` install: auto_sync, and the commit gate on every node. */
function asInstalled(topology: Topology, random: Random): Topology {
  return random.chance(0.75)
    ? { ...topology, desiredSync: '', settings: { ...topology.settings, autoSync: true } }
    : topology;
}

export function run(options: RunOptions): RunResult {
  const { seed } = options;
  const topology =
    options.topology ??
    withZones(
      withSyncMode(
        asInstalled(asPair(topologyOf(seed), new Random(seed, 120)), new Random(seed, 46)),
        new Random(seed, 31),
      ),
      new Random(seed, 62),
    );
  const cluster = new ClusterClass(topology, seed, options.workerClass, options.recording ?? false);
  // Use separate random streams, so that these choices do not change the others.
  const clientsNotify = new Random(seed, 6).chance(0.25);
  const readsArchive = new Random(seed, 7).chance(0.25);
  for (const { server } of cluster.hosts) {
    server.clientsNotify = clientsNotify;
    server.recovery.readsArchive = readsArchive;
  }
  if (options.topology === undefined) drawPriorities(cluster, new Random(seed, 8));
  if (options.topology === undefined) drawGates(cluster, seed);
  if (topology.settings.fencingWaitMs !== undefined) drawPowerSwitches(cluster, new Random(seed, 121));
  options.prepare?.(cluster);
  const random = new Random(seed, 3);
  const failoverMs = failoverTimeMs({ ...topology.settings, name: '', seed: 1 });
  const drawn = options.faults ?? planFaults(random, { ...planFor(random, topology), ...options.plan });
  const zoned = topology.zones === undefined ? drawn : withZoneFaults(drawn, new Random(seed, 63));
  const isDrawn = options.topology === undefined && options.faults === undefined;
  const lasting = isDrawn ? withPermitFaults(zoned, topology, new Random(seed, 100)) : zoned;
  const planned = isDrawn ? withSlowHosts(lasting, failoverMs, new Random(seed, 128)) : lasting;
  const last = Math.max(faultsFrom, ...planned.filter(({ ambush }) => ambush === null).map(({ at }) => at));
  const until = last + random.between(0, 3) * failoverMs;
  const only = options.only === undefined ? null : new Set(options.only);
  const faults = planned.filter((_, i) => only === null || only.has(i));
  const operations =
    options.operators === false
      ? []
      : [
          ...withResets(
            planOperators(new Random(seed, 4), topology, planned, until, options.operationKinds),
            new Random(seed, 110),
            planned,
          ),
          ...planFailoverRequests(new Random(seed, 9), topology, planned),
        ];
  const onlyOperations = options.onlyOperations === undefined ? null : new Set(options.onlyOperations);
  cluster.start();
  cluster.outages.start();
  schedule(cluster, faults);
  const chosen = operations.filter((_, i) => onlyOperations === null || onlyOperations.has(i));
  scheduleOperators(cluster, chosen);
  cluster.watcher.stopAtFirst = options.stopAtFirst ?? false;
  try {
    cluster.world.runUntil(until);
    healAll(cluster);
    evaluateEnd(cluster, Math.max(0, ...chosen.map(({ at }) => at)));
  } catch (error) {
    // A busy loop or an error in the model fails this seed like any other violation.
    cluster.watcher.violate('X1', error instanceof Error ? error.message : String(error));
  }
  cluster.outages.close();
  // This comes last, because two leases are also the first sign of most graver violations.
  if (cluster.twoPrimaries !== null) cluster.watcher.violations.push(cluster.twoPrimaries);
  return {
    seed,
    topology,
    faults: planned,
    operations,
    violations: cluster.watcher.violations,
    simulatedMs: cluster.world.now,
    cluster,
  };
}

/** In one cluster of five, some or all standbys get priority 0. */
function drawPriorities({ hosts }: Cluster, random: Random): void {
  if (!random.chance(0.2)) return;
  for (const host of hosts.slice(random.integer(1, hosts.length - 1))) neverLeads(host);
}

/** Of ten clusters without auto_sync, three have the commit gate on all nodes, and two on a random choice of nodes. */
export function drawGates(cluster: Cluster, seed: number): void {
  const random = new Random(seed, 36);
  const share = cluster.topology.settings.autoSync ? 1 : random.pick([0, 0, 0, 0, 0, 0.5, 0.5, 1, 1, 1]);
  cluster.loadGate(cluster.hosts.filter(() => random.chance(share)));
  cluster.hasLocalCommits = random.chance(0.5);
  drawPermits(cluster, new Random(seed, 86));
}

/**
 * Four clusters of five have worker_grace. In a third of those, some modules and workers are of release 0.6.0. Such a
 * worker acts like one without worker_grace.
 */
function drawPermits({ hosts, topology }: Cluster, random: Random): void {
  if (!random.chance(0.8)) return;
  const failoverMs = topology.settings.keepaliveTimeMs * topology.settings.keepaliveCount;
  const times = {
    workerGraceMs: random.pick([1, 3, 12]) * failoverMs,
    holdTimeMs: random.pick([1, 1, 2]) * failoverMs,
  };
  const olderShare = random.pick([0, 0, 0.25]);
  for (const host of hosts) {
    if (!random.chance(olderShare)) host.changeSettings(times);
    if (random.chance(olderShare) && host.server.gate !== null) host.server.gate.knowsPermits = false;
  }
}

/** Plans a few bursts at varying distances. In half of the runs, a long quiet period precedes one of them. */
function planFor(random: Random, { nodes, settings }: Topology): PlanOptions {
  const bursts = random.integer(2, 6);
  const quietMs = random.between(20, 200) * settings.keepaliveTimeMs;
  return {
    from: faultsFrom,
    nodes,
    bursts,
    failoverMs: failoverTimeMs({ ...settings, name: '', seed: 1 }),
    every: random.pick([0.5, 1.5, 4]),
    quiet: random.chance(0.5) ? { before: random.integer(0, bursts - 1), forMs: quietMs } : null,
  };
}

/**
 * Checks L1: one master soon accepts writes. A while later, every node follows it and sync is as configured.
 * The cluster must then stay healthy. That is required only after the last operation, because a newly added
 * witness becomes a voter only when it is lease_ttl old.
 */
export function evaluateEnd(cluster: Cluster, operatorsUntil = 0): void {
  const { world, watcher } = cluster;
  const healed = world.now;
  const { settings } = cluster.topology;
  const graceMs = boundInT * settings.keepaliveTimeMs * settings.keepaliveCount;
  const step = 5000;
  // A replaced witness is a fault that lasts until an operator fixes it.
  let lastFaultAt = healed;
  let writesAt = -1;
  let healthyAt = -1;
  while (
    world.now < healed + healthyTimeoutMs + graceMs &&
    healthyAt < 0 &&
    watcher.violations.length === 0
  ) {
    cluster.hurry(step);
    endPlannedWork(cluster);
    if (watcher.isStrict && listsNoStandby(cluster)) cluster.endStrictMode();
    if (watcher.isZoneStrict && awaitsNoOtherZone(cluster)) cluster.endStrictMode();
    world.runUntil(world.now + step);
    const writes = watcher.lastAcknowledged > world.now - step - 4000 && watcher.lastAcknowledged > healed;
    // A paused master continues without a majority, but cannot end the pause without one.
    if (world.now > healed + witnessAfterMs && (!writes || isPaused(cluster)))
      for (const witness of cluster.witnesses) if (bringBack(witness)) lastFaultAt = world.now;
    if (world.now > healed + operatorAfterMs) repairAsOperator(cluster);
    if (writes && writesAt < 0) writesAt = world.now;
    if (writesAt < 0 && world.now > lastFaultAt + writesTimeoutMs + graceMs) {
      watcher.violate(
        'L1',
        `no writes ${writesTimeoutMs + graceMs} ms after the last fault: ${describe(cluster)}`,
      );
      return;
    }
    if (writes && world.now > operatorsUntil && problemOf(cluster) === null) healthyAt = world.now;
  }
  if (watcher.violations.length > 0) return;
  if (healthyAt < 0) {
    watcher.violate('L1', `${problemOf(cluster) ?? 'no writes'}: ${describe(cluster)}`);
    return;
  }
  // The cluster must stay healthy. If all faults came before the first lease, the first cluster state may not
  // be on a majority yet.
  const epoch = watcher.established?.row.epoch ?? cluster.writable[0]?.server.row?.epoch;
  world.runUntil(world.now + 30_000);
  const problem = problemOf(cluster);
  if (problem !== null)
    watcher.violate('L1', `the cluster did not stay healthy: ${problem}: ${describe(cluster)}`);
  if ((watcher.established?.row.epoch ?? epoch) !== epoch)
    watcher.violate('L2', `epoch ${epoch} ended although there was no fault: ${describe(cluster)}`);
  const master = cluster.writable[0];
  if (master !== undefined) watcher.atEnd(master.server);
}

/** Makes the repairs that need an operator. */
function repairAsOperator(cluster: Cluster): void {
  const master = cluster.writable[0]?.server;
  if (master === undefined) return;
  const registered = master.row?.nodes ?? [];
  const replaced = cluster.witnesses.filter((witness, place) => {
    const known = registered.find(({ name }) => name === witness.name)?.identity;
    const same = known?.address === witness.address && known.timeline === witness.branch.tli;
    if (known === undefined || same) return false;
    addWitness(cluster, place);
    return true;
  });
  const voters = master.row?.voters ?? [];
  const left = voters.filter(({ name }) => replaced.every((witness) => witness.name !== name));
  const noneToSpare = left.length <= Math.floor(voters.length / 2) + 1;
  for (const { server } of cluster.hosts) {
    // If every vote is needed, no node may leave for a copy (docs/internals/gaps.md). An operator makes the
    // copy, and writes stop during it.
    const follows = holds(master.branch, master.end, server.branch, server.end);
    const needsCopy = !follows || server.end < master.recovery.walFrom || server.configuration.fenced;
    // An operator has stopped this server.
    if (server.life === 'down' && !server.broken && server.cleanShutdown) server.start();
    if (!noneToSpare || !server.inRecovery || server.life !== 'up' || !needsCopy) continue;
    server.crash('an operator copies it');
    takeDataOf(server, master);
    server.alterSystem({ fenced: false, primaryConninfo: '' });
    server.start();
  }
}

/** Whether operators have removed every standby that the master lists. In strict mode, commits then wait for ever. */
function listsNoStandby({ writable: [master] }: Cluster): boolean {
  const row = master?.server.row ?? null;
  if (master === undefined || row === null) return false;
  // A list that names no registered standby stays in force, and the cluster state does not record it.
  const list = row.syncWished > 0 ? row.syncWish : namesOf(master.server.configuration);
  if (list === '' || list === holdNames) return false;
  return listedStandbys(row, list).length === 0;
}

/** Whether operators have removed the other zones, or written a list of their own that stays in one. */
function awaitsNoOtherZone(cluster: Cluster): boolean {
  const row = cluster.writable[0]?.server.row ?? null;
  if (row === null || row.syncWished === 0) return false;
  const listed = listedStandbys(row, row.syncWish);
  const atHome = listed.filter(({ name }) => cluster.zoneOf(name) === cluster.zoneOf(row.master ?? ''));
  return (
    atHome.length === listed.length || (!row.syncWish.endsWith('(*)') && atHome.length >= row.syncWished)
  );
}

function listedStandbys({ nodes, master }: Registry, list: string): readonly Voter[] {
  return nodes.filter(
    ({ kind, name }) => kind === 'node' && name !== master && priorityOf(syncSetting(list), name) > 0,
  );
}

function isPaused(cluster: Cluster): boolean {
  return pauseOf(cluster.writable[0]?.server.row ?? null) !== null;
}

/** Describes why the cluster is not healthy yet, or returns null if it is. */
export function problemOf(cluster: Cluster): string | null {
  const { writable } = cluster;
  const master = writable[0];
  if (master === undefined || writable.length > 1) return `${writable.length} servers are writable`;
  const row = master.server.row;
  if (row === null || row.master !== master.name)
    return `${master.name} is writable, but the registry names ${row?.master} as master`;
  const request = openRequest(row);
  if (pauseOf(row) !== null) return 'the cluster is paused';
  if (cluster.pool.paused) return 'PgBouncer is paused';
  if (request !== null) return `request ${request.id} is ${request.state}`;
  if (!/^master:(connected|async)$/.test(master.state)) return `${master.name} is ${master.state}`;
  // A master that has other voters must be armed, or the checkers would excuse it.
  const gate = master.server.gate?.state;
  if (gate === 'closed' || (gate === 'unarmed' && row.voters.length > 1))
    return `the gate of ${master.name} is ${gate}`;
  const registered = new Set(row.nodes.map((node) => node.name));
  for (const host of cluster.hosts) {
    if (host === master || !registered.has(host.name)) continue;
    const streams = master.server.senders.some(
      ({ name, state, connection }) => name === host.name && state === 'streaming' && connection.isWhole,
    );
    if (!streams) return `${host.name} does not stream from ${master.name}`;
    if (host.state !== 'standby:connected') return `${host.name} is ${host.state}`;
  }
  const voters = row.voters.map((voter) => voter.name);
  if (voters.length !== registered.size || voters.some((name) => !registered.has(name)))
    return `voters are ${voters.join(', ')}, nodes are ${[...registered].join(', ')}`;
  const hasAutoSync = master.settings.autoSync === true && master.server.configuration.userNames === '';
  if (hasAutoSync && row.syncWished === 0 && listedStandbys(row, '*').length > 0)
    return 'sync is off, although auto_sync is on';
  const configured = listedStandbys(row, row.syncWish);
  if (row.syncNeeded < Math.min(row.syncWished, configured.length))
    return `k is ${row.syncNeeded}, but ${row.syncWished} is configured`;
  const unheld = voters.find((name) => !holdsVote(cluster, master, name));
  return unheld === undefined
    ? replicaProblem(cluster, master)
    : `${master.name} does not hold the vote of ${unheld} on a working session`;
}

/**
 * Whether the master holds this vote, as the voter sees it. The master may not know yet that its session is
 * gone. It may also wait for a TCP retransmission, which can take as long as the cut lasted. In both cases
 * the fault continues for this vote, and likewise for a stream. If another vote is missing too (a newly
 * started server grants none), the lease can then lapse after the last fault has ended.
 */
function holdsVote(cluster: Cluster, master: Host, voter: string): boolean {
  const server = cluster.serverNamed(voter);
  if (server === undefined) return false;
  // On a server that is too young to vote, the worker takes the lock only to test it, and frees it at once.
  const isYoung = cluster.world.now - server.bornAt < cluster.topology.settings.leaseTtlMs;
  if (isYoung && server !== master.server) return false;
  return [...server.sessions].some(({ owner, locked, connection }) => {
    return owner === master.name && locked && connection.isWhole;
  });
}

export function describe(cluster: Cluster): string {
  return cluster.hosts
    .map(({ name, state, server, worker, powered }) => {
      const what = server.life === 'up' ? (server.inRecovery ? 'standby' : 'MASTER') : server.life;
      return `${name} ${powered ? what : 'off'} ${server.branch.tli}:${server.end} ${worker === null ? 'no worker' : state}`;
    })
    .join('; ');
}
