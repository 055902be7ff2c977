/**
 * Open sessions hide that new ones would fail, and a failover needs new ones. So the worker tries its logins once a
 * minute, and reports failures and near end dates to the log, the events, commands and metrics. The results also
 * say whether this node could take over from a master without its lease.
 */

import { failureText } from '../../cluster/connection/failure-text.js';
import { homeOfServer } from '../../cluster/connection/streaming-error.js';
import { addressOf } from '../../core/detection/suspicion.js';
import { pauseOf } from '../../core/model/plan.js';
import type { Note } from '../../core/model/reasons.js';
import type { Registry } from '../../core/model/types.js';
import type { NodeView } from '../../core/node-view.js';
import type { LoginFigures } from '../../http/metrics/login-metrics.js';
import type { Next } from '../../jobs/scheduler.js';
import { parseTarget } from '../../postgres/client/connect.js';
import {
  dayMs,
  type EndDate,
  endDateKey,
  endDateName,
  endDateText,
  endsSoon,
  firstOfEach,
  warningDays,
} from '../../postgres/client/end-dates.js';
import { type FailureKind, isSilence } from '../../postgres/client/failure.js';
import { KeptSession } from '../../postgres/client/kept-session.js';
import { findSlowLookup, type SlowLookup } from '../../postgres/client/name-lookup.js';
import { digestOf } from '../../postgres/reports/login-proofs.js';
import type { LostSocket } from '../../postgres/reports/lost-socket.js';
import {
  type LoginFailure,
  loginName,
  loginRetryMs,
  showWorkerReport,
  type WorkerReport,
  workerReportSession,
} from '../../postgres/reports/worker-report.js';
import { findLostSocket } from '../../process/lost-socket.js';
import { postmasterEnvironment } from '../../process/postmaster.js';
import { oneLine } from '../../text/one-line.js';
import { parseState } from '../../text/worker-state.js';
import { type Attempt, type Login, LoginProbe, serversFor } from './login-probe.js';
import { mayBeStrengthened, protectLogins } from './login-protection.js';
import { unfitVoters } from './readiness/unfit-voters.js';

const everyMs = 60_000;
/** The delay after the start and after a reload. It keeps the trial out of the way of a change of master. */
const soonMs = 3000;
export const loginPeriods = { everyMs, soonMs };
/** An end date is announced again when fewer than this many days are left. */
const reminderDays = [warningDays, 7, 1, 0];

const rejections: readonly FailureKind[] = ['auth', 'tls', 'local', 'missing-database', 'privilege', 'other'];

export interface LoginWatchOptions {
  readonly view: () => Pick<NodeView, 'state' | 'peers' | 'server'>;
  /** Null while the worker knows none, and during a switchover. */
  readonly registry: () => Registry | null;
  readonly nodeName: string;
  readonly ownConninfo: string;
  readonly dataDirectory: string;
  readonly listenerDates: () => readonly EndDate[];
  readonly listenerError: () => string | undefined;
  /** What the other jobs add to the worker's report. */
  readonly otherReports: () => Partial<Omit<WorkerReport, 'failures' | 'endDates'>>;
  /** Another node is master, and uses its permit. */
  readonly seesLapse?: () => boolean;
  readonly setUnfitVoters?: (names: readonly string[]) => void;
  readonly note: (note: Note) => void;
  /** Asks for an early run. */
  readonly wake: (inMs: number) => void;
}

interface Known extends Login {
  /** Failed attempts in a row. The second one is reported. */
  readonly misses: number;
  /** The last attempt has failed in a way that load does not explain, or no stream can begin. */
  readonly isBarred: boolean;
  readonly failure: LoginFailure | null;
  /** A failure was announced, and its end was not. */
  readonly isAnnounced: boolean;
  /** From the last login that worked. */
  readonly endDates: readonly EndDate[];
}

export class LoginWatch {
  readonly #options: LoginWatchOptions;
  readonly #trial = new LoginProbe();
  readonly #session = new KeptSession(workerReportSession);
  readonly #home: string | undefined;
  readonly #logins = new Map<string, Known>();
  #endDates: readonly EndDate[] = [];
  /** How many reminders each announced end date has reached. */
  readonly #announced = new Map<string, { readonly date: EndDate; readonly stage: number }>();
  /** When all logins are tried next, by the monotonic clock. */
  #allAt = 0;
  #digest = '';
  /** Until then, the master does not wait a minute for the other workers' trials. */
  #hurryUntil = 0;
  #slowLookup: SlowLookup | undefined;
  #lostSocket: LostSocket | undefined;
  #hasEnded = false;
  #published: Promise<void> = Promise.resolve();

  constructor(options: LoginWatchOptions) {
    this.#options = options;
    this.#home = homeOfServer(options.dataDirectory);
  }

