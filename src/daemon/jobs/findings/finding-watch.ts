/**
 * Pages the findings that last, and their ends. Every worker follows the diagnosis, and one whose event_command works reports.
 * An event is recorded after its page and says whether that was sent, so another node or a restarted worker carries on.
 */

import type pg from 'pg';
import { eventCommandFails } from '../../../cluster/diagnosis/subjects/failed-checks.js';
import { unreachable } from '../../../cluster/diagnosis/subjects/reachability.js';
import type { Note, ReasonValue } from '../../../core/model/reasons.js';
import type { NodeView } from '../../../core/node-view.js';
import type { FindingFigures } from '../../../http/metrics/diagnosis-metrics.js';
import type { Next, WithSession } from '../../../jobs/scheduler.js';
import { queryWithTimeout } from '../../../postgres/client/connect.js';
import type { PublishedDiagnosis } from '../../../postgres/reports/diagnosis-file.js';
import { isReporter } from '../../hooks/event-hook.js';
import { type Announcement, FindingLedger, type KnownFinding } from './finding-ledger.js';

export const findingDelayMs = 60_000;
const timeoutMs = 3000;
/** As in pgkeeper.diagnosis(). */
const maxAgeMs = 150_000;

/** The last announcement of each finding. */
const announcementsSql = `select coalesce(max(id), $1)::text as "lastId",
    (select coalesce(json_agg(e), '[]') from (select distinct on (details ->> 'key') code, node, details from pgkeeper.events
      where id > $1 and code in ('finding-lasts', 'finding-ended') order by details ->> 'key', id desc) e) as events
  from pgkeeper.events where id > $1`;

interface StoredEvent {
  readonly code: string;
  readonly node: string;
  readonly details: Readonly<Record<string, string | null>>;
}

/** A page that this worker could not send. */
interface Failure {
  readonly at: number;
  /** A later page has been sent, so the pager may be rejecting this one. */
  isOvertaken: boolean;
}

export interface FindingWatchOptions {
  readonly view: () => NodeView;
  readonly delayMs: number;
  /** Changes with event_command and event_mode. */
  readonly receiver: () => string;
  readonly isPager: () => boolean;
  /** As EventHook.page. */
  readonly page: (note: Note, isAlone: boolean) => Promise<boolean>;
  readonly note: (note: Note) => void;
  /** Gets each new diagnosis after the announcements, and whether a problem still lasts. */
  readonly onDiagnosis: (diagnosis: PublishedDiagnosis, hasProblem: boolean) => void;
  /** Asks for a call of `run`. */
  readonly wake: () => void;
}

export class FindingWatch {
  readonly #options: FindingWatchOptions;
  readonly #ledger: FindingLedger;
  #latest: { readonly diagnosis: PublishedDiagnosis; readonly at: number } | null = null;
  #lastId: string | null = null;
  #receiver: string;
  #receiverChangedAt = Number.NEGATIVE_INFINITY;
  /** The master has no diagnosis, so it cannot report. */
  #isMasterSilent = false;
  /** The keys of the findings whose page is under way. */
  readonly #sending = new Set<string>();
  readonly #failures = new Map<string, Failure>();

  constructor(options: FindingWatchOptions) {
    this.#options = options;
    this.#ledger = new FindingLedger(options.delayMs);
    this.#receiver = options.receiver();
  }

  get figures(): FindingFigures {
    const latest =
      this.#latest !== null && performance.now() - this.#latest.at < maxAgeMs ? this.#latest : null;
    return {
      isCurrent: latest !== null,
      canFailOver: latest?.diagnosis.canFailOver ?? null,
      findings: this.#ledger.findings,
    };
  }

  /** When the next diagnosis is needed at the latest. */
  get againMs(): number {
    return this.#options.delayMs / (this.#ledger.isUndecided ? 4 : 1);
  }

