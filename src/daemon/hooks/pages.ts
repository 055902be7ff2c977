/** Which events reach event_command in each event_mode. Pure. */
import { isWarning, type Note, type ReasonCode } from '../../core/model/reasons.js';
import type { Settings } from '../../settings/settings.js';

/** Planned work, load or a short fault causes these. If the state lasts, a finding reports it, and its end. */
const passing: ReadonlySet<ReasonCode> = new Set<ReasonCode>([
  'server-lost',
  'server-found-fenced',
  'server-left-alone',
  'server-overloaded',
  'server-refuses',
  'renewal-late',
  'node-lost',
  'cannot-connect',
  'master-suspected',
  'master-crashed',
  'master-without-lease',
  'master-left',
  'lease-lapsed',
  'lease-lapsed-paused',
  'claim-failed',
  'leftover-held',
  'votes-refused',
  'operator-failover',
  'not-streaming',
  'stream-stalled',
  'standby-behind',
  'sync-change-abandoned',
  'went-async',
  'commits-wait',
  'awaits-fencing',
  'one-zone',
  'zone-wait',
  'strict-without-sync',
  'two-nodes',
  'cluster-paused',
  'switchover-refused',
  'pools-resume-failed',
  'login-fails',
  'failover-at-risk',
  'expires-soon',
  'backup-failed',
  'backup-overdue',
  'backup-damaged',
  'restore-test-failed',
  'restore-test-overdue',
]);

export const goodNews: ReadonlySet<ReasonCode> = new Set<ReasonCode>([
  'failed-over',
  'finding-ended',
  'cluster-whole',
]);

/** A warning of its own has announced each of these findings when it began. */
export const findingsWithEvents: readonly string[] = [
  ...['unreachable', 'no-master', 'last-contact', 'without-lease', 'overloaded', 'paused', 'two-nodes'],
  ...['not-streaming', 'wal-differs', 'degraded', 'commits-wait', 'one-zone', 'idle-strict-mode'],
  ...[
    'disk',
    'wal-room-short',
    'slot-given-up',
    'no-transaction-ids',
    'former-master-runs',
    'foreign-witness',
  ],
  ...['login-fails', 'login-in-doubt', 'not-ready', 'standby-cannot-archive', 'expires-soon'],
  ...['backup-failed', 'backup-overdue', 'backup-damaged', 'restore-test-failed', 'restore-test-overdue'],
  'archive-gap',
];

export function isPage({ code, details }: Note, mode: Settings['eventMode'], isPaused: boolean): boolean {
  // `pgkeeper stop`, `start` and `upgrade` pause the cluster, and take several nodes down at once.
  if (mode === 'pager' && (code === 'no-majority' || code === 'no-tie-break')) return !isPaused;
  // Two nodes without a witness are a choice, and no fault.
  if (details['finding'] === 'two-nodes') return false;
  if (mode === 'pager') return goodNews.has(code) || (isWarning(code) && !passing.has(code));
  return isWarning(code) && !findingsWithEvents.includes(String(details['finding']));
}
