/** Says how a fault has turned out: that this node has taken over, that its server has recovered, and that the cluster is whole. */
import type { Note, ReasonCode, ReasonRecord } from '../../../core/model/reasons.js';
import type { NodeView } from '../../../core/node-view.js';
import type { Takeover } from '../../../http/metrics/decision-tally.js';
import type { Next, WithSession } from '../../../jobs/scheduler.js';
import { queryWithTimeout } from '../../../postgres/client/connect.js';
import type { PublishedDiagnosis } from '../../../postgres/reports/diagnosis-file.js';

const timeoutMs = 3000;
/** A diagnosis that comes sooner after a fault may have been made before it. */
const settleMs = 4000;

const causes: Partial<Record<ReasonCode, string>> = {
  'master-crashed': 'its server went down',
  'master-suspected': 'it did not answer',
  'operator-failover': 'an operator requested that',
};

/** After these, the pager is told when all is well again. */
const faults: readonly ReasonCode[] = [
  'failed-over',
  'crash-recovery',
  'server-crashed',
  'server-frozen',
  'server-unusable',
  'no-majority',
  'no-tie-break',
  'election-blocked',
  'switchover-failed',
  'disk-stalled',
];

/** The postmaster is older than the loss of the session, and has started its processes anew at about that time. */
const recoverySql = `select backend_start::text as "startedAt" from pg_stat_activity, to_timestamp($1::float8 / 1000) lost
  where backend_type = 'checkpointer' and pg_postmaster_start_time() < least(lost, backend_start) - interval '2 s'
    and backend_start > lost - interval '10 s'`;

export interface OutcomeWatchOptions {
  readonly view: () => NodeView;
  readonly lastTakeover: () => Takeover | null;
  readonly note: (note: Note) => void;
  /** Asks for a call of `run`. */
  readonly wake: () => void;
}

export class OutcomeWatch {
  readonly #options: OutcomeWatchOptions;
  #takeover: Takeover | null = null;
  #outage: { readonly former: string; readonly why: string } | null = null;
  #lostAt: number | null = null;
  #recoveredAt = '';
  /** The last fault. If another master is elected after it, that one reports the outcome. */
  #fault: { readonly at: number; readonly master: string | null } | null = null;

  constructor(options: OutcomeWatchOptions) {
    this.#options = options;
  }

  onDecision({ code, details }: ReasonRecord): void {
    const { view, wake } = this.#options;
    const why = causes[code];
    const former = String(details['master'] ?? (why && view().master) ?? 'the last master');
    // The first sign of an outage says most about its cause.
    if (why !== undefined && (this.#outage?.former !== former || code === 'operator-failover'))
      this.#outage = { former, why };
    if (code === 'master-ready') this.#noteTakeover();
    if (['master-ready', 'master-back', 'standby-connected'].includes(code)) this.#outage = null;
    // `pgkeeper stop`, `start` and `upgrade` pause the cluster, and take several nodes down at once.
    if (faults.includes(code) && !(code === 'no-majority' && view().isPaused))
      this.#fault = { at: performance.now(), master: code === 'failed-over' ? view().name : view().master };
    if (code === 'server-lost') this.#lostAt ??= Date.now();
    if (code === 'server-back') wake();
  }

  #noteTakeover(): void {
    const { lastTakeover, view, note } = this.#options;
    const takeover = lastTakeover();
    if (takeover === this.#takeover) return;
    this.#takeover = takeover;
    if (takeover?.kind !== 'failover') return;
    const { former = 'the last master', why = 'it was gone' } = this.#outage ?? {};
    const took = `${(takeover.durationMs / 1000).toFixed(1)} s`;
    note({ code: 'failed-over', details: { master: view().name, former, took, why } });
  }

  onDiagnosis({ master, nextMaster, canFailOver, findings }: PublishedDiagnosis, hasProblem: boolean): void {
    const fault = this.#fault;
    if (fault === null || master === null || performance.now() - fault.at < settleMs) return;
    const isWhole =
      canFailOver === true && !hasProblem && findings.every((one) => one.severity !== 'problem');
    if (master !== fault.master || isWhole) this.#fault = null;
    if (master === fault.master && isWhole)
      this.#options.note({ code: 'cluster-whole', details: { master, next: nextMaster } });
  }

  /** Finds out whether the server that is back has been through crash recovery. */
  async run(withSession: WithSession): Promise<Next> {
    const lostAt = this.#lostAt;
    if (lostAt === null) return 'asleep';
    const found = await withSession((client) => queryWithTimeout(client, recoverySql, [lostAt], timeoutMs));
    if (found === undefined) return 'idle';
    const startedAt: string | undefined = found.rows[0]?.startedAt;
    this.#lostAt = null;
    if (startedAt !== undefined && startedAt !== this.#recoveredAt)
      this.#options.note({ code: 'crash-recovery', details: {} });
    this.#recoveredAt = startedAt ?? '';
    return 'asleep';
  }
}