  /** Null: this worker has no diagnosis now. */
  take(diagnosis: PublishedDiagnosis | null, isCopy = false): void {
    const { view, wake } = this.#options;
    this.#latest = diagnosis && { diagnosis, at: performance.now() };
    const known = diagnosis ?? diagnosisWithoutServers(view());
    if (known === null) return;
    this.#isMasterSilent = !isCopy && view().master !== view().name;
    this.#followReceiver();
    this.#ledger.take(known, performance.now());
    if (diagnosis !== null || this.#ledger.due().length > 0) wake();
  }

  async run(withSession: WithSession): Promise<Next> {
    const { view, onDiagnosis } = this.#options;
    this.#followReceiver();
    const needsEvents = this.#lastId === null || this.#reports() || this.#ledger.due().length > 0;
    // Without the events, a page may come twice. That is better than none.
    if (needsEvents) await withSession((client) => this.#readAnnouncements(client));
    if (this.#latest === null && diagnosisWithoutServers(view()) === null) return 'asleep';
    if (this.#reports()) this.#pageDue();
    const hasProblem = this.#ledger.findings.some((one) => one.isLasting && one.severity === 'problem');
    if (this.#latest !== null) onDiagnosis(this.#latest.diagnosis, hasProblem);
    return 'asleep';
  }

  /** This comes before each page, or one that has just reached the new receiver would be sent again. */
  #followReceiver(): void {
    const receiver = this.#options.receiver();
    if (receiver === this.#receiver) return;
    this.#receiver = receiver;
    this.#receiverChangedAt = performance.now();
    this.#ledger.announceAgain();
  }

  /** The nodes whose event_command keeps failing. */
  get #failing(): readonly (string | null)[] {
    return this.#ledger.findings
      .filter(({ code, isLasting }) => code === eventCommandFails.code && isLasting)
      .map(({ node }) => node);
  }

  /** A node whose event_command keeps failing leaves the pages to the next. If all fail, each tries, because any may recover first. */
  #reports(): boolean {
    const view = this.#isMasterSilent ? withoutMaster(this.#options.view()) : this.#options.view();
    const failing = this.#failing;
    const workingPeers = view.workingPeers.filter((name) => !failing.includes(name));
    if (!failing.includes(view.name)) return isReporter({ ...view, workingPeers }, null);
    if (workingPeers.length > 0) return false;
    return isReporter(this.#options.isPager() ? { ...view, workingPeers } : view, null);
  }

  /**
   * A failing node's retry gets through only after a repair, and a diagnosis may be older than a new command.
   * In both cases, the page that a command fails would ask for a repair that is done.
   */
  #mayBeRepaired({ kind, finding }: Announcement): boolean {
    const { view, isPager, delayMs } = this.#options;
    if (kind !== 'lasts' || finding.code !== eventCommandFails.code) return false;
    const isCommandNew = performance.now() - this.#receiverChangedAt < delayMs;
    return isCommandNew || (isPager() && this.#failing.includes(view().name));
  }

  #pageDue(): void {
    const due = this.#ledger
      .due()
      .filter((one) => !this.#sending.has(one.finding.key) && !this.#mayBeRepaired(one));
    // The new pages come first and together. A repeated one goes alone, so that one which the pager rejects blocks no other.
    for (const one of due) if (!this.#failures.has(idOf(one))) void this.#page(one, undefined);
    for (const one of due) {
      const failure = this.#failures.get(idOf(one));
      if (failure !== undefined && performance.now() - failure.at >= this.#retryMs)
        void this.#page(one, failure);
    }
  }

  get #retryMs(): number {
    return this.#options.delayMs / 2;
  }

  async #page(one: Announcement, before: Failure | undefined): Promise<void> {
    const { page, note, wake } = this.#options;
    const code = one.kind === 'lasts' ? 'finding-lasts' : 'finding-ended';
    const details = detailsOf(one.finding);
    const isOvertaken = before?.isOvertaken === true;
    this.#sending.add(one.finding.key);
    const isSent = await page({ code, details }, before !== undefined);
    this.#sending.delete(one.finding.key);
    if (isSent) for (const failure of this.#failures.values()) failure.isOvertaken = true;
    // A fault is repeated for as long as it lasts. An end that the pager rejects would be repeated for ever.
    if (isSent || (isOvertaken && one.kind === 'ended')) {
      this.#record(one);
      note({ code, details });
      return;
    }
    this.#ledger.recordUnsent(one);
    this.#failures.set(idOf(one), { at: performance.now(), isOvertaken: false });
    if (before === undefined) note({ code, details: { ...details, page: 'unsent' } });
    // A timer may fire a little early.
    setTimeout(wake, this.#retryMs + 10).unref();
  }

  #record(one: Announcement): void {
    this.#ledger.record(one);
    for (const kind of ['lasts', 'ended'] as const) this.#failures.delete(idOf({ ...one, kind }));
  }

  async #readAnnouncements(client: pg.Client): Promise<void> {
    const isFirst = this.#lastId === null;
    const [row] = (await queryWithTimeout(client, announcementsSql, [this.#lastId ?? '0'], timeoutMs)).rows;
    this.#lastId = row.lastId;
    // This worker's own announcements are recorded already, and may be newer than those in the table.
    for (const event of row.events as readonly StoredEvent[]) {
      if (!isFirst && event.node === this.#options.view().name) continue;
      if (event.details['page'] === 'unsent') this.#ledger.recordUnsent(announcementOf(event));
      else if (!isFirst || event.code === 'finding-lasts') this.#record(announcementOf(event));
    }
  }
}

/** Null unless this worker is the only one that could report its own server. */
function diagnosisWithoutServers({
  name,
  server,
  workingPeers,
  isPaused,
  epoch,
}: NodeView): PublishedDiagnosis | null {
  if (server !== null || workingPeers.length > 0 || isPaused) return null;
  const { code, level: severity, topic } = unreachable;
  const message = `${name} cannot be reached by its own worker, which finds no other working node`;
  const findings = [{ code, severity, topic, node: name, message, fix: 'run pgkeeper explain on its host' }];
  return { epoch, version: 0, master: null, canFailOver: false, nextMaster: null, reason: null, findings };
}

function withoutMaster(view: NodeView): NodeView {
  return { ...view, workingPeers: view.workingPeers.filter((name) => name !== view.master) };
}

function idOf({ kind, finding }: Announcement): string {
  return `${kind} ${finding.key}`;
}

function detailsOf({ code, node, ...rest }: KnownFinding): Readonly<Record<string, ReasonValue>> {
  return { ...rest, finding: code, voter: node };
}

function announcementOf({ code, details }: StoredEvent): Announcement {
  const text = (name: string): string => details[name] ?? '';
  return {
    kind: code === 'finding-lasts' ? 'lasts' : 'ended',
    finding: {
      key: text('key'),
      code: text('finding'),
      severity: text('severity'),
      node: details['voter'] ?? null,
      topic: text('topic'),
      message: text('message'),
      fix: text('fix'),
    },
  };
}
