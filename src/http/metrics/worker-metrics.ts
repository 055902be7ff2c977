/** The pgkeeper_* metrics of the worker process: its decisions, its elections and its event loop. */
import { Histogram } from 'prom-client';
import { isWarning, type ReasonCode, reasons } from '../../core/model/reasons.js';
import { type DecisionTally, electionKinds } from './decision-tally.js';
import type { Scrape } from './scrape.js';

const sampleMs = 100;

export class WorkerMetrics {
  readonly #tally: DecisionTally;
  readonly #takeovers = new Histogram({
    name: 'pgkeeper_takeover_duration_seconds',
    help: 'Time from the loss of the old master, or its handover, until this node was ready as master.',
    labelNames: ['kind'],
    buckets: [0.1, 0.25, 0.5, 1, 2.5, 5, 10, 20, 30, 60, 300],
    registers: [],
  });
  readonly #loopDelay = new Histogram({
    name: 'pgkeeper_event_loop_delay_seconds',
    help: `How late a timer of the worker fires; sampled every ${sampleMs} ms.`,
    buckets: [0.002, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5],
    registers: [],
  });

  #isSampling = false;

  constructor(tally: DecisionTally) {
    this.#tally = tally;
    for (const kind of ['failover', 'switchover']) this.#takeovers.zero({ kind });
  }

  addTo(scrape: Scrape): void {
    const tally = this.#tally;
    // The samples wake the worker five times as often as its heartbeats, so they begin with their first reader.
    if (!this.#isSampling) this.#sampleLoop();
    this.#isSampling = true;
    scrape.gauge('worker_start_time_seconds', 'When the worker started.', performance.timeOrigin / 1000);
    scrape.gauge('worker_resident_memory_bytes', 'Resident memory of the worker.', process.memoryUsage.rss());
    // Every code starts at 0. Prometheus cannot see an increase in a series that starts at 1.
    scrape.counter(
      'decisions_total',
      'Decisions of this worker, by reason code.',
      (Object.keys(reasons) as ReasonCode[]).map((code) => [
        { code, level: isWarning(code) ? 'warning' : 'info' },
        tally.decisions.get(code) ?? 0,
      ]),
    );
    scrape.counter(
      'elections_won_total',
      'Failovers and switchovers to this node, and re-elections in which it stayed master.',
      electionKinds.map((kind) => [{ kind }, tally.electionsWon[kind]]),
    );
    const last = tally.lastTakeover;
    scrape.gauge(
      'last_takeover_duration_seconds',
      'Duration of the last failover or switchover to this node.',
      last === null ? null : [[{ kind: last.kind }, last.durationMs / 1000]],
    );
    for (const { kind, durationMs } of tally.takeUnread())
      this.#takeovers.observe({ kind }, durationMs / 1000);
    scrape.registry.registerMetric(this.#takeovers);
    scrape.registry.registerMetric(this.#loopDelay);
  }

  /** A histogram keeps a stall visible until the next scrape, however many servers scrape. */
  #sampleLoop(): void {
    const dueAt = performance.now() + sampleMs;
    setTimeout(() => {
      this.#loopDelay.observe(Math.max(0, performance.now() - dueAt) / 1000);
      this.#sampleLoop();
    }, sampleMs).unref();
  }
}
