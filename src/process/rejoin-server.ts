/**
 * Brings a server back as a standby. Stops it, sets aside the WAL that only it has, rewinds or copies it,
 * points it at the master, and starts it. The fence is removed only when the data are on the master's
 * history.
 */

import { nowhereConninfo } from '../core/detection/following.js';
import { isManagedSlot } from '../core/formats/slot-names.js';
import { ballotText, parseBallotEpoch } from '../core/history/ballot.js';
import type { LostWal } from '../core/model/events.js';
import type { Note } from '../core/model/reasons.js';
import { queryWithTimeout, withClient } from '../postgres/client/connect.js';
import { usableSlot } from '../postgres/voting/observation.js';
import { messageOf } from '../text/error-text.js';
import type { CopyProgress } from './copy/fill-options.js';
import type { DamagedData, ReplacementPlan } from './copy/replacement.js';
import { findMaster } from './known-nodes.js';
import type { ServerControl } from './server-control.js';

const askTimeoutMs = 10_000;
const startTimeoutMs = 60_000;
const stopTimeoutMs = 30_000;

export const copyReasons = {
  'copy-other-history': 'the same timeline number on another history',
  'copy-missing-wal': 'the master has removed the WAL that was needed',
  'other-wal': 'it wrote WAL of its own on the timeline of an earlier master, as after a restore',
  'copy-asked': 'asked for',
  'copy-damaged': 'asked for, and the server did not run',
} as const;

export interface RejoinWatcher {
  /** Throws to leave the server as it is. */
  readonly beforeStop?: (plan: ReplacementPlan | undefined) => Promise<void>;
  readonly onProgress?: (progress: CopyProgress) => void;
}

export interface RejoinRequest extends RejoinWatcher {
  readonly source: string;
  /** Why a fresh copy is required. Null if a rewind may be enough. */
  readonly copyBecause: string | null;
  /** The old data may be removed first, if the copy cannot be made beside them. */
  readonly mayEmpty: boolean;
  /** Set if the old data cannot start, or if the operator gives them up. */
  readonly damaged?: DamagedData | undefined;
  /** primary_conninfo with which the server comes back. */
  readonly follow: string;
  /** This server's last timeline has the same number as a timeline of the source, but different WAL. */
  readonly sameNumberTwice: boolean;
  /** The node is no longer registered, so the master is about to drop its slot. */
  readonly isRemoved?: boolean;
  /** Called when the data are marked as stale. */
  readonly onStale?: () => void;
  readonly onLost: (lost: LostWal) => void;
  /** For the log and the events table. */
  readonly onNote?: (note: Note) => void;
}

/** Resolves with a description of what was done. */
export async function rejoinServer(control: ServerControl, request: RejoinRequest): Promise<string> {
  const { follow, source } = request;
  const markStale = (): void => {
    request.onStale?.();
    control.markStale();
  };
  // A standby that an operator rebuilds may be healthy. It stays current until its stop.
  if (request.copyBecause !== copyReasons['copy-asked']) markStale();
  // Check first, so that a running server is not stopped for a rejoin that cannot be made.
  control.refuseUnknownFormat();
  const isCopy = request.copyBecause !== null || control.unfinished() !== null;
  const old = {
    damaged: request.damaged,
    hasOwnWal: request.sameNumberTwice && request.damaged !== 'remove',
  };
  const plan = isCopy ? await control.prepareCopy(source, request.mayEmpty, old) : undefined;
  await control.prepareRejoin();
  if (plan?.whyEmptied !== undefined && request.copyBecause === copyReasons['copy-missing-wal'])
    await requireOtherStandby(control, source);
  await request.beforeStop?.(plan);
  markStale();
  const detail = await control.withoutStarts(async () => {
    // After a clean stop, a restarted worker would leave the server down.
    const isRebuild = request.beforeStop !== undefined && !request.sameNumberTwice;
    await control.stop(isRebuild || request.damaged !== undefined ? 'immediate' : 'fast', stopTimeoutMs);
    // Now that the server is stopped, no session can change its ballot. A candidate that re-pointed it relies
    // on that ballot.
    if (parseBallotEpoch(control.followed()) > parseBallotEpoch(follow)) return null;
    const renewed = await renew(control, request, plan);
    const slot = control.followedSlot();
    const isDropped = request.isRemoved === true && isManagedSlot(slot);
    const isThere = slot !== '' && !isDropped && (await hasSlot(source, slot));
    control.markStandbyOf(follow, isThere ? slot : '');
    return renewed;
  });
  // Do not wait for root here. Other nodes wait with their own rejoin until this one has ended.
  const mayStart = !(await control.isStoppedByRoot());
  if (detail === null) {
    if (mayStart && control.unfinished() === null) await control.start(startTimeoutMs);
    throw new Error('an election pointed this server elsewhere meanwhile');
  }
  if (!mayStart) return `${detail}; not started, because root or the package manager has stopped its unit`;
  try {
    await control.start(startTimeoutMs);
  } catch (error) {
    throw new Error(`${detail}; but the server does not start: ${messageOf(error)}`, { cause: error });
  }
  return detail;
}

