/**
 * Pure functions that choose the synchronous set to aim for, and the next step towards it.
 *
 * The server waits for k_c acknowledgements out of C, and the cluster state promises k_r of R. At every
 * instant C is a subset of R, k_r <= k_c, and every acknowledged commit is on at least k_r members of R. Two
 * paths keep that true:
 *
 * - registry-first (k is lowered, members are only added, or sync goes off): establish the cluster state,
 * then change the setting.
 * - under-hold (everything else): prove the commit hold, wait until the new R has flushed all WAL, establish
 * the cluster state, then change the setting.
 */

import { formatStandbyNames, isSameName, parseStandbyNames } from '../formats/standby-names.js';
import type { SyncState } from '../model/effects.js';
import type { DesiredSync, DesiredSyncProblem } from '../model/master-state.js';
import type { Keeper } from '../model/state.js';
import { holdNames, type Registry, type Voter } from '../model/types.js';
import { isZoneStrict, neededForTwoZones } from '../model/zones.js';
import { holdsWhenAlone } from './awaited-standby.js';
import { neverCommitsAlone, waitsForOtherZone } from './strict-mode.js';

export const noDesiredSync: DesiredSync = {
  kind: 'desired-sync',
  text: '',
  method: 'priority',
  needed: 0,
  members: [],
};

/**
 * An election needs one of the k standbys that acknowledged the last commit. It therefore survives the loss
 * of the master and k - 1 standbys, and k has to be the size of the largest minority.
 */
export function neededForMinority({ voters }: Registry): number {
  const standbys = voters.filter(({ kind }) => kind === 'node').length - 1;
  return Math.max(1, Math.min(Math.floor((voters.length - 1) / 2), standbys));
}

/** The k of auto_sync under this master. */
export function autoNeeded(registry: Registry, master: string | null): number {
  return Math.max(neededForMinority(registry), neededForTwoZones(registry, master));
}

/**
 * The synchronous_standby_names of the configuration files. If they have none, auto_sync supplies one as soon
 * as a standby votes. In strict mode that value outlasts the last standby.
 */
export function configuredNames(k: Keeper, file: string | null): string | null {
  const { settings, registry } = k;
  if (file !== null || settings.autoSync !== true || registry === null) return file;
  const isKept = neverCommitsAlone(k) && registry.syncWished > 0;
  return hasVotingStandby(registry) || isKept ? autoList(registry, settings.name) : null;
}

export function hasVotingStandby({ voters, nodes }: Registry): boolean {
  // A node that was removed keeps its vote for a while, but `*` no longer stands for it.
  const stays = ({ kind, name }: Voter) => kind === 'node' && nodes.some((node) => node.name === name);
  return voters.filter(stays).length > 1;
}

/** The list of auto_sync under this master. */
export function autoList(registry: Registry, master: string | null): string {
  return `ANY ${autoNeeded(registry, master)} (*)`;
}

/**
 * Whether auto_sync counts as on where it is not set. The cluster state decides that, so that every master goes on in the
 * same mode. add_node gives a new cluster the list of auto_sync. An asynchronous cluster of an earlier release has none.
 */
export function isAutoByDefault(registry: Registry): boolean {
  const { syncWish, master } = registry;
  return isManaged(registry) ? syncWish === autoList(registry, master) : isAutoList(syncWish);
}

/** Whether auto_sync could have made this list. */
export function isAutoList(text: string): boolean {
  return /^ANY \d+ \(\*\)$/.test(text);
}

/**
 * Resolves a desired configuration to nodes. If the list names the present master but not the former one,
 * that name now stands for the former master.
 */
export function resolveDesiredSync(
  text: string,
  self: string,
  formerMaster: string | null,
  nodes: readonly Voter[],
): DesiredSync | DesiredSyncProblem {
  const parsed = parseStandbyNames(text);
  if (parsed.kind === 'problem') return { kind: 'refused', why: parsed.message };
  const names = parsed.value.names.filter((name) => name !== holdNames);
  if (names.length === 0) return noDesiredSync;
  const namesFormer = formerMaster !== null && names.some((name) => isSameName(name, formerMaster));
  const swapped = names.map((name) =>
    isSameName(name, self) && formerMaster !== null && !namesFormer ? formerMaster : name,
  );
  const members: string[] = [];
  const listed = swapped.flatMap((name) =>
    name === '*' ? nodes.filter(({ kind }) => kind === 'node').map((node) => node.name) : [name],
  );
  for (const name of listed) {
    const node = nodes.find((candidate) => candidate.kind === 'node' && isSameName(candidate.name, name));
    if (node !== undefined && node.name !== self && !members.includes(node.name)) members.push(node.name);
  }
  const value = { ...parsed.value, names: swapped };
  return {
    kind: 'desired-sync',
    text: formatStandbyNames(value),
    method: value.method,
    needed: value.needed,
    members,
  };
}

/**
 * True if no listed name is a registered node: a pg_receivewal, or a mistake. No failover can rely on those.
 */
export function namesNobody({ needed, members }: DesiredSync): boolean {
  return needed > 0 && members.length === 0;
}

/**
 * Does the list in this server's files equal the desired configuration in force, except that it has this
 * node's name in place of a former master's? A restarted worker no longer knows who that master was.
 */
