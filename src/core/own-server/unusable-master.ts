/**
 * A master can hold its lease and still serve nobody: it ends every new session with an internal error, all
 * logins hang or get no backend, or its commit gate stays closed. Such a master is replaced, but only by a standby that
 * is better off.
 */

import { isLeftAlone } from '../lease/pause.js';
import { excusesServer } from '../lease/permit.js';
import { ownLink, votersOf } from '../links/links.js';
import { due, note, type Turn } from '../links/turn.js';
import type { KeeperEvent } from '../model/events.js';
import type { Fault, FaultKind, Trials, Usability } from '../model/master-state.js';
import type { Arrived, Keeper, Role } from '../model/state.js';
import { failoverTimeMs } from '../model/types.js';
import { problemOf } from '../switchover/switchover-target.js';
import { hungLoginsMs, ingestLogin, probeLogins } from './logins.js';
import { probeEveryMs, probeTimeoutMs, retire } from './own-server.js';
import { hasSuccessor } from './successor.js';

/**
 * The fault must outlast a standby's first good probe by this time. A cause that all nodes shared may just have
 * been repaired, and the worker tries its gate only once a second.
 */
const repairMs = 2000;
const logEveryMs = 60_000;

export function ingestUsability(
  k: Keeper,
  trials: Trials,
  event: KeeperEvent,
  arrived: Arrived | null,
): void {
  const { usability } = trials;
  if (event.kind === 'login-answered') {
    const { internalError, resourceError } = event;
    ingestLogin(k, trials, resourceError);
    if (resourceError === undefined)
      record(
        k,
        usability,
        'sessions',
        internalError === undefined ? null : `refuses new sessions (${internalError})`,
      );
  }
  if (event.kind === 'standby-probe' && usability.faults.size > 0) {
    if (!event.passed) usability.passesSince.delete(event.voter);
    else if (!usability.passesSince.has(event.voter)) usability.passesSince.set(event.voter, k.now);
  }
  if (arrived?.voter === k.settings.name && arrived.answer.kind === 'observed') {
    const isClosed = arrived.answer.observation.gate?.state === 'closed';
    record(k, usability, 'gate', isClosed ? 'has a closed commit gate' : null);
  }
}

/** `text` is null if the server works in this respect. */
function record(k: Keeper, usability: Usability, kind: FaultKind, text: string | null): void {
  const { faults } = usability;
  if (text !== null) {
    faults.set(kind, { kind, text, since: faults.get(kind)?.since ?? k.now, seenAt: k.now });
    return;
  }
  usability.hasWorked.add(kind);
  faults.delete(kind);
  if (faults.size === 0) usability.passesSince.clear();
}

/** The rule of `replaceIfUnusable`, for a master whose fault has also ended its worker's session. */
export function replaceIfRefusing(k: Keeper, turn: Turn, role: Extract<Role, { kind: 'down' }>): boolean {
  if (role.trials === undefined || role.server !== 'unknown' || k.own.failure !== 'speaks') return false;
  probeLogins(k, turn, role.trials);
  return replaceIfUnusable(k, turn, role.trials);
}

/** True if the local server is being stopped. */
export function replaceIfUnusable(k: Keeper, turn: Turn, { usability, logins }: Trials): boolean {
  const { resourceError } = logins;
  // Like every fault, this one must then last for T.
  const hangsFrom =
    (logins.waitingSince ?? Infinity) + Math.max(hungLoginsMs - failoverTimeMs(k.settings), hungLoginsMs / 2);
  if (due(k, turn, hangsFrom))
    record(
      k,
      usability,
      'sessions',
      resourceError === undefined ? 'answers no login' : `starts no backend (${resourceError})`,
    );
  const faults = [...usability.faults.values()];
  // The gate is closed for a moment after every election.
  if (!faults.some(({ since, seenAt }) => seenAt > since)) return false;
  probeStandbys(k, turn, usability);
  const fault = faults.find(({ since, seenAt }) => seenAt - since >= failoverTimeMs(k.settings));
  if (fault === undefined) return false;
  const since = k.now >= hangsFrom && fault.kind === 'sessions' ? logins.waitingSince : null;
  const details = { fault: fault.text, forMs: Math.round(fault.seenAt - (since ?? fault.since)) };
  const why =
    since !== null && resourceError === undefined && excusesServer(k, since)
      ? 'the worker is late too, and the standbys confirm WAL'
      : whyNotReplaced(k, usability, fault);
  if (why === null) {
    note(k, turn, 'server-unusable', details);
    retire(k, turn);
    return true;
  }
  const mayPassYet = [...usability.passesSince.values()].some((since) => fault.seenAt < since + repairMs);
  if (!mayPassYet && k.now >= usability.loggedAt + logEveryMs) {
    usability.loggedAt = k.now;
    note(k, turn, 'unusable-master-kept', { ...details, why });
  }
  return false;
}

function probeStandbys(k: Keeper, turn: Turn, usability: Usability): void {
  if (!due(k, turn, usability.probedAt + probeEveryMs(k))) return;
  usability.probedAt = k.now;
  for (const { name, kind } of votersOf(k))
    if (kind === 'node' && name !== k.settings.name)
      turn.effects.push({ kind: 'probe-standby', voter: name, timeoutMs: probeTimeoutMs(k) });
}

function whyNotReplaced(k: Keeper, { hasWorked, passesSince }: Usability, fault: Fault): string | null {
  if (isLeftAlone(k)) return 'the cluster is paused';
  // A cause may act only on a master, as a login trigger that writes does. The role would then move forever.
  if (!hasWorked.has(fault.kind)) return 'it has never worked as master, so the next master would fail too';
  const better = [...passesSince].filter(([, since]) => fault.seenAt >= since + repairMs);
  if (better.length === 0) return 'no standby is better off';
  const { registry } = k;
  const { observation } = ownLink(k);
  if (registry === null || observation === null || !hasSuccessor(k, registry))
    return 'no standby could take over safely';
  const problems = better.map(([name]) => problemOf(k, registry, observation, name));
  return problems.includes(null) ? null : problems.join('; ');
}
