/**
 * Operator actions during a run: changes of membership, sync and priority, switchovers, pauses and failovers.
 */
import { isInMaintenance, openRequest, pauseOf } from '../../../src/core/model/plan.js';
import { replicaNamed, replicasOf } from '../../../src/core/model/replicas.js';
import type { Registry, Replica } from '../../../src/core/model/types.js';
import { type Cluster, type Topology, voterOf, witnessOf } from '../model/cluster.js';
import type { Host } from '../model/host.js';
import { withMaintenance, withOpenRequest, withPause, withPriority } from '../model/planned-work.js';
import { awaitsItsRow } from '../model/promotion.js';
import type { Random } from '../model/random.js';
import { isCycle, withReplicas } from '../model/replicas.js';
import type { Server } from '../model/server.js';
import { shapedRow } from '../model/shapes.js';
import type { Fault } from './fault-plan.js';
import { forgetOriginal } from './witness-faults.js';

export interface OperatorPlan {
  readonly at: number;
  readonly kind:
    | 'del-node'
    | 'add-node'
    | 'change-wish'
    | 'alter-names'
    | 'reset-names'
    | 'del-witness'
    | 'add-witness'
    | 'switchover'
    | 'switchover-to'
    | 'pause'
    | 'resume'
    | 'maintenance'
    | 'end-maintenance'
    | 'priority'
    | 'failover'
    | 'make-node'
    | 'make-replica'
    | 'set-upstream';
  readonly node: number;
  readonly desiredSync: string;
}

export function planOperators(
  random: Random,
  topology: Topology,
  faults: readonly Fault[],
  until: number,
  kinds?: readonly OperatorPlan['kind'][],
): readonly OperatorPlan[] {
  const plans: OperatorPlan[] = [];
  if (kinds === undefined && random.chance(0.5)) return plans;
  const names = Array.from({ length: topology.nodes }, (_, i) => `n${i + 1}`);
  const syncSettings = [
    '',
    `ANY 1 (${names.join(', ')})`,
    `FIRST 1 (${names.join(', ')})`,
    'n2, n3',
    `ANY 1 (${names[0]}, n2)`,
  ];
  if (topology.nodes > 3) syncSettings.push(`ANY 2 (${names.join(', ')})`);
  const usual: OperatorPlan['kind'][] = ['del-node', 'add-node', 'add-node', 'change-wish', 'change-wish'];
  if (topology.witnesses > 0) usual.push('del-witness', 'add-witness', 'add-witness');
  usual.push(
    'switchover',
    'switchover',
    'switchover-to',
    'switchover-to',
    'maintenance',
    'end-maintenance',
    'priority',
  );
  if (random.chance(0.5)) usual.push('pause', 'pause', 'resume');
  const count = kinds === undefined ? random.integer(1, 4) : 12;
  for (let i = 0; i < count; i++) {
    plans.push({
      at: Math.round(
        faults.length > 0 && random.chance(0.6)
          ? random.pick(faults).at + random.between(-5000, 20_000)
          : random.between(15_000, until),
      ),
      kind: random.pick(kinds ?? usual),
      node: random.integer(0, topology.nodes - 1),
      desiredSync: random.pick(syncSettings),
    });
  }
  return plans;
}

/**
 * In one run of four, operators run `pgkeeper failover` on random nodes during faults. They do not accept
 * data loss, so this excuses no violation.
 */
export function planFailoverRequests(
  random: Random,
  { nodes }: Topology,
  faults: readonly Fault[],
): readonly OperatorPlan[] {
  if (!random.chance(0.25)) return [];
  return faults
    .filter(({ ambush }) => ambush === null && random.chance(0.4))
    .map(({ at }) => ({
      at: Math.round(at + random.between(0, 20_000)),
      kind: 'failover',
      node: random.integer(0, nodes - 1),
      desiredSync: '',
    }));
}

/**
 * In two runs of five, operators also run ALTER SYSTEM RESET synchronous_standby_names on every node, mostly during
 * faults. They do not if they write a list into the files, which would then apply unchecked (docs/internals/gaps.md).
 */
export function withResets(
  plans: readonly OperatorPlan[],
  random: Random,
  faults: readonly Fault[],
): readonly OperatorPlan[] {
  if (!random.chance(0.4) || plans.some(({ kind }) => kind === 'change-wish')) return plans;
  const resets: readonly OperatorPlan[] = faults
    .filter(({ ambush }) => ambush === null && random.chance(0.5))
    .map(({ at }) => ({
      at: Math.round(at + random.between(-2000, 1.5 * random.pick([1000, 10_000, 40_000]))),
      kind: 'reset-names',
      node: 0,
      desiredSync: '',
    }));
  return [...plans, ...resets];
}

export function scheduleOperators(cluster: Cluster, plans: readonly OperatorPlan[]): void {
  for (const plan of plans) cluster.world.at(plan.at, () => perform(cluster, plan));
}

