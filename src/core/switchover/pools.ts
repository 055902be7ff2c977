/**
 * Pauses PgBouncer before a switchover gives anything up. Whichever node is master afterwards resumes it.
 *
 * The worst outcome is a pool that stays paused for ever. Three rules prevent it: PAUSE is sent only within
 * an open request, every master that finds such a request resumes, and the worker that paused has its own
 * deadline.
 */

import { due, note, type Turn } from '../links/turn.js';
import type { KeeperEvent } from '../model/events.js';
import type { Keeper } from '../model/state.js';
import { failoverTimeMs } from '../model/types.js';

/** Allows for the shutdown, the target's election and after_command. After that, errors beat hanging clients. */
function lastResortMs({ settings }: Keeper): number {
  return settings.shutdownTimeoutMs + 3 * failoverTimeMs(settings);
}

export function namesPools(k: Keeper): boolean {
  return k.settings.poolPauseMs > 0;
}

/** The pools count as paused from here on, because the answer may get lost. */
export function pausePools(k: Keeper, turn: Turn, request: number): void {
  const epoch = k.registry?.epoch ?? 0;
  k.poolsPaused = { request, epoch, until: k.now + lastResortMs(k) };
  turn.effects.push({ kind: 'pause-pools', timeoutMs: k.settings.poolPauseMs });
}

/** Harmless if the pools are not paused. */
export function resumePools(k: Keeper, turn: Turn): void {
  k.poolsPaused = null;
  turn.effects.push({ kind: 'resume-pools' });
}

/**
 * The next master resumes the pools and then ends the request. This worker resumes them again when it sees
 * the request gone, because a master that never received the request has not resumed. If it never sees that,
 * it resumes at its deadline.
 */
export function watchPools(k: Keeper, turn: Turn): void {
  const { poolsPaused: paused, registry } = k;
  if (paused === null) return;
  const isNewer = (registry?.epoch ?? 0) > paused.epoch;
  const isOpen = registry?.nodes.some(({ request }) => request?.id === paused.request) === true;
  if (isNewer && !isOpen) return resumePools(k, turn);
  if (!due(k, turn, paused.until)) return;
  note(k, turn, 'pools-paused-too-long', { forMs: lastResortMs(k) });
  resumePools(k, turn);
}

export function notePools(k: Keeper, turn: Turn, event: KeeperEvent): void {
  if (event.kind === 'pools-paused' && !event.ok) k.poolsPaused = null;
  if (event.kind !== 'pools-resumed') return;
  const { ok, detail, resumed, named } = event;
  if (!ok) note(k, turn, 'pools-resume-failed', { detail });
  else if (resumed > 0) note(k, turn, 'pools-resumed', { resumed, named });
}
