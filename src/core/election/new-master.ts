/** The initial state of the master role, and the end of an election that was won. */

import { formatLsn, noLsn } from '../formats/lsn.js';
import { note, type Turn } from '../links/turn.js';
import type { Election } from '../model/election-state.js';
import type { Master } from '../model/master-state.js';
import { isPaused } from '../model/plan.js';
import type { Keeper } from '../model/state.js';
import { takeOverSenders } from '../replication/foreign-senders.js';
import { describeSync } from '../replication/sync-plan.js';

export function newMaster(
  k: Keeper,
  oldMaster: string | null,
  desiredSyncInFile: string | null | undefined,
): Master {
  const streamingAt = new Map<string, number>();
  for (const name of k.registry?.syncMembers ?? []) streamingAt.set(name, k.now);
  const epoch = k.registry?.epoch ?? 0;
  if (k.hasWorked?.epoch !== epoch) k.hasWorked = { epoch, kinds: new Set() };
  return {
    kind: 'master',
    since: k.now,
    oldMaster,
    handover: null,
    commandRuns: false,
    lapsedAt: null,
    usesPermit: false,
    change: null,
    changeHeldAt: Number.NEGATIVE_INFINITY,
    pairChangedAt: null,
    changeAfter: k.now,
    unchangedInputs: null,
    establishedVersion: -1,
    establishedLsn: noLsn,
    establishedVoters: '',
    elected: null,
    pending: null,
    desiredSyncInFile,
    neededByZones: 0,
    desiredSyncText: desiredSyncInFile === undefined ? null : (k.registry?.syncWish ?? null),
    isDesiredSyncAltered: false,
    isLeftToAutoSync: false,
    hasDefaultList: false,
    lackedAutoSync: k.settings.autoSync === undefined,
    storedSyncVersion: null,
    appliedNames: null,
    holdProven: false,
    filesWork: true,
    filesCheckedAt: Number.NEGATIVE_INFINITY,
    refusedDesiredSync: null,
    unservedSince: null,
    desiredMembers: [],
    streamingAt,
    lastStreamedVersion: null,
    flushedTo: new Map(),
    senders: new Map(),
    sendersAt: Number.NEGATIVE_INFINITY,
    verifiedSenders: new Map(),
    disputed: new Set(),
    lagging: new Map(),
    leavingSince: new Map(),
    desiredSyncReadAt: Number.NEGATIVE_INFINITY,
    flagsSent: '',
    nextMaster: undefined,
    probedAt: k.now,
    ownAliveAt: k.now,
    logins: { sentAt: k.now, waitingSince: null, areSlow: false },
    isOverloaded: false,
    usability: {
      faults: new Map(),
      hasWorked: k.hasWorked.kinds,
      passesSince: new Map(),
      probedAt: Number.NEGATIVE_INFINITY,
      loggedAt: Number.NEGATIVE_INFINITY,
    },
    leaseUntil: k.now,
    async: false,
    strictProblem: null,
    zoneProblem: null,
    fenceCleared: false,
    beganPausedAt: isPaused(k) ? (k.registry?.version ?? null) : null,
    resolved: null,
  };
}

/** The state of a master that continues without the lease. */
export function newLapsedMaster(k: Keeper): Master {
  return { ...newMaster(k, null, undefined), lapsedAt: k.now };
}

/**
 * Enters the master role with what the election has learned, and runs the hook after a promotion. The other
 * workers learn of it through the registry's notification.
 */
export function enterMaster(k: Keeper, turn: Turn, e: Election): void {
  const { registry } = k;
  if (registry === null) throw new Error('invariant: nobody wins an election without a registry');
  const promoted = e.cause === 'failover';
  if (!e.keepEpoch) {
    const sync = e.sync === null ? '-' : describeSync(e.sync);
    const target = e.catchUpTarget;
    const phaseEnds = Object.fromEntries([...e.phaseEndsMs].map(([phase, ms]) => [`${phase}Ms`, ms]));
    note(k, turn, 'master-ready', {
      epoch: e.epoch,
      sync,
      tookMs: Math.round(k.now - e.since),
      since: promoted ? 'the election began' : 'the claim began',
      ...phaseEnds,
      ...(target === null ? {} : { targetMs: target.chosenMs, targetLsn: formatLsn(target.lsn) }),
    });
  }
  k.brokenElections = 0;
  k.leads = true;
  k.role = newMaster(k, promoted ? e.oldMaster : null, promoted ? e.file : undefined);
  // This synchronous_standby_names belongs to a cluster state that was just established. So it is safe,
  // whatever the last observations of the other voters show (altered-names.ts).
  const names = e.sync?.wished === 0 ? '' : (k.own.observation?.names ?? null);
  k.safeNames = e.keepEpoch ? null : names;
  if (k.safeNames !== null) {
    k.role.elected = { version: e.writtenVersion, names: k.safeNames };
    takeOverSenders(k, turn, k.role, e.frozen);
  }
  if (promoted) {
    k.role.commandRuns = true;
    const newMasterName = k.settings.name;
    turn.effects.push({
      kind: 'run-hook',
      hook: 'after',
      event: 'promoted',
      oldMaster: e.oldMaster,
      newMaster: newMasterName,
      epoch: e.epoch,
    });
  }
}
