/**
 * Carries a worker's report to the commands: what its trial logins, probes and checks have found, the state of backups
 * and pools, and what its HTTP listener has seen. The worker keeps a session on its server, whose last statement has
 * the report as a comment. That session is always open, because it could not be opened once the logins fail.
 */

import type pg from 'pg';
import { type FailoverEffect, parseEffect } from '../../text/failover-effect.js';
import { oneLine } from '../../text/one-line.js';
import { queryWithTimeout } from '../client/connect.js';
import { type EndDate, endDateName } from '../client/end-dates.js';
import { KeptSession } from '../client/kept-session.js';
import type { SlowLookup } from '../client/name-lookup.js';
import { isWorkerSql } from '../client/worker-role.js';
import type { ArchiveReport } from './archive-report.js';
import type { BackupReport } from './backup-report.js';
import type { LoginProofs } from './login-proofs.js';
import type { LostSocket } from './lost-socket.js';
import type { LowDisk } from './low-disk.js';
import type { RestoreAlert, RestoreReport, TestSummary } from './restore-report.js';

export const workerReportSession = 'pgkeeper logins';
/** A login that has failed is tried again after this time. */
export const loginRetryMs = 5000;

export interface LoginFailure {
  readonly server: string;
  /** `local` is the worker's login to its own server. */
  readonly login: 'local' | 'worker' | 'replication';
  readonly error: string;
  /** The server has rejected the login, or this side the server. Otherwise load may be the cause. */
  readonly isRejected: boolean;
}

export interface ProxyGap {
  readonly proxy: string;
  /** The registered nodes that its file lacks. */
  readonly nodes: readonly string[];
}

/** The proxies that send role checks to a worker. */
export interface HeardProxies {
  readonly ids: readonly string[];
  /** False while the worker has only just started, or has more proxies than it keeps. */
  readonly isComplete: boolean;
}

/** Another node that some of a worker's proxies do not reach. */
export interface UnreachedNode {
  readonly node: string;
  /** Their files lack the node, or they do not reach its HTTP listener or its PostgreSQL port, or they are pools and need the module there. */
  readonly cause: 'unlisted' | 'listener' | 'server' | 'module';
  /** Their names, for a sentence. */
  readonly proxies: string;
}

/** Something on a standby that would harm a failover. */
export interface Fault {
  readonly topic: string;
  readonly failover: FailoverEffect;
  readonly text: string;
  readonly fix: string;
}

/** A pool that clients cannot use, or that a switchover could not pause. */
export interface PoolFault {
  /** Host and port. */
  readonly address: string;
  /** `path`: its clients do not reach the master. `standby`: it is the user's own, and points at that standby. */
  readonly kind: 'stopped' | 'console' | 'path' | 'standby';
  /** It is a pool of `proxy-config` or `run`. */
  readonly isOwn: boolean;
  readonly detail: string;
  /** The one node on the pool's host. */
  readonly node?: string | null;
}

/** A fault that the worker's periodic run of `check` has found. */
export interface FailedCheck {
  readonly node: string | null;
  readonly topic: string;
  readonly text: string;
  readonly fix: string;
  /** Only a command on that host can see it. */
  readonly isOfHost: boolean;
  /** Another job has found it, so `check` cannot find it again. */
  readonly isOfJob?: boolean;
}

/** The output of `check-for-worker`. */
export interface CheckResult {
  readonly faults: readonly FailedCheck[];
  /** A server could not be examined, so a fault of the cluster may be missing. */
  readonly isPartial: boolean;
}

