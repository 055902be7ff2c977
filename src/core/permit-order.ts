/** The permit that a master gives its commit gate with each order (I37). */

import { leaseUntil, majorityOf } from './lease/lease.js';
import { allowsPermit, graceMs, isLate } from './lease/permit.js';
import { linkOf, seenSince, votersOf } from './links/links.js';
import type { Master } from './model/master-state.js';
import type { PermitOrder, PermitTerms } from './model/permit.js';
import { isInMaintenance, priorityOf } from './model/plan.js';
import type { Keeper, Link } from './model/state.js';
import { failoverTimeMs, holdNames, type Registry } from './model/types.js';

/** Undefined withdraws the permit. */
export function permitOrder(k: Keeper): PermitOrder | undefined {
  if (k.own.observation?.gate?.permit === undefined || !allowsPermit(k)) return undefined;
  const { role, settings } = k;
  if (role.kind === 'master' && role.lapsedAt !== null)
    return { terms: null, renewedAt: excusedAt(k, role.lapsedAt), probes: true };
  return {
    terms: role.kind === 'master' ? termsOf(k, role) : null,
    renewedAt: leaseUntil(k) - settings.leaseTtlMs,
    probes: isLate(k) || k.now - k.own.lastAlive > 0.6 * failoverTimeMs(settings),
  };
}

/** Null unless the cluster state is established, and synchronous_standby_names is the value for it. */
function termsOf(k: Keeper, m: Master): PermitTerms | null {
  const { registry, own, settings } = k;
  if (registry === null || m.change !== null) return null;
  const names = establishedNames(k, m, registry);
  if (names !== own.observation?.names || names === holdNames) return null;
  const { syncMembers, syncNeeded } = registry;
  const senders = syncMembers.flatMap((name) => m.verifiedSenders.get(name) ?? []);
  if (senders.length < syncNeeded) return null;
  return {
    names,
    senders,
    needed: syncNeeded,
    neededForElection: neededForElection(k, registry),
    holdMs: Math.ceil(Math.max(failoverTimeMs(settings), settings.holdTimeMs ?? 0)),
    graceMs: Math.ceil(graceMs(k)),
  };
}

/** A starved master may lose its lease before it has established by itself what its election just did. */
function establishedNames({ own }: Keeper, m: Master, { version }: Registry): string | null {
  if (version === m.establishedVersion && seenSince(own, m.since)) return m.appliedNames;
  return version === m.elected?.version ? m.elected.names : null;
}

/** More streams than any server has. */
const noElection = 1_000_000;

/** The watcher cannot see the witnesses, so they count as present. */
function neededForElection(k: Keeper, registry: Registry): number {
  const { voters, syncMembers, syncNeeded } = registry;
  const nodes = voters.filter(({ kind }) => kind === 'node');
  const hasCandidate = nodes.some(({ name }) => {
    const priority = priorityOf(registry, name, linkOf(k, name)?.observation?.priority ?? 1);
    return name !== k.settings.name && priority > 0 && !isInMaintenance(registry, name);
  });
  if (!hasCandidate) return noElection;
  return Math.max(syncMembers.length - syncNeeded + 1, majorityOf(voters) - (voters.length - nodes.length));
}

/**
 * While so many voters restart that the others cannot elect anybody, a kill would only add to the outage. That
 * counts as a renewal, for worker_grace in all. The time is rounded, because each new value costs an order.
 */
function excusedAt(k: Keeper, lapsedAt: number): number {
  const { now, settings } = k;
  const others = votersOf(k).filter(({ name }) => name !== settings.name);
  const rest = others.filter(({ name }) => !isRestarting(k, linkOf(k, name)));
  if (rest.length === others.length || rest.length >= majorityOf(votersOf(k)))
    return Number.NEGATIVE_INFINITY;
  const failoverMs = failoverTimeMs(settings);
  const stepMs = failoverMs / 10;
  return Math.min(Math.floor(now / stepMs) * stepMs, lapsedAt + (settings.workerGraceMs ?? 0) - failoverMs);
}

/** The voter has announced its shutdown, and is still down or too young to vote. A host that reboots is silent. */
function isRestarting({ now, settings }: Keeper, link: Link | undefined): boolean {
  if (link?.cut !== 'planned-stop') return false;
  if (link.session !== 'open')
    return link.cutAt >= link.openedAt && link.failure !== 'speaks' && link.failure !== 'foreign';
  return link.vote === null && now - link.openedAt < settings.leaseTtlMs;
}

/** Whether the gate needs no new order for the permit's sake. Under the lease, each renewal brings one anyway. */
export function isSamePermit(
  a: PermitOrder | undefined,
  b: PermitOrder | undefined,
  hasLease: boolean,
): boolean {
  if (a === undefined || b === undefined) return a === b;
  if (a.probes !== b.probes || (!hasLease && a.renewedAt < b.renewedAt)) return false;
  return b.terms === null || JSON.stringify(a.terms) === JSON.stringify(b.terms);
}