  get figures(): LoginFigures {
    const logins = [...this.#logins.values()].filter((one) => this.#isNeeded(one));
    return {
      logins: logins.map(({ server, login, failure }) => ({ server, login, fails: failure !== null })),
      endDates: this.#endDates,
    };
  }

  /** Brings the next trial forward. */
  soon(): void {
    const at = performance.now() + soonMs;
    this.#hurryUntil = at + 3 * loginRetryMs;
    if (at >= this.#allAt) return;
    this.#allAt = at;
    this.#options.wake(soonMs);
  }

  stop(): void {
    this.#hasEnded = true;
    this.#session.end();
  }

  async run(): Promise<Next> {
    const { view, nodeName, ownConninfo, registry: readRegistry } = this.#options;
    const registry = readRegistry();
    if (registry === null || parseState(view().state).isChanging) return soonMs;
    const only = performance.now() + 100 < this.#allAt ? this.#urgentServers(registry) : null;
    if (only === null) this.#allAt = performance.now() + everyMs;
    const serverEnvironment = await postmasterEnvironment(this.#options.dataDirectory).catch(() => ({}));
    const attempts = await this.#trial.run({
      registry,
      nodeName,
      ownConninfo,
      home: this.#home,
      serverEnvironment,
      only,
    });
    if (!this.#hasEnded) await this.#report(registry, attempts, only);
    void this.#reportLookups(registry);
    if (only === null) await this.#protect(registry);
    // Logins begin to fail at an end date.
    for (const { at } of this.#endDates)
      if (at > Date.now()) this.#allAt = Math.min(this.#allAt, performance.now() + at - Date.now() + 1000);
    const retryMs = this.#urgentServers(registry).size > 0 ? loginRetryMs : everyMs;
    return Math.max(1000, Math.min(retryMs, this.#allAt - performance.now()));
  }

  /** New or changed conninfos may lack the demands that keep the password from a false server. */
  onNewRegistry(registry: Registry): void {
    const digest = digestOf(registry);
    if (digest === this.#digest) return;
    this.#digest = digest;
    const hasNoPassword = /^[?-]*n[n?-]*$/.test(this.#trial.proofs?.proofs ?? '');
    if (!hasNoPassword && mayBeStrengthened(registry)) this.soon();
  }

  async #protect(registry: Registry): Promise<void> {
    const { nodeName, ownConninfo, view } = this.#options;
    const { proofs } = this.#trial;
    if (proofs === undefined || this.#hasEnded || pauseOf(registry) !== null) return;
    const isMaster = registry.master === nodeName && view().server?.inRecovery === false;
    const waits = isMaster && (await protectLogins(registry, proofs, ownConninfo).catch(() => true));
    if (waits && performance.now() < this.#hurryUntil)
      this.#allAt = Math.min(this.#allAt, performance.now() + loginRetryMs);
  }

  /** It needs no login, so it can run far more often than the trial. */
  async watchSocket(): Promise<void> {
    const { host, port } = parseTarget(this.#options.ownConninfo);
    const found = (await findLostSocket([host], port)) ?? undefined;
    if (found?.fault === this.#lostSocket?.fault) return;
    this.#lostSocket = found;
    this.soon();
    await this.publish();
  }

  /** The servers whose logins cannot wait for a minute. A master without its lease may be overloaded, and is left alone. */
  #urgentServers(registry: Registry): ReadonlySet<string> {
    const { seesLapse, nodeName } = this.#options;
    const failing = [...this.#logins.values()].filter(({ misses }) => misses > 0).map(({ server }) => server);
    const voters =
      seesLapse?.() && registry.nodes.some(({ name }) => name === nodeName) ? registry.nodes : [];
    return new Set([...failing, ...voters.flatMap(({ name }) => (name === registry.master ? [] : name))]);
  }

  /** The trial does not wait for a slow lookup. */
  async #reportLookups({ nodes }: Registry): Promise<void> {
    const hosts = nodes.flatMap(({ conninfo, replicationHost }) =>
      [addressOf(conninfo)?.host ?? [], replicationHost ?? []].flat(),
    );
    const before = this.#slowLookup;
    this.#slowLookup = await findSlowLookup(hosts);
    if (this.#slowLookup?.host !== before?.host) await this.publish();
  }

  async #report(
    registry: Registry,
    attempts: readonly Attempt[],
    only: ReadonlySet<string> | null,
  ): Promise<void> {
    const { nodeName, listenerDates } = this.#options;
    const servers = serversFor(registry, nodeName);
    for (const [key, { server }] of this.#logins) {
      const isLeftOut = (only?.has(server) ?? true) && !attempts.some((one) => keyOf(one) === key);
      if (isLeftOut || !servers.some(({ name }) => name === server)) this.#logins.delete(key);
    }
    for (const attempt of attempts) this.#take(attempt);
    const logins = [...this.#logins.values()];
    // Each node's certificate is left to its own worker.
    const isOfOtherNode = ({ kind, subject }: EndDate): boolean =>
      kind === 'server-certificate' &&
      servers.some((one) => one.name === subject && one.kind === 'node' && subject !== nodeName);
    const dates = [...logins.flatMap(({ endDates }) => endDates), ...listenerDates()];
    this.#endDates = firstOfEach(dates.filter((one) => !isOfOtherNode(one)));
    const endDates = this.#endDates.filter((one) => endsSoon(one, Date.now()));
    this.#announce(endDates);
    await this.publish();
  }

  /** Shows the present report to the worker and the commands. Never rejects. */
  publish(): Promise<void> {
    const { ownConninfo, listenerError, otherReports } = this.#options;
    const report = {
      failures: [...this.#logins.values()].flatMap(({ failure }) => failure ?? []),
      endDates: this.#endDates.filter((one) => endsSoon(one, Date.now())),
      listenerError: listenerError(),
      slowLookup: this.#slowLookup,
      lostSocket: this.#lostSocket,
      loginProofs: this.#trial.proofs,
      ...otherReports(),
    };
    const barred = [...this.#logins.values()].flatMap(({ server, isBarred }) => (isBarred ? server : []));
    this.#options.setUnfitVoters?.(unfitVoters(this.#options.nodeName, report, barred, this.#trial.reports));
    this.#published = this.#published
      .then(() =>
        this.#hasEnded
          ? undefined
          : this.#session.run(ownConninfo, soonMs, (client) => showWorkerReport(client, report)),
      )
      .catch(() => undefined);
    return this.#published;
  }

  /** A node need not reach its own registered address, as behind NAT. It goes there to see its certificate. */
  #isNeeded({ server, login }: Login): boolean {
    return login !== 'worker' || server !== this.#options.nodeName;
  }

  #take(attempt: Attempt): void {
    const { server, login, failure } = attempt;
    const before = this.#logins.get(keyOf(attempt));
    const counts =
      failure !== null && this.#isNeeded(attempt) && this.#isOfRunningServer(server, failure.kind);
    const misses = counts ? (before?.misses ?? 0) + 1 : 0;
    const reported =
      counts && misses > 1
        ? {
            server,
            login,
            error: oneLine(failureText(failure)),
            isRejected: rejections.includes(failure.kind),
          }
        : null;
    const wasAnnounced = before?.isAnnounced === true;
    const details = { server, login, what: loginName(attempt) };
    if (reported !== null && !wasAnnounced)
      this.#options.note({ code: 'login-fails', details: { ...details, detail: reported.error } });
    if (failure === null && wasAnnounced) this.#options.note({ code: 'login-works', details });
    this.#logins.set(keyOf(attempt), {
      server,
      login,
      misses,
      isBarred:
        counts &&
        (rejections.includes(failure.kind) ||
          failure.stage === 'lookup' ||
          (login === 'replication' && misses > 1)),
      failure: reported,
      isAnnounced: failure !== null && (wasAnnounced || reported !== null),
      endDates: failure === null ? attempt.endDates : (before?.endDates ?? []),
    });
  }

  /** A server that is down is reported elsewhere. Silence counts while an open session still gets answers. */
  #isOfRunningServer(server: string, kind: FailureKind): boolean {
    const view = this.#options.view();
    const contactMs = view.peers.find(({ name }) => name === server)?.lastContactMs ?? null;
    const isLocal = server === this.#options.nodeName;
    const answers = isLocal ? view.server !== null : contactMs !== null && contactMs < loginRetryMs;
    if (isSilence(kind) || kind === 'protocol') return answers;
    return kind === 'too-many-connections' || rejections.includes(kind);
  }

  #announce(near: readonly EndDate[]): void {
    const { note } = this.#options;
    const now = Date.now();
    for (const [key, { date }] of this.#announced) {
      if (near.some((one) => endDateKey(one) === key)) continue;
      this.#announced.delete(key);
      note({ code: 'expiry-ended', details: { kind: date.kind, what: endDateName(date) } });
    }
    for (const date of near) {
      const stage = reminderDays.filter((days) => date.at - now < days * dayMs).length;
      const details = { kind: date.kind, at: new Date(date.at).toISOString(), fact: endDateText(date, now) };
      if (stage > (this.#announced.get(endDateKey(date))?.stage ?? 0))
        note({ code: 'expires-soon', details });
      this.#announced.set(endDateKey(date), { date, stage });
    }
  }
}

function keyOf({ server, login }: Login): string {
  return `${login} ${server}`;
}
