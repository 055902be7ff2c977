/**
 * Counts the worker's decisions from its start. It does not import prom-client, because every worker loads it
 * and the listener may be switched on later.
 */
import type { ReasonCode, ReasonRecord } from '../../core/model/reasons.js';

/** `re-election`: the node that was master stays master. */
export const electionKinds = ['failover', 'switchover', 're-election'] as const;
export type ElectionKind = (typeof electionKinds)[number];

export interface Takeover {
  readonly kind: 'failover' | 'switchover';
  readonly durationMs: number;
}

/** A time in which this node has not reached the master. */
interface Outage {
  readonly epoch: number;
  readonly lastContactAt: number;
  readonly startedAt: number;
}

/** Bounds the memory of a worker that is never scraped. */
const maxUnreadTakeovers = 1000;
/** `silentMs` is rounded, so two records of one outage can differ by this much. */
const roundingMs = 2;

export class DecisionTally {
  /** Repeats that the log leaves out are not counted. */
  readonly decisions = new Map<ReasonCode, number>();
  readonly electionsWon: Record<ElectionKind, number> = { failover: 0, switchover: 0, 're-election': 0 };
  lastTakeover: Takeover | null = null;
  #unread: Takeover[] = [];
  #outage: Outage | null = null;
  /** Why this node last stood for election against another master. */
  #candidacy: { readonly kind: Takeover['kind']; readonly since: number } | null = null;

  add(record: ReasonRecord): void {
    const { code, at, epoch } = record;
    if (!record.again) this.decisions.set(code, (this.decisions.get(code) ?? 0) + 1);
    switch (code) {
      case 'master-suspected':
      case 'master-crashed':
        return this.#suspect(record);
      case 'election-started':
      case 'operator-failover':
        this.#candidacy = {
          kind: 'failover',
          since: this.#outage?.epoch === epoch ? this.#outage.startedAt : at,
        };
        return;
      case 'handover-received':
        this.#candidacy = { kind: 'switchover', since: at };
        return;
      case 'master-back':
      case 'former-master':
        return this.#forget();
      case 'master-ready':
      case 'lease-kept':
        return this.#won(at);
      default:
        return;
    }
  }

  /** The takeovers since the last call. */
  takeUnread(): readonly Takeover[] {
    return this.#unread.splice(0);
  }

  /**
   * A silent master is gone since its last answer. A crash is noticed at once, and the last answer may be a
   * whole heartbeat older.
   */
  #suspect({ code, at, epoch, details }: ReasonRecord): void {
    const lastContactAt = at - Number(details['silentMs'] ?? 0);
    if (this.#outage?.epoch === epoch && lastContactAt <= this.#outage.lastContactAt + roundingMs) return;
    this.#outage = { epoch, lastContactAt, startedAt: code === 'master-crashed' ? at : lastContactAt };
  }

  #won(at: number): void {
    const candidacy = this.#candidacy;
    this.#forget();
    this.electionsWon[candidacy?.kind ?? 're-election'] += 1;
    if (candidacy === null) return;
    this.lastTakeover = { kind: candidacy.kind, durationMs: at - candidacy.since };
    this.#unread = [...this.#unread, this.lastTakeover].slice(-maxUnreadTakeovers);
  }

  #forget(): void {
    this.#outage = null;
    this.#candidacy = null;
  }
}
