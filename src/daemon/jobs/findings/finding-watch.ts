/**
 * Announces the findings that last, and their ends, as events. Every worker follows the diagnosis, and one reports.
 * The events table says what has been announced, so a new master or a restarted worker carries on.
 */

import type pg from 'pg';
import { eventCommandFails } from '../../../cluster/diagnosis/subjects/failed-checks.js';
import { unreachable } from '../../../cluster/diagnosis/subjects/reachability.js';
import type { Note, ReasonValue } from '../../../core/model/reasons.js';
import type { NodeView } from '../../../core/node-view.js';
import type { FindingFigures } from '../../../http/metrics/diagnosis-metrics.js';
import { queryWithTimeout } from '../../../postgres/client/connect.js';
import type { PublishedDiagnosis } from '../../../postgres/reports/diagnosis-file.js';
import { isReporter } from '../../hooks/event-hook.js';
import type { Next, WithSession } from '../scheduler.js';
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

export interface FindingWatchOptions {
  readonly view: () => NodeView;
  readonly delayMs: number;
  /** Changes with event_command and event_mode. */
  readonly receiver: () => string;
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
  /** The master has no diagnosis, so it cannot report. */
  #isMasterSilent = false;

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
    const { view, wake, receiver } = this.#options;
    this.#latest = diagnosis && { diagnosis, at: performance.now() };
    const known = diagnosis ?? diagnosisWithoutServers(view());
    if (known === null) return;
    this.#isMasterSilent = !isCopy && view().master !== view().name;
    if (receiver() !== this.#receiver) this.#ledger.announceAgain();
    this.#receiver = receiver();
    this.#ledger.take(known, performance.now());
    if (diagnosis !== null || this.#ledger.due().length > 0) wake();
  }

  async run(withSession: WithSession): Promise<Next> {
    const { view, note, onDiagnosis } = this.#options;
    const needsEvents = this.#lastId === null || isReporter(view(), null) || this.#ledger.due().length > 0;
    // Without the events, a page may come twice. That is better than none.
    if (needsEvents) await withSession((client) => this.#readAnnouncements(client));
    if (this.#latest === null && diagnosisWithoutServers(view()) === null) return 'asleep';
    const able = this.#isMasterSilent ? withoutMaster(view()) : view();
    for (const one of this.#ledger.due().filter(({ finding }) => reports(able, finding))) {
      this.#ledger.record(one);
      note({
        code: one.kind === 'lasts' ? 'finding-lasts' : 'finding-ended',
        details: detailsOf(one.finding),
      });
    }
    const hasProblem = this.#ledger.findings.some((one) => one.isLasting && one.severity === 'problem');
    if (this.#latest !== null) onDiagnosis(this.#latest.diagnosis, hasProblem);
    return 'asleep';
  }

  async #readAnnouncements(client: pg.Client): Promise<void> {
    const isFirst = this.#lastId === null;
    const [row] = (await queryWithTimeout(client, announcementsSql, [this.#lastId ?? '0'], timeoutMs)).rows;
    this.#lastId = row.lastId;
    // This worker's own announcements are recorded already, and may be newer than those in the table.
    for (const event of row.events as readonly StoredEvent[])
      if (isFirst ? event.code === 'finding-lasts' : event.node !== this.#options.view().name)
        this.#ledger.record(announcementOf(event));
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

/** A node whose event_command fails leaves that finding to another. */
function reports(view: NodeView, { code, node }: KnownFinding): boolean {
  if (code !== eventCommandFails.code || view.workingPeers.length === 0) return isReporter(view, null);
  return node !== view.name && isReporter(view, node);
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