const plannedWork: ReadonlySet<OperatorPlan['kind']> = new Set<OperatorPlan['kind']>([
  'switchover',
  'switchover-to',
  'pause',
  'resume',
  'maintenance',
  'end-maintenance',
  'priority',
  'failover',
]);

function perform(cluster: Cluster, plan: OperatorPlan): void {
  const host = cluster.hosts[plan.node];
  const master = cluster.writable[0];
  if (host === undefined) return;
  // Start no planned work after the faults are healed, so that the cluster can settle.
  if (cluster.healed && plannedWork.has(plan.kind)) return;
  cluster.outages.disturbed();
  if (plan.kind === 'resume') return resume(cluster);
  if (plan.kind === 'failover') return requestFailover(cluster, host);
  if (plan.kind === 'reset-names') return resetNames(cluster);
  if (master === undefined) return;
  cluster.hurry(20_000);
  cluster.watchClosely(5000);
  cluster.world.say('operator', `${plan.kind} ${host.name} '${plan.desiredSync}' (master ${master.name})`);
  switch (plan.kind) {
    case 'del-node':
      changeNodes(master.server, (row) => (host === master ? null : withoutNode(cluster, row, host.name)));
      return;
    case 'make-replica':
      changeNodes(
        master.server,
        (row) => (host === master ? null : withoutNode(cluster, row, host.name)),
        (list) => [...list, { ...voterOf(host.name, 'node', 300 + plan.node), upstream: null }],
      );
      return;
    case 'set-upstream': {
      const upstream = cluster.hosts[plan.at % (cluster.hosts.length + 1)]?.name ?? null;
      changeNodes(
        master.server,
        (row) => (isCycle(replicasOf(row), host.name, upstream) ? null : row),
        (list) => list.map((one) => (one.name === host.name ? { ...one, upstream } : one)),
      );
      return;
    }
    case 'make-node':
    case 'add-node':
      addNode(cluster, plan.node, plan.kind === 'make-node');
      return;
    case 'del-witness':
      delWitness(cluster, plan.node);
      return;
    case 'add-witness':
      addWitness(cluster, plan.node);
      return;
    case 'change-wish':
      // Edit the file on every server and reload, as an operator would.
      for (const each of cluster.hosts) {
        each.server.alterSystem({ userNames: plan.desiredSync });
        if (each.server.life === 'up') each.server.reload();
      }
      return;
    case 'switchover':
    case 'switchover-to':
      cluster.requests += 1;
      changeNodes(master.server, (row) => {
        const target = plan.kind === 'switchover' ? null : host.name;
        if (openRequest(row) !== null || target === row.master || row.master !== master.name) return null;
        const { epoch } = row;
        const request = { id: cluster.requests, kind: 'switchover', target, state: 'asked', epoch } as const;
        return withOpenRequest(row, request);
      });
      return;
    case 'pause':
      changeNodes(master.server, (row) => withPause(row, 'on'));
      return;
    case 'maintenance':
    case 'end-maintenance':
      changeNodes(master.server, (row) =>
        row.master === host.name ? null : withMaintenance(row, host.name, plan.kind === 'maintenance'),
      );
      return;
    case 'priority':
      changeNodes(master.server, (row) => withPriority(row, host.name, plan.desiredSync === '' ? null : 50));
      return;
    case 'alter-names':
      master.server.alterSystem({ autoNames: plan.desiredSync });
      master.server.reload();
      return;
  }
}

/**
 * Only an armed gate covers the time until the worker's next poll, and only if the other files have no list
 * (docs/internals/gaps.md). Other servers are left out, so that this excuses no violation.
 */
function resetNames(cluster: Cluster): void {
  cluster.watchClosely(5000);
  for (const { name, server } of cluster.hosts) {
    const isCovered = (server.gate?.waitMs ?? 0) > 0 && server.configuration.userNames === '';
    if (!isCovered || server.life !== 'up' || server.frozen) continue;
    cluster.world.say('operator', `reset-names ${name}`);
    server.alterSystem({ autoNames: null });
    server.reload();
  }
}

/** How long the session with the failover request stays open. */
const failoverRequestMs = 30_000;

function requestFailover({ world }: Cluster, { server, settings }: Host): void {
  // Skip a node with priority 0: it would need a new failover request each time it is fenced.
  if (server.life !== 'up' || server.writable || settings.priority === 0) return;
  world.say('operator', `failover on ${server.name}`);
  server.failoverRequest = false;
  world.after(failoverRequestMs, () => {
    server.failoverRequest = null;
  });
}

/**
 * Runs resume() on the master, whose worker ends the pause once it has its votes. If no server accepts
 * writes, runs it on every standby. An operator who does that has made sure that no former master is running.
 */