export interface WorkerReport {
  /** Only a master has them. */
  readonly poolFaults?: readonly PoolFault[];
  readonly lowDisks?: readonly LowDisk[];
  readonly failedChecks?: readonly FailedCheck[];
  /** The worker has not run its checks in its present role yet. */
  readonly isUnchecked?: boolean;
  /** The server's configuration files have lost lines. They do not fit in here, so a poll reads them itself. */
  readonly hasLostLines?: boolean;
  /** Why the last call of event_command has failed. */
  readonly eventCommandError?: string | undefined;
  /** Never empty. */
  readonly faults?: readonly Fault[];
  /** Why the last of several elections in a row has failed. */
  readonly electionError?: string | undefined;
  readonly proxyGaps?: readonly ProxyGap[];
  /** Undefined if the report has no room. */
  readonly heardProxies?: HeardProxies | undefined;
  readonly unreached?: readonly UnreachedNode[];
  readonly slowLookup?: SlowLookup | undefined;
  readonly lostSocket?: LostSocket | undefined;
  /** On a master: a node that a forced failover or a take-over has removed, and that answers as master too. */
  readonly formerMaster?: { readonly name: string; readonly address: string } | undefined;
  /** Null if no backup setting is set. Undefined if the worker does not know yet. */
  readonly backup?: BackupReport | null | undefined;
  /** Only a master has it. */
  readonly restore?: RestoreReport | undefined;
  /** Only a master has it. */
  readonly archive?: ArchiveReport | undefined;
  /** Undefined if the worker is older than 0.10.0, or has not tried all its logins yet. */
  readonly loginProofs?: LoginProofs | undefined;
  readonly failures: readonly LoginFailure[];
  /** Only those that are near. */
  readonly endDates: readonly EndDate[];
  /** Why the HTTP listener is closed, or '' if it is open. Undefined if the worker has tried none. */
  readonly listenerError?: string | undefined;
}

export function loginName({ server, login }: Pick<LoginFailure, 'server' | 'login'>): string {
  if (login === 'local') return 'a new session on its own server';
  return `a new ${login === 'worker' ? 'session on' : 'replication connection to'} ${server}`;
}

/** One entry for the servers on which a login fails in the same way. */
export function groupFailures(
  failures: readonly LoginFailure[],
): readonly (LoginFailure & { readonly servers: readonly string[] })[] {
  return failures.flatMap((one) => {
    const alike = failures.filter(({ login, error }) => login === one.login && error === one.error);
    return alike[0] === one ? [{ ...one, servers: alike.map(({ server }) => server) }] : [];
  });
}

const timeoutMs = 3000;
/** pg_stat_activity shows 1023 bytes of a statement by default. */
const maxCharacters = 1000;
const maxErrorCharacters = 160;
const maxFaultCharacters = 240;
const seeCheck = 'pgkeeper check shows how to fix it';

const incomplete: Fault = {
  topic: 'worker',
  failover: 'maybe-election',
  text: 'its worker reports more faults than pg_stat_activity shows',
  fix: 'see pgkeeper events',
};

const moreWarnings: FailedCheck = {
  node: null,
  topic: 'worker',
  text: 'a worker reports more warnings than pg_stat_activity shows',
  fix: 'run pgkeeper check on each host',
  isOfHost: false,
};

type Entry =
  | readonly ['pool', string, PoolFault['kind'], boolean, string, string | null]
  | readonly ['check', string | null, string, boolean, string, string, boolean?]
  | readonly ['disk', LowDisk]
  | readonly ['unchecked']
  | readonly ['lost-lines']
  | readonly ['event-command', string]
  | readonly ['more-warnings']
  | readonly ['election', string]
  | readonly ['fault', string, string, string, string]
  | readonly ['more']
  | readonly ['lookup', string, number]
  | readonly ['socket', string, LostSocket['fault']]
  | readonly ['former-master', string, string]
  | readonly ['no-backups']
  | readonly ['archive', ArchiveReport]
  | readonly ['restore-alert', RestoreAlert['code'], string]
  | readonly ['restore-test', string, boolean, number, number]
  | readonly ['backup', number, number, boolean, boolean, number | null, string | null]
  | readonly ['failure', LoginFailure['login'], boolean, string, ...string[]]
  | readonly ['date', EndDate['kind'], string, number]
  | readonly ['proxy', string, ...string[]]
  | readonly ['heard', boolean, string]
  | readonly ['unreached', string, UnreachedNode['cause'], string]
  | readonly ['proofs', string, string]
  | readonly ['listener', string];