export function isSameDesiredSync(file: string, inForce: string, self: string): boolean {
  const [ours, theirs] = [parseStandbyNames(file), parseStandbyNames(inForce)];
  if (ours.kind !== 'parsed' || theirs.kind !== 'parsed') return false;
  const [a, b] = [ours.value, theirs.value];
  if (a.method !== b.method || a.needed !== b.needed || a.names.length !== b.names.length) return false;
  return a.names.every((name, i) => isSameName(name, b.names[i] ?? '') || isSameName(name, self));
}

/** Does the worker manage synchronous_standby_names? Otherwise the setting belongs to the operator. */
export function isManaged(registry: Registry | null): boolean {
  return registry !== null && (registry.syncWished > 0 || registry.syncMembers.length > 0);
}

export function syncStateOf(registry: Registry): SyncState {
  return {
    desiredSync: registry.syncWish,
    members: registry.syncMembers,
    needed: registry.syncNeeded,
    wished: registry.syncWished,
  };
}

/**
 * The master's synchronous_standby_names for a cluster state. It is empty when sync is off or degraded, except
 * that a degraded cluster holds its commits in strict mode, and right after a switchover. With zone_mode = strict
 * it is the commit hold for any set that leaves commits in one zone.
 */
export function namesFor(row: SyncState, method: DesiredSync['method'], k: Keeper): string {
  if (row.needed === 0) return row.wished > 0 && holdsWhenAlone(k) ? holdNames : '';
  if (waitsForOtherZone(k, row)) return holdNames;
  return withoutDisputed(k, formatStandbyNames({ method, needed: row.needed, names: row.members }));
}

/**
 * Takes out the names in which another server confirms commits (foreign-senders.ts). C stays a subset of R, so
 * this need not wait for a change of the cluster state.
 */
export function withoutDisputed({ role }: Keeper, names: string): string {
  if (role.kind !== 'master' || role.disputed.size === 0) return names;
  const parsed = parseStandbyNames(names);
  if (parsed.kind !== 'parsed') return names;
  const isDisputed = (name: string): boolean => [...role.disputed].some((one) => isSameName(one, name));
  const kept = parsed.value.names.filter((name) => !isDisputed(name));
  if (kept.length === parsed.value.names.length) return names;
  return kept.length < parsed.value.needed ? holdNames : formatStandbyNames({ ...parsed.value, names: kept });
}

/** A cache for namesForSyncState, which a master calls in every step. */
const namesOfRow = new WeakMap<
  Registry,
  { readonly method: DesiredSync['method']; readonly names: string }
>();

export function namesForSyncState(registry: Registry, method: DesiredSync['method'], k: Keeper): string {
  const isDisputed = k.role.kind === 'master' && k.role.disputed.size > 0;
  if (registry.syncNeeded === 0 || isDisputed || isZoneStrict(k.settings, registry))
    return namesFor(syncStateOf(registry), method, k);
  const known = namesOfRow.get(registry);
  if (known?.method === method) return known.names;
  const names = namesFor(syncStateOf(registry), method, k);
  namesOfRow.set(registry, { method, names });
  return names;
}

/** The set to aim for: desired nodes that stream, and present members that have not been lost for T. */
export function targetSyncState(
  current: SyncState,
  desiredSync: DesiredSync,
  seen: { streams(name: string): boolean; lost(name: string): boolean; registered(name: string): boolean },
): SyncState {
  const { streams, lost, registered } = seen;
  if (desiredSync.needed === 0) return { desiredSync: desiredSync.text, members: [], needed: 0, wished: 0 };
  const usable = desiredSync.members.filter((name) =>
    current.members.includes(name) && current.needed > 0 ? !lost(name) : streams(name),
  );
  const needed = Math.min(desiredSync.needed, usable.length);
  // With no member left, sync is degraded and R is kept: it names the nodes that may have acknowledged
  // commits.
  const members = needed === 0 ? current.members.filter(registered) : usable;
  return { desiredSync: desiredSync.text, members, needed, wished: desiredSync.needed };
}

export function isSameSync(a: SyncState, b: SyncState): boolean {
  return (
    a.desiredSync === b.desiredSync &&
    a.needed === b.needed &&
    a.wished === b.wished &&
    a.members.length === b.members.length &&
    a.members.every((name, i) => name === b.members[i])
  );
}

export interface SyncStep {
  readonly path: 'registry-first' | 'under-hold';
  readonly target: SyncState;
}

/**
 * The next step from `current` towards `desired`. Null if they are equal. Across zones, k is lowered together with
 * the removal of a member: 1 of {a2, b1} on the way from 2 of them to 1 of {b1} would promise only one zone.
 */
export function nextSyncStep(current: SyncState, desired: SyncState, isAcrossZones = false): SyncStep | null {
  if (isSameSync(current, desired)) return null;
  if (desired.wished === 0) return { path: 'registry-first', target: desired };
  const keepsAll = current.members.every((name) => desired.members.includes(name));
  const isOneStep = isAcrossZones && !keepsAll && desired.needed > 0;
  if (desired.needed < current.needed && !isOneStep) {
    const members = [
      ...current.members,
      ...desired.members.filter((name) => !current.members.includes(name)),
    ];
    return { path: 'registry-first', target: { ...desired, members } };
  }
  if (desired.needed === current.needed && keepsAll) return { path: 'registry-first', target: desired };
  return { path: 'under-hold', target: desired };
}

export function describeSync(row: SyncState): string {
  if (row.wished === 0) return 'off';
  const members = row.members.join(', ');
  if (row.needed > 0) return `${row.needed} of {${members}}`;
  return members === '' ? 'degraded' : `degraded (last synchronous standbys: ${members})`;
}
