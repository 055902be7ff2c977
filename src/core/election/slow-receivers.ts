/**
 * Extends the timeouts of an election while a WAL receiver that it needs is still connecting, as with a slow name
 * server. A new round would restart that receiver, so no round could ever succeed.
 */
import { restriction } from '../history/ranking.js';
import { heldVoters, neededVotes } from '../lease/lease.js';
import { linkOf } from '../links/links.js';
import type { Election } from '../model/election-state.js';
import type { Keeper } from '../model/state.js';

/** A receiver first finishes its lookup of the old master. Each lookup may wait for two silent name servers. */
const maxExtensionMs = 45_000;
/** A login also waits if a firewall hides this node. So the other candidates get this time before each extension. */
const quickRoundsMs = 15_000;

/** The time from which the timeouts of this phase count. */
export function timeoutStart({ phaseAt, connectingAt }: Election): number {
  return Math.max(phaseAt, Math.min(connectingAt, phaseAt + maxExtensionMs));
}

export function trackReceiver(k: Keeper, e: Election, name: string): void {
  const awaits = linkOf(k, name)?.observation?.receiverAwaits;
  if (awaits === 'lookup' || (awaits === 'login' && mayAwaitLogin(k, e))) e.connectingAt = k.now;
}

function mayAwaitLogin(k: Keeper, { baseEpoch: epoch }: Election): boolean {
  if (k.slowLogin?.epoch !== epoch) k.slowLogin = { epoch, since: k.now };
  return (k.now - k.slowLogin.since) % (quickRoundsMs + maxExtensionMs) >= quickRoundsMs;
}

/** For the nodes that do not stream from here yet. A claim does not wait, because it has a deadline. */
export function trackNeededReceivers(k: Keeper, e: Election, missing: readonly string[]): void {
  if (e.cause === 'claim' || k.registry === null || missing.length === 0) return;
  const here = new Set(heldVoters(k).flatMap(({ name }) => (missing.includes(name) ? [] : name)));
  const hasCommits =
    e.lossAccepted || restriction(k.registry, here, here.has(k.registry.master ?? '')).satisfied;
  if (!hasCommits || here.size < neededVotes(k)) for (const name of missing) trackReceiver(k, e, name);
}