function hasRow(source: string, sql: string, values: readonly unknown[]): Promise<boolean> {
  const options = { applicationName: 'pgkeeper rejoin', connectTimeoutMs: askTimeoutMs };
  return withClient(
    source,
    options,
    async (client) => (await queryWithTimeout(client, sql, values, askTimeoutMs)).rows.length > 0,
  );
}

/** The core has checked this, but the full read of the source may have taken hours since. */
async function requireOtherStandby(control: ServerControl, source: string): Promise<void> {
  const sql = `select from pg_stat_replication where state in ('catchup', 'streaming') and application_name = any($1)`;
  if (!(await hasRow(source, sql, [control.nodes().map(({ name }) => name)])))
    throw new Error(
      'the old data would have to be removed first, and no other node streams from the master any more',
    );
}

/** A standby does not stream if its primary_slot_name is missing on the source. */
function hasSlot(source: string, slot: string): Promise<boolean> {
  const sql = `select from pg_replication_slots where slot_name = $1 and ${usableSlot}`;
  return hasRow(source, sql, [slot]).catch(() => false);
}

async function renew(
  control: ServerControl,
  asked: RejoinRequest,
  earlierPlan: ReplacementPlan | undefined,
): Promise<string> {
  const { source, mayEmpty } = asked;
  const epoch = parseBallotEpoch(asked.follow);
  const unfinished = control.unfinished();
  if (unfinished !== null) {
    const left = await control.copy(source, mayEmpty, epoch);
    return `fresh copy, since a ${unfinished.what} from ${unfinished.source} was interrupted${left}`;
  }
  const request =
    !asked.sameNumberTwice && (await control.hasOtherWal(source))
      ? { ...asked, sameNumberTwice: true, copyBecause: asked.copyBecause ?? copyReasons['other-wal'] }
      : asked;
  const { copyBecause } = request;
  const aside = await setAside(control, request);
  const notKept = aside.trouble + (await archive(control, request));
  const hasOwnWal = (aside.hasOwnWal || request.sameNumberTwice) && request.damaged !== 'remove';
  if (copyBecause !== null) {
    const left = await control.copy(source, mayEmpty, epoch, { ...request, earlierPlan, hasOwnWal });
    return `fresh copy: ${copyBecause}${notKept}${left}`;
  }
  const rewind = await control.rewind(source, epoch);
  if (rewind.kind === 'nothing-to-do') return 'nothing to rewind';
  if (rewind.kind === 'rewound') {
    const { lostLogs = [] } = rewind;
    const logs = lostLogs.length === 0 ? '' : `; these logs could not be kept: ${lostLogs.join(', ')}`;
    return `rewound with pg_rewind${notKept}${logs}`;
  }
  const left = await control.copy(source, mayEmpty, epoch, { hasOwnWal });
  return `fresh copy, since a rewind was not possible (${rewind.reason})${notKept}${left}`;
}

/** Never throws, because the node must rejoin even if its lost WAL cannot be saved. */
async function setAside(
  control: ServerControl,
  request: RejoinRequest,
): Promise<{ readonly hasOwnWal: boolean; readonly trouble: string }> {
  try {
    const lost = await control.setLostWalAside(request.source, request.sameNumberTwice);
    if (lost !== null) request.onLost(lost);
    return { hasOwnWal: lost !== null, trouble: '' };
  } catch (error) {
    return {
      hasOwnWal: true,
      trouble: `; could not check for WAL that only this server had (${messageOf(error)})`,
    };
  }
}

/** A failure must not keep the node out. Its worker tries again once the node streams. */
async function archive(control: ServerControl, request: RejoinRequest): Promise<string> {
  try {
    await control.archivePendingWal(
      request.source,
      request.sameNumberTwice,
      request.onNote ?? (() => undefined),
    );
    return '';
  } catch (error) {
    return `; its pending WAL could not be archived (${messageOf(error)})`;
  }
}

/**
 * Replaces half rewound or half copied data by a fresh copy. Such data have no readable registry, so the
 * worker asks the remembered nodes for the master. The copy is fenced, and then rejoins like any fenced
 * server.
 */
export async function finishUnfinished(
  control: ServerControl,
  nodeName: string,
  onStale?: () => void,
): Promise<string> {
  const unfinished = control.unfinished();
  if (unfinished === null) return '';
  const broken = `a ${unfinished.what} from ${unfinished.source}, begun ${unfinished.since}, was interrupted`;
  try {
    // pg_rewind removes the mark.
    onStale?.();
    control.markStale();
    const followed = control.followed();
    const ballot = parseBallotEpoch(followed);
    const master = await findMaster(control.nodes(), nodeName, Math.max(ballot, unfinished.epoch ?? 0));
    const left = await control.copy(master.source, true, master.epoch);
    control.markFenced(null);
    if (ballot > 0) control.follow(nowhereConninfo({ name: nodeName }, followed, ballotText(ballot)));
    return `fresh copy of ${master.name}, since ${broken}${left}`;
  } catch (error) {
    throw new Error(`${broken}, and a fresh copy failed: ${messageOf(error)}`, { cause: error });
  }
}
