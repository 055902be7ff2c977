/**
 * What a standby sees of the master's lease from outside: the session of the master's worker on each voter, and how long it
 * has been silent there. With sync off only that lease stops an old master, so the last trace of it counts like a sight of
 * the master itself.
 */

import type { Keeper, Link, Vote } from './state.js';
import { compareRegistry, failoverTimeMs, leaseMarginMs, type Observation, type Registry } from './types.js';
import { mayBeOf } from './worker-names.js';

/** Until when something was said on that voter of which this worker may have seen nothing. */
export function missedOn(k: Keeper, link: Link): number {
  return isLongAgo(k, link) ? k.now : link.missedUntil;
}

function isLongAgo(k: Keeper, link: Link): boolean {
  return k.now - link.obsDoneAt > closeLooks * k.settings.leaseTtlMs;
}

/** Of lease_ttl: what was said on a voter between two looks as close as that, and the end of its session, is not missed. */
const closeLooks = 0.6;

/**
 * Every worker looks at every voter all the while: where its session is seen, or was until just now, that worker lives, whether or
 * not its server can be reached from here. Where this worker could not look for longer it has missed what was said there.
 */
export function noteWorkers(k: Keeper, link: Link, now: Observation, askedAt: number): void {
  const before = link.obs;
  if (isLongAgo(k, link) || wasSetForward(k, link, now)) link.missedUntil = k.now;
  if (now.ballot !== before?.ballot) link.ballotAt = k.now;
  if (now.leaseTtlMs !== before?.leaseTtlMs) link.leaseTtlAt = k.now;
  for (const { name, silentMs } of now.workers) seeWorker(k, name, askedAt - Math.max(0, silentMs));
  if (before === null) return;
  // Counted: one that its worker has left behind may stay, and hide the end of the one that was in use.
  for (const { name } of before.workers)
    if (sessionsOf(now, name) < sessionsOf(before, name)) seeWorker(k, name, k.now);
}

function sessionsOf({ workers }: Observation, shown: string): number {
  let count = 0;
  for (const { name } of workers) if (name === shown) count += 1;
  return count;
}

/** Its clock, by which it tells all ages, has jumped since the last look: what was said in between looks older than it is. */
function wasSetForward(k: Keeper, { obs, obsAt }: Link, now: Observation): boolean {
  if (obs === null || obs.startedAt !== now.startedAt) return false;
  return now.birthAgeMs - obs.birthAgeMs > k.now - obsAt + leaseMarginMs(k.settings) / 2;
}

function seeWorker(k: Keeper, shown: string, at: number): void {
  if (at > (k.workersSeenAt.get(shown) ?? Number.NEGATIVE_INFINITY)) k.workersSeenAt.set(shown, at);
}

/** When the worker of that node was last seen at work on any voter. */
export function workerSeenAt(k: Keeper, node: string): number {
  return Math.max(...[...k.workersSeenAt].filter(([shown]) => mayBeOf(shown, node)).map(([, at]) => at));
}

/** Takes in a look at a voter: is the master's worker there, and when did it last say something? */
export function followTrace(k: Keeper, link: Link, askedAt: number): void {
  const master = k.registry?.master;
  if (link.obs === null || master === undefined || master === null || link.voter === master) return;
  if (master === k.settings.name) return;
  const { trace } = link;
  const saidAt = lastSaidAt(link.obs, master, askedAt);
  link.trace = Number.isFinite(saidAt) ? { master, saidAt, seenAt: askedAt } : null;
  k.seenByPeerAt = Math.max(k.seenByPeerAt, saidAt);
  // With an older word than before it is another session, which that worker has left behind.
  if (trace?.master !== master || saidAt >= trace.saidAt - leaseMarginMs(k.settings)) return;
  const endsAt = trace.saidAt + k.settings.leaseTtlMs;
  // Ended in silence, as a look showed before; else cut, and the worker may have been answered until a moment ago:
  // each word since the last look has put `endsAt` off.
  // How long it was silent before a jump of that voter's clock nobody knows.
  const silentSince = Math.max(trace.saidAt, link.missedUntil);
  if (k.now >= endsAt && trace.seenAt >= lastWordAt(k, trace.saidAt, silentSince)) return;
  k.seenByPeerAt = Math.max(k.seenByPeerAt, k.now);
}

