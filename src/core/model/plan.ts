/**
 * What operators have planned: maintenance, priorities, a pause, the open request. All of it is part of the
 * cluster state, so it is on a majority exactly when that is. This file only reads; the callers decide.
 */
import type { Keeper } from './state.js';
import type { Observation, OpenRequest, Registry, Voter } from './types.js';

function plannedFor(registry: Registry | null, name: string): Voter | undefined {
  return registry?.nodes.find((node) => node.name === name);
}

export function isInMaintenance(registry: Registry | null, name: string): boolean {
  return plannedFor(registry, name)?.maintenance === true;
}

/** The priority that an operator set with set_priority, or else the server's setting. */
export function priorityOf(registry: Registry | null, name: string, setting: number): number {
  return plannedFor(registry, name)?.priority ?? setting;
}

export function pauseOf(registry: Registry | null): 'on' | 'ending' | null {
  for (const node of registry?.nodes ?? []) if (node.pause !== undefined) return node.pause;
  return null;
}

export function openRequest(registry: Registry | null): OpenRequest | null {
  for (const node of registry?.nodes ?? []) if (node.request !== undefined) return node.request;
  return null;
}

/** The request under which the master of the current epoch is handing over; null = it is not. */
export function handoverIn(registry: Registry | null): OpenRequest | null {
  const request = openRequest(registry);
  return request?.state === 'handing-over' && request.epoch === registry?.epoch ? request : null;
}

/**
 * The master is about to stop for a switchover. Each needless session on it is one more process to end while
 * clients wait.
 */
export function isMasterLeaving(registry: Registry | null): boolean {
  const request = openRequest(registry);
  return request !== null && request.state !== 'asked' && request.epoch === registry?.epoch;
}

export function isHandedTo(registry: Registry | null, name: string): boolean {
  return handoverIn(registry)?.target === name;
}

/**
 * Whether this server should start fenced after a reboot. That requires a worker that can make it master
 * again if no other node is, so not in maintenance and not with priority 0. Null until the priority is known.
 */
export function comesBackFenced({ registry, settings, own }: Keeper): boolean | null {
  const node = plannedFor(registry, settings.name);
  if (node === undefined || node.maintenance === true) return false;
  const priority = node.priority ?? own.observation?.priority;
  return priority === undefined ? null : priority > 0;
}

/**
 * Whether this cluster state forbids promoting `name`. A pause allows only the target of a switchover and the
 * former master itself. An operator can also overrule the pause on this server when the master is gone.
 */
export function forbidsPromotion(registry: Registry, name: string, ours: Observation | null): boolean {
  if (pauseOf(registry) === null || ours?.overruled === true) return false;
  return registry.master !== name && !isHandedTo(registry, name);
}

/** Whether the newest known cluster state is paused. */
export function isPaused(k: Keeper): boolean {
  return pauseOf(k.registry) !== null;
}

/**
 * Whether the current pause is on a majority. If so, every election sees it and promotes nobody. A voter
 * counts only if its cluster state is at least as new as the first in which this worker saw the pause.
 */
export function isPauseEstablished(k: Keeper, needed: number): boolean {
  const { pausedAt, role } = k;
  if (pausedAt === null || !isPaused(k) || k.registry === null) return false;
  if (k.registry.epoch !== pausedAt.epoch) return false;
  if (pausedAt.established) return true;
  // It is enough that this master saw it flushed: an election considers all WAL flushed on its voters.
  if (role.kind === 'master' && role.establishedVersion >= pausedAt.version) return true;
  const shown = k.registry.voters.filter(({ name }) => {
    const clusterState = k.links.get(name)?.observation?.registry;
    return (
      clusterState !== null &&
      clusterState !== undefined &&
      clusterState.epoch === pausedAt.epoch &&
      clusterState.version >= pausedAt.version
    );
  });
  return shown.length >= needed;
}
