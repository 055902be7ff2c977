/**
 * Decides from the model's true state whether a master could safely exist. The answer errs towards "no": it
 * is "yes" only if every voter is either wholly sound or wholly gone.
 */
import { isInMaintenance, pauseOf } from '../../../src/core/model/plan.js';
import { compareRegistry, type Registry, type Voter } from '../../../src/core/model/types.js';
import type { Cluster } from '../model/cluster.js';
import { priorityOf, syncSetting } from '../model/configuration.js';
import type { Host } from '../model/host.js';
import type { Server } from '../model/server.js';

/** Voters that can have a master among them. */
export interface Majority {
  readonly servers: readonly Server[];
  /** The hosts of those servers that are nodes. */
  readonly hosts: readonly Host[];
  /** The number of votes that a master needs. */
  readonly needed: number;
}

/** The sound voters that reach each other, if they can have a master. Otherwise null. */
export function possibleMajority(cluster: Cluster): Majority | null {
  const established = cluster.row;
  if (established === null || cluster.network.lossShare > 0) return null;
  const all = [...cluster.hosts.map(({ server }) => server), ...cluster.witnesses];
  // An election may meet any cluster state that is not yet on a majority, so each must allow a master.
  const newer = cluster.hosts
    .flatMap(({ server }) => server.row ?? [])
    .filter((state) => compareRegistry(state, established) > 0);
  const sound = all.filter((server) => isSound(cluster, server, established));
  for (const { machine } of sound) {
    const servers = sound.filter((server) => cluster.network.connected(machine, server.machine));
    if (!servers.every((a) => servers.every((b) => cluster.network.isClear(a.machine, b.machine)))) continue;
    if (!all.every((server) => servers.includes(server) || isGone(cluster, server, servers))) continue;
    const hosts = cluster.hosts.filter(({ server }) => servers.includes(server));
    const voting = servers.filter((server) => established.voters.some((voter) => isServerOf(voter, server)));
    const majority = { servers: voting, hosts, needed: majorityOf(established) };
    if ([established, ...newer].every((state) => allowsMaster(cluster, state, majority))) return majority;
  }
  return null;
}

const majorityOf = ({ voters }: Registry): number => Math.floor(voters.length / 2) + 1;

function hostOf({ hosts }: Cluster, server: Server): Host | undefined {
  return hosts.find((host) => host.server === server);
}

/** No fault affects this server. It may be down if its worker can start it. */
function isSound(cluster: Cluster, server: Server, state: Registry): boolean {
  if (!server.machine.powered || server.machine.paused || server.frozen) return false;
  const host = hostOf(cluster, server);
  if (host === undefined) return server.life === 'up';
  if (host.worker === null || host.stalled || server.startFails || server.connectionsFull) return false;
  if (server.diskMs > 0 || server.loginMs > 0 || server.checkpointerBusyUntil > cluster.world.now)
    return false;
  if (server.replayDelayMs > 0 || server.recovery.paused) return false;
  if ([...server.sessions].some(({ blocksReplay }) => blocksReplay)) return false;
  if (isInMaintenance(state, host.name)) return false;
  if (host.state === 'rejoining' || server.broken) return true;
  // A worker does not start a server that an operator has stopped.
  const isStopped = server.life === 'stopping' || (server.life === 'down' && server.cleanShutdown);
  return !(isStopped && host.state !== 'fenced' && !server.handingOver);
}

/** Neither this server nor its worker can affect the others. */
function isGone(cluster: Cluster, server: Server, others: readonly Server[]): boolean {
  const { machine } = server;
  if (!machine.powered || machine.paused) return true;
  const host = hostOf(cluster, server);
  if (
    (server.life === 'down' || server.frozen || server.gate?.permit.isSpent === true) &&
    (host === undefined || host.worker === null || host.stalled)
  )
    return true;
  if (server.life === 'down' && !server.cleanShutdown && server.startFails) return true;
  const { network } = cluster;
  return others.every(
    (other) => network.path(machine, other.machine) !== 'up' && network.path(other.machine, machine) !== 'up',
  );
}

function allowsMaster(cluster: Cluster, state: Registry, { servers, hosts }: Majority): boolean {
  if (pauseOf(state) !== null) return false;
  const voting = state.voters.filter((voter) => servers.some((server) => isServerOf(voter, server)));
  if (voting.length < majorityOf(state)) return false;
  const nodes = hosts.filter(({ name }) => voting.some((voter) => voter.name === name));
  // A half-rewound server has no data to elect with. It needs a writable source.
  const master = nodes.find(({ name, server }) => name === state.master && !server.broken);
  if (master?.server.writable !== true && nodes.some(({ server }) => server.broken)) return false;
  // A copy needs a running master, and the master needs a majority without the node that is copied (I17).
  const walFrom = master?.server.writable === true ? master.server.recovery.walFrom : 0;
  if (voting.length === majorityOf(state) && nodes.some(({ server }) => server.end < walFrom)) return false;
  if (cluster.watcher.isStrict && !hasListedStandby(state, nodes)) return false;
  if (cluster.watcher.isZoneStrict && !mayReachOtherZone(cluster, state, nodes)) return false;
  if (master?.server.writable !== true && !nodes.some((host) => mayLead(host, state))) return false;
  if (master !== undefined) return true;
  // With sync off, nothing shows what stale data lack (I36).
  if (state.syncWished === 0) return nodes.some(({ server }) => !server.isStale);
  const members = nodes.filter(({ name }) => state.syncMembers.includes(name));
  return members.length > state.syncMembers.length - state.syncNeeded;
}

/** A server that has replaced a witness does not have its vote. */
function isServerOf({ name, identity }: Voter, server: Server): boolean {
  if (name !== server.name) return false;
  return !identity || (identity.address === server.address && identity.timeline === server.branch.tli);
}

export function mayLead({ name, settings, server }: Host, state: Registry): boolean {
  if (settings.priority === 0 || !state.nodes.some((node) => node.name === name)) return false;
  return !server.configuration.fenced || state.master === name;
}

/** With zone_mode = strict, a master needs a standby in another zone. An operator's list may not wait for it. */
function mayReachOtherZone(
  cluster: Cluster,
  { syncWish, nodes: registered }: Registry,
  nodes: readonly Host[],
): boolean {
  const staying = nodes.filter(({ name }) => registered.some((node) => node.name === name));
  return syncWish.endsWith('(*)') && new Set(staying.map(({ name }) => cluster.zoneOf(name))).size > 1;
}

/** In strict mode, a master needs a standby from synchronous_standby_names, whichever node is elected. */
function hasListedStandby(state: Registry, nodes: readonly Host[]): boolean {
  const listed = nodes.filter(({ name }) => priorityOf(syncSetting(state.syncWish), name) > 0);
  return state.syncWish === '' || listed.length >= 2;
}