/** In whichever of its sessions there. -Infinity = it has none. */
function lastSaidAt({ workers }: Observation, worker: string, askedAt: number): number {
  let leastMs = Number.POSITIVE_INFINITY;
  for (const { name, silentMs } of workers) if (mayBeOf(name, worker)) leastMs = Math.min(leastMs, silentMs);
  return askedAt - Math.max(0, leastMs);
}

/** The newest row counts. The master of a newer epoch has had a lease, maybe until now, and maybe by sessions that no look has met. */
export function adopt(k: Keeper, registry: Registry): void {
  if (k.registry !== null && compareRegistry(registry, k.registry) <= 0) return;
  const isOther = k.registry !== null && k.registry.master !== registry.master;
  if (k.registry !== null && registry.epoch > k.registry.epoch) k.seenByPeerAt = k.now;
  k.registry = registry;
  if (isOther) followNewMaster(k, registry.master);
}

/** What its worker said on the voters until now was noted as that of a standby. */
function followNewMaster(k: Keeper, master: string | null): void {
  if (master === null || master === k.settings.name) return;
  for (const link of k.links.values()) {
    if (link.obs === null || link.voter === master) continue;
    const saidAt = lastSaidAt(link.obs, master, link.obsAt);
    if (Number.isFinite(saidAt)) link.trace = { master, saidAt, seenAt: link.obsAt };
  }
}

/**
 * A worker that has said nothing for lease_ttl - margin takes its vote for lost, and never says anything in that session again. The
 * voter's clock tells that, and may have been set forward by half a margin unnoticed (`wasSetForward`). It is the lease_ttl of the
 * master that counts: it may be longer than the one here, as while people change it. T is longer than any.
 * A vote keeps the lease_ttl of before until its next renewal: what is shown holds only for words since then.
 */
function lastWordAt({ settings, links, registry }: Keeper, saidAt: number, silentSince = saidAt): number {
  const master = links.get(registry?.master ?? '');
  const isInForce = master !== undefined && saidAt > master.leaseTtlAt;
  const shownMs = (isInForce ? master.obs?.leaseTtlMs : undefined) ?? failoverTimeMs(settings);
  const leaseTtlMs = Math.max(settings.leaseTtlMs, shownMs);
  return silentSince + leaseTtlMs - leaseMarginMs(settings) / 2;
}

/**
 * When to look once more at a voter where the master's session is silent: after the last possible word, and before the session ends
 * by itself. Without that look nothing would tell how it ended, and T would be counted from then. Null = there is no need.
 */
export function lastLookAt(k: Keeper, { trace }: Link): number | null {
  // Of a master before nothing is noted any more.
  if (trace === null || trace.master !== k.registry?.master) return null;
  const at = lastWordAt(k, trace.saidAt);
  return trace.seenAt < at ? at : null;
}

/** The voter frees it after the time that was set with it, whatever the settings say by now. */
export function runsOutAt({ settings }: Keeper, vote: Vote): number {
  // The margin of a lease_ttl that was raised since may be more than all of that time.
  const leaseTtlMs = Math.min(vote.ttlMs, settings.leaseTtlMs);
  return vote.renewedAt + vote.ttlMs - leaseMarginMs({ leaseTtlMs });
}

/** For good: a worker that was held up may read an answer before its timers, and others have gone by its silence (`lastWordAt`). */
export function hasRunOut(k: Keeper, vote: Vote): boolean {
  return k.now >= runsOutAt(k, vote);
}

/** A statement that was sent then has been answered. Where lease_ttl was lowered since, others wait no longer than that. */
export function renewed(vote: Vote, sentAt: number, leaseTtlMs: number): void {
  vote.renewedAt = Math.max(vote.renewedAt, sentAt);
  vote.ttlMs = Math.min(vote.ttlMs, leaseTtlMs);
}
