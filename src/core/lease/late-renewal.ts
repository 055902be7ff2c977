/** Reports a master's renewal that came close to the end of its lease. No decision depends on it. */

import { heartbeatMs, votersOf } from '../links/links.js';
import { note, type Turn } from '../links/turn.js';
import type { KeeperEvent } from '../model/events.js';
import type { Keeper } from '../model/state.js';
import { failoverTimeMs, leaseMarginMs } from '../model/types.js';
import { heldLinks, neededVotes } from './lease.js';

/** A delay is reported if it uses more than this share of the slack. */
const maxShare = 1 / 2;
/** With the recommended T, the same delay would use this share. */
const comfortableShare = 1 / 3;
/** Within this time, only a delay that needs a longer T is reported again. */
const repeatAfterMs = 600_000;

export function watchRenewals(k: Keeper, turn: Turn, event: KeeperEvent): void {
  const { role, renewals } = k;
  // A master that claims its lease back has had the closest call of all.
  if (role.kind === 'electing' && role.cause === 'claim') return;
  if (role.kind !== 'master' || role.lapsedAt !== null || votersOf(k).length < 2) {
    renewals.majorityAt = null;
    return;
  }
  renewals.majorityAt ??= k.now;
  if (event.kind !== 'answer') return;
  const times = heldLinks(k).flatMap(({ vote }) => vote?.renewedAt ?? []);
  const majorityAt = times.sort((a, b) => b - a)[neededVotes(k) - 1];
  if (majorityAt === undefined || majorityAt <= renewals.majorityAt) return;
  reportGap(k, turn, k.now - renewals.majorityAt);
  renewals.majorityAt = majorityAt;
}

function reportGap(k: Keeper, turn: Turn, gapMs: number): void {
  const { settings, renewals } = k;
  const intervalMs = Math.min(heartbeatMs(k), settings.leaseTtlMs / 3);
  const slackMs = Math.round(settings.leaseTtlMs - leaseMarginMs(settings) - intervalMs);
  const lateMs = Math.round(gapMs - intervalMs);
  // A longer gap is a wait under the commit hold, for servers that were down.
  if (lateMs <= maxShare * slackMs || gapMs > 2 * failoverTimeMs(settings)) return;
  const count = Math.ceil((settings.keepaliveCount * lateMs) / (comfortableShare * slackMs));
  const comfortableMs = count * settings.keepaliveTimeMs;
  if (comfortableMs <= renewals.comfortableMs && k.now < renewals.reportedAt + repeatAfterMs) return;
  renewals.comfortableMs = comfortableMs;
  renewals.reportedAt = k.now;
  note(k, turn, 'renewal-late', { lateMs, slackMs, comfortableMs });
}
