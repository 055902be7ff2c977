/**
 * Slows an election down to the speed of its hosts. While there is no master and this worker or its servers are slow,
 * timeouts and pauses grow, so that a step that ran out of time gets more, and retries leave the CPU to the candidate.
 *
 * Only what decides when to give up or to ask again may be stretched. The lease, the guard, a notice, T and the deadline of a
 * claim never are.
 */
import type { Arrived, Keeper } from '../model/state.js';
import { pollTimeoutMs } from '../model/types.js';
import { isStarved } from './starvation.js';

const doublesEveryMs = 2000;
const maxFactor = 8;
/** One stall makes an answer late on each session, so slow servers must be late for longer than this. */
const minLateMs = 1000;
/** A patient worker has fewer late answers, although the load goes on. */
const calmMs = 10_000;

/** Call it at the start of each step. */
export function trackPatience(k: Keeper): void {
  const { patience, now } = k;
  const isLate = now - patience.lateAt < calmMs && patience.lateAt - patience.lateSince > minLateMs;
  if (hasMaster(k) || !(isLate || isStarved(k))) patience.since = now;
  patience.factor = Math.min(maxFactor, 2 ** Math.floor((now - patience.since) / doublesEveryMs));
}

/** A master that claims with a deadline, or looks for its server, counts too, because it has no time to give. */
function hasMaster({ role, links, registry }: Keeper): boolean {
  if (role.kind === 'electing') return role.giveUpAt !== null;
  if (role.kind === 'down' && role.wasMaster && role.server === 'unknown') return true;
  const master = links.get(registry?.master ?? '');
  return role.kind === 'master' || (master?.session === 'open' && master.observation?.inRecovery === false);
}

/** The late answers of a master say nothing about the hosts that would replace it. */
export function ingestLateAnswer(k: Keeper, { command, sentAt }: Pick<Arrived, 'command' | 'sentAt'>): void {
  const { patience, now } = k;
  const isQuick = command.kind === 'renew' || (command.kind === 'observe' && command.wait === undefined);
  if (!isQuick || now - sentAt < pollTimeoutMs(k.settings) || hasMaster(k)) return;
  if (now - patience.lateAt >= calmMs) patience.lateSince = now;
  patience.lateAt = now;
}

export function stretched(k: Keeper, ms: number): number {
  return ms * k.patience.factor;
}

/** The shortest pause between two polls of a server. It stays far below the silence that calls for a notice. */
export function pollPauseMs(k: Keeper): number {
  return ((k.patience.factor - 1) / (maxFactor - 1)) * (k.settings.leaseTtlMs / 4);
}