export function resume(cluster: Cluster): void {
  const [master] = cluster.writable;
  if (master !== undefined) {
    for (const { server } of cluster.hosts) server.overruled = null;
    changeNodes(master.server, (row) => (pauseOf(row) === 'on' ? withPause(row, 'ending') : null));
    return;
  }
  for (const { server } of cluster.hosts) {
    const canResume = server.life === 'up' && !server.frozen && pauseOf(server.row) !== null;
    if (canResume) server.overruled = server.row?.version ?? null;
  }
}

/** Ends pauses and maintenance, so that the cluster can become healthy at the end of a run. */
export function endPlannedWork(cluster: Cluster): void {
  resume(cluster);
  for (const host of cluster.hosts) {
    const { server } = host;
    // The operator starts what workers leave alone: a server that was stopped by hand, a node in maintenance,
    // or the master of a paused cluster.
    const isLeftToOperator =
      (server.cleanShutdown && host.state === 'unreachable') ||
      isInMaintenance(server.row, host.name) ||
      (pauseOf(server.row) !== null && server.row?.master === host.name);
    const isDown = server.life === 'down' && host.powered && host.worker !== null;
    if (isLeftToOperator && isDown && cluster.writable.length === 0) server.start();
    if (!server.writable) continue;
    changeNodes(host.server, (row) =>
      row.nodes.some(({ maintenance }) => maintenance)
        ? row.nodes.reduce((changed, { name }) => withMaintenance(changed, name, false), row)
        : null,
    );
  }
}

/** Null if del_node refuses, or if fewer nodes would remain than the topology allows. */
function withoutNode({ topology }: Cluster, row: Registry, name: string): Registry | null {
  const nodes = row.nodes.filter((node) => node.name !== name);
  const fewest = topology.settings.quorum === 'strict' || topology.mayBecomePair ? 2 : 3;
  const isRefused =
    nodes.length === row.nodes.length || nodes.filter(({ kind }) => kind === 'node').length < fewest;
  return isRefused ? null : { ...row, nodes };
}

/** add_node is refused unless the node streams from the master under its name. */
function addNode(cluster: Cluster, place: number, fromReplica: boolean): void {
  const host = cluster.hosts[place];
  const master = cluster.writable[0];
  if (host === undefined || master === undefined || host === master) return;
  const streams = master.server.senders.some((sender) => sender.name === host.name);
  const isReplica = replicaNamed(master.server.row, host.name) !== undefined;
  if (!streams || isReplica !== fromReplica || host.server.recovery.isDelayed) return;
  host.wasNeverNode = false;
  changeNodes(
    master.server,
    (row) =>
      row.nodes.some((node) => node.name === host.name)
        ? null
        : { ...row, nodes: [...row.nodes, cluster.nodeEntry(host.name, 50 + place)] },
    (list) => list.filter(({ name }) => name !== host.name),
  );
}

/**
 * Removes a witness. Most operators of two nodes would replace it instead.
 */
function delWitness(cluster: Cluster, place: number): void {
  const master = cluster.writable[0];
  const witness = cluster.witnesses[place % Math.max(1, cluster.witnesses.length)];
  if (master === undefined || witness === undefined) return;
  changeNodes(master.server, (row) => {
    const nodes = row.nodes.filter(({ name }) => name !== witness.name);
    const pair =
      !cluster.topology.mayBecomePair && row.nodes.filter(({ kind }) => kind === 'node').length === 2;
    return nodes.length === row.nodes.length || pair ? null : { ...row, nodes };
  });
}

/** Registers a witness. One that another server has replaced is removed and added again in one step. */
export function addWitness(cluster: Cluster, place: number): void {
  const master = cluster.writable[0];
  const witness = cluster.witnesses[place % Math.max(1, cluster.witnesses.length)];
  if (master === undefined || witness === undefined || witness.life !== 'up') return;
  if (!cluster.network.connected(master, witness.machine)) return;
  cluster.added += 1;
  forgetOriginal(witness);
  const fresh = witnessOf(witness, 1000 + cluster.added);
  changeNodes(master.server, (row) =>
    row.nodes.filter(({ kind }) => kind === 'node').length < 2
      ? null
      : { ...row, nodes: [...row.nodes.filter(({ name }) => name !== witness.name), fresh] },
  );
}

/**
 * Changes the registry as add_node and del_node do on the master. This commits locally, and changes only the
 * desired membership.
 */
function changeNodes(
  server: Server,
  change: (row: Registry) => Registry | null,
  changeReplicas = (list: readonly Replica[]) => list,
): boolean {
  const row = server.row;
  if (!server.writable || row === null || awaitsItsRow(server)) return false;
  const next = change(row);
  if (next === null) return false;
  server.writeRow(
    shapedRow({ ...withReplicas(next, changeReplicas(replicasOf(row))), version: row.version + 1 }),
  );
  return true;
}