/** The lengths that the texts of warnings are cut to, until all entries fit. */
const warningLengths = [maxFaultCharacters, 120, 40];
/** The last entry, which says that some are left out, has this room. */
const moreCharacters = inAscii([['more-warnings']]).length;

/** Leaves out the entries that do not fit, and says so. The log and the metrics have all. */
export function reportComment(report: WorkerReport): string {
  const forms = warningLengths.map((max) => [...mainEntries(report), ...warningEntries(report, max)]);
  const { heardProxies: heard } = report;
  // These ids are no warning, so they yield to every other entry.
  const ids: readonly Entry[] = heard === undefined ? [] : [['heard', heard.isComplete, heard.ids.join(' ')]];
  const whole = [...forms.map((form) => [...form, ...ids]), ...forms]
    .map(inAscii)
    .find(({ length }) => length <= maxCharacters);
  if (whole !== undefined) return whole;
  const entries = forms.at(-1) ?? [];
  const kept: Entry[] = [];
  for (const entry of entries)
    if (inAscii([...kept, entry]).length + moreCharacters <= maxCharacters) kept.push(entry);
  const lacksFault = entries.some(
    (one) => !kept.includes(one) && (one[0] === 'fault' || one[0] === 'failure'),
  );
  return inAscii([...kept, [lacksFault ? 'more' : 'more-warnings']]);
}

/** A missing entry of the backup would pass for good news, so it comes first. */
function mainEntries(report: WorkerReport): readonly Entry[] {
  const { failures, endDates, listenerError, proxyGaps = [], faults = [], electionError } = report;
  const { slowLookup, formerMaster, lostSocket, unreached = [] } = report;
  const entries: Entry[] = [];
  if (report.backup !== undefined) entries.push(backupEntry(report.backup));
  if (report.isUnchecked === true) entries.push(['unchecked']);
  if (report.hasLostLines === true) entries.push(['lost-lines']);
  if (formerMaster !== undefined) entries.push(['former-master', formerMaster.name, formerMaster.address]);
  if (lostSocket !== undefined) entries.push(['socket', lostSocket.path, lostSocket.fault]);
  if (electionError !== undefined) entries.push(['election', electionError.slice(0, maxFaultCharacters)]);
  for (const { login, isRejected, error, servers } of groupFailures(failures))
    entries.push(['failure', login, isRejected, shortened(error, maxErrorCharacters), ...servers]);
  for (const { topic, failover, text, fix } of faults)
    entries.push(['fault', topic, failover, text.slice(0, maxFaultCharacters), fixWithin(fix)]);
  for (const { kind, subject, at } of endDates) entries.push(['date', kind, subject, at]);
  if (listenerError !== undefined) entries.push(['listener', shortened(listenerError, maxErrorCharacters)]);
  if (slowLookup !== undefined) entries.push(['lookup', slowLookup.host, slowLookup.ms]);
  for (const { proxy, nodes } of proxyGaps) entries.push(['proxy', proxy, ...nodes]);
  for (const { node, cause, proxies } of unreached)
    entries.push(['unreached', node, cause, shortened(proxies, maxErrorCharacters)]);
  if (report.loginProofs !== undefined)
    entries.push(['proofs', report.loginProofs.digest, report.loginProofs.proofs]);
  if (report.restore !== undefined) entries.push(...restoreEntries(report.restore));
  return entries;
}

function warningEntries(report: WorkerReport, max: number): readonly Entry[] {
  const { poolFaults = [], failedChecks = [], eventCommandError } = report;
  const entries: Entry[] = [];
  for (const disk of report.lowDisks ?? []) entries.push(['disk', disk]);
  for (const { address, kind, isOwn, detail, node = null } of poolFaults)
    entries.push(['pool', address, kind, isOwn, shortened(detail, max), node]);
  if (report.archive !== undefined) {
    const { foreign, cause } = report.archive;
    const short = cause !== null && 'error' in cause ? { error: shortened(cause.error, max) } : cause;
    entries.push(['archive', { foreign, cause: short }]);
  }
  if (eventCommandError !== undefined) entries.push(['event-command', shortened(eventCommandError, max)]);
  for (const { node, topic, isOfHost, text, fix, isOfJob } of failedChecks) {
    const entry = ['check', node, topic, isOfHost, shortened(text, max), fixWithin(fix, max)] as const;
    entries.push(isOfJob === true ? [...entry, true] : entry);
  }
  return entries;
}

