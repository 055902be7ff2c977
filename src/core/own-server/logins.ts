/**
 * Trial logins on the master's server. A slow login shows an overload or a lock, and a successor would inherit
 * either. So it is only reported. unusable-master.ts acts if all logins fail or hang.
 */
import { endSession } from '../links/links.js';
import { isStarvedMaster, postponesLogin } from '../links/starvation.js';
import { due, note, outlastsVote, type Turn } from '../links/turn.js';
import type { Trials } from '../model/master-state.js';
import type { Keeper } from '../model/state.js';
import { failoverTimeMs } from '../model/types.js';
import { probeEveryMs } from './own-server.js';

/** Logins count as hung when none has been answered for this long. */
export const hungLoginsMs = 60_000;
const slowLoginMs = 1500;
const idleIntervalMs = 7000;
/** Each login adds to an overload, and a waiting one occupies a connection. */
const overloadedIntervalMs = 15_000;

function loginIntervalMs(k: Keeper, { logins, usability, isOverloaded }: Trials): number {
  // A server at its limit starts a backend now and then, and rare trials would miss that.
  if (logins.resourceError !== undefined && !logins.areSlow) return probeEveryMs(k);
  if (logins.waitingSince !== null) return overloadedIntervalMs;
  if (!usability.hasWorked.has('sessions') || usability.faults.has('sessions')) return probeEveryMs(k);
  if (isOverloaded) return overloadedIntervalMs;
  return Math.max(probeEveryMs(k), Math.min(idleIntervalMs, 1.4 * failoverTimeMs(k.settings)));
}

export function probeLogins(k: Keeper, turn: Turn, m: Trials): void {
  const { logins } = m;
  if (logins.unansweredSince !== undefined && due(k, turn, logins.unansweredSince + slowLoginMs))
    logins.areSlow = true;
  reportOverload(k, turn, m);
  const overdueAt = outlastsVote(k, k.own)
    ? (k.own.busy?.sentAt ?? k.now) + k.settings.leaseTtlMs / 2
    : Infinity;
  const areFast = logins.waitingSince === null && !logins.areSlow;
  // A login has overtaken the local session's command. So only that backend is stuck, and a new one will answer.
  if (areFast && logins.sentAt >= overdueAt && k.own.vote === null) endSession(k, turn, k.own);
  const isFaulty = logins.waitingSince !== null || m.usability.faults.has('sessions');
  if (!isFaulty && postponesLogin(k, logins.sentAt)) return;
  const soonerAt = areFast && logins.sentAt < overdueAt ? overdueAt : Infinity;
  if (!due(k, turn, Math.min(soonerAt, logins.sentAt + loginIntervalMs(k, m)))) return;
  logins.sentAt = k.now;
  logins.waitingSince ??= k.now;
  logins.unansweredSince ??= k.now;
  turn.effects.push({ kind: 'probe-login', timeoutMs: hungLoginsMs });
}

function reportOverload(k: Keeper, turn: Turn, m: Trials): void {
  if (m.isOverloaded === (m.logins.areSlow || isStarvedMaster(k))) return;
  m.isOverloaded = !m.isOverloaded;
  const sign = m.logins.areSlow
    ? `a login has waited for ${slowLoginMs} ms`
    : 'its worker gets too little CPU time';
  if (m.isOverloaded) note(k, turn, 'server-overloaded', { sign });
  else note(k, turn, 'overload-ended');
}

/** A lack of resources may pass like a hang, so it does not end the wait. */
export function ingestLogin(k: Keeper, { logins }: Trials, resourceError: string | undefined): void {
  if (logins.unansweredSince !== undefined) logins.areSlow = k.now - logins.unansweredSince >= slowLoginMs;
  logins.unansweredSince = undefined;
  logins.resourceError = resourceError;
  if (resourceError === undefined) logins.waitingSince = null;
}