function fixWithin(fix: string, max = maxErrorCharacters): string {
  return fix.length > Math.min(max, maxErrorCharacters) ? seeCheck : fix;
}

function shortened(text: string, max: number): string {
  return text.length > max ? `${text.slice(0, max).replace(/ \S{1,30}$/, ' ')}...` : text;
}

function backupEntry(backup: BackupReport | null): Entry {
  if (backup === null) return ['no-backups'];
  const { endedAt, intervalMs, isScheduled, isOverdue, runningSince, failure } = backup;
  const error = failure && shortened(failure, maxFaultCharacters);
  return ['backup', endedAt, intervalMs, isScheduled, isOverdue, runningSince, error];
}

/** The alerts share a fixed room, so that a long one hides no other. */
function restoreEntries({ alerts, test }: RestoreReport): readonly Entry[] {
  const room = Math.floor((1.5 * maxFaultCharacters) / alerts.length);
  return [
    ...alerts.map(({ code, text }): Entry => ['restore-alert', code, shortened(text, room)]),
    ...(test === null
      ? []
      : [['restore-test', test.node, test.hasPassed, test.endedAt, test.durationMs] as const]),
  ];
}

/** ASCII passes every server encoding. */
function inAscii(entries: readonly Entry[]): string {
  const escaped = (character: string): string =>
    `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;
  return JSON.stringify(entries).replace(/[^ -~]/g, escaped);
}

export async function showWorkerReport(client: pg.Client, report: WorkerReport): Promise<void> {
  await queryWithTimeout(client, `select -- ${reportComment(report)}`, [], timeoutMs);
}

/** Selects the comment, or null. It takes the newest session, because a broken one may linger. */
export const workerReportSql = `(select substring(a.query from '^select -- (.*)$') from pg_stat_activity a
    where a.application_name = '${workerReportSession}' and ${isWorkerSql} order by a.backend_start desc limit 1)`;

/** The report of the worker beside that server. */
export async function fetchWorkerReport(conninfo: string): Promise<WorkerReport> {
  const session = new KeptSession('pgkeeper report');
  return session.run(conninfo, timeoutMs, readWorkerReport).finally(() => session.end());
}

export async function readWorkerReport(client: pg.Client): Promise<WorkerReport> {
  const { rows } = await queryWithTimeout(client, `select ${workerReportSql} as comment`, [], timeoutMs);
  return parseWorkerReport((rows[0]?.['comment'] ?? null) as string | null);
}

type SingleKey =
  | 'listenerError'
  | 'electionError'
  | 'eventCommandError'
  | 'isUnchecked'
  | 'hasLostLines'
  | 'heardProxies'
  | 'slowLookup'
  | 'lostSocket'
  | 'loginProofs'
  | 'archive'
  | 'formerMaster';

/** An entry of a newer release is left out. A comment that was cut counts as a fault. */
export function parseWorkerReport(comment: string | null): WorkerReport {
  const report = { failures: [] as LoginFailure[], endDates: [] as EndDate[] };
  const errors: {
    -readonly [Key in SingleKey]?: WorkerReport[Key];
  } = {};
  const faults: Fault[] = [];
  const proxyGaps: ProxyGap[] = [];
  const unreached: UnreachedNode[] = [];
  const poolFaults: PoolFault[] = [];
  const failedChecks: FailedCheck[] = [];
  const lowDisks: LowDisk[] = [];
  let backup: WorkerReport['backup'];
  const alerts: RestoreAlert[] = [];
  let test: TestSummary | null = null;
  try {
    for (const entry of JSON.parse(comment ?? '[]') as readonly Entry[]) {
      if (entry[0] === 'failure') {
        const [, login, isRejected, error, ...servers] = entry;
        for (const server of servers)
          report.failures.push({ server: oneLine(server), login, isRejected, error: oneLine(error) });
      } else if (entry[0] === 'date') {
        const date = { kind: entry[1], subject: oneLine(entry[2]), at: new Date(entry[3]).getTime() };
        if (endDateName(date) !== undefined && !Number.isNaN(date.at)) report.endDates.push(date);
      } else if (entry[0] === 'fault') {
        const [, topic, failover, text, fix] = entry;
        faults.push({
          topic: oneLine(topic),
          failover: parseEffect(failover),
          text: oneLine(text),
          fix: oneLine(fix),
        });
      } else if (entry[0] === 'backup') {
        const [, endedAt, intervalMs, isScheduled, isOverdue, runningSince, error] = entry;
        backup = {
          endedAt,
          intervalMs,
          isScheduled,
          isOverdue,
          runningSince,
          failure: error && oneLine(error),
        };
      } else if (entry[0] === 'pool') {
        const [, address, kind, isOwn, detail, node] = entry;
        poolFaults.push({
          address: oneLine(address),
          kind,
          isOwn,
          detail: oneLine(detail),
          node: node && oneLine(node),
        });
      } else if (entry[0] === 'check') {
        const [, node, topic, isOfHost, text, fix, isOfJob] = entry;
        const texts = { topic: oneLine(topic), text: oneLine(text), fix: oneLine(fix) };
        failedChecks.push({ node: node && oneLine(node), isOfHost, ...texts, ...(isOfJob && { isOfJob }) });
      } else if (entry[0] === 'more-warnings') failedChecks.push(moreWarnings);
      else if (entry[0] === 'disk') lowDisks.push(entry[1]);
      else if (entry[0] === 'unchecked') errors.isUnchecked = true;
      else if (entry[0] === 'lost-lines') errors.hasLostLines = true;
      else if (entry[0] === 'event-command') errors.eventCommandError = oneLine(entry[1]);
      else if (entry[0] === 'archive') errors.archive = entry[1];
      else if (entry[0] === 'no-backups') backup = null;
      else if (entry[0] === 'restore-alert') alerts.push({ code: entry[1], text: oneLine(entry[2]) });
      else if (entry[0] === 'restore-test')
        test = { node: oneLine(entry[1]), hasPassed: entry[2], endedAt: entry[3], durationMs: entry[4] };
      else if (entry[0] === 'lookup') errors.slowLookup = { host: oneLine(entry[1]), ms: entry[2] };
      else if (entry[0] === 'socket') errors.lostSocket = { path: oneLine(entry[1]), fault: entry[2] };
      else if (entry[0] === 'former-master')
        errors.formerMaster = { name: oneLine(entry[1]), address: oneLine(entry[2]) };
      else if (entry[0] === 'more') faults.push(incomplete);
      else if (entry[0] === 'election') errors.electionError = oneLine(entry[1]);
      else if (entry[0] === 'proxy') proxyGaps.push({ proxy: oneLine(entry[1]), nodes: entry.slice(2) });
      else if (entry[0] === 'heard')
        errors.heardProxies = { isComplete: entry[1], ids: entry[2].split(' ').filter((id) => id !== '') };
      else if (entry[0] === 'unreached')
        unreached.push({ node: oneLine(entry[1]), cause: entry[2], proxies: oneLine(entry[3]) });
      else if (entry[0] === 'proofs') errors.loginProofs = { digest: entry[1], proofs: entry[2] };
      else if (entry[0] === 'listener') errors.listenerError = oneLine(entry[1]);
    }
    return {
      ...report,
      ...errors,
      ...(backup !== undefined && { backup }),
      ...((alerts.length > 0 || test !== null) && { restore: { alerts, test } }),
      ...(faults.length > 0 && { faults }),
      ...(proxyGaps.length > 0 && { proxyGaps }),
      ...(unreached.length > 0 && { unreached }),
      ...(lowDisks.length > 0 && { lowDisks }),
      ...(poolFaults.length > 0 && { poolFaults }),
      ...(failedChecks.length > 0 && { failedChecks }),
    };
  } catch {
    return { failures: [], endDates: [], faults: [incomplete] };
  }
}
