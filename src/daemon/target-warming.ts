/** The master's worker warms the target of a switchover, and ends that as soon as anything is more urgent. */
import { setTimeout as delay } from 'node:timers/promises';
import type pg from 'pg';
import { nearBytes } from '../core/switchover/switchover-checks.js';
import type { Situation } from '../jobs/situation.js';
import type { Emit, Warming } from '../ports.js';
import { queryWithTimeout, withClient } from '../postgres/client/connect.js';
import { isWorkerSql } from '../postgres/client/worker-role.js';
import { parseDiskNotice } from '../postgres/reports/disk-notices.js';
import { parseHostConditions } from '../postgres/reports/host-notices.js';
import { formatWarmingNotice } from '../postgres/reports/warming-report.js';
import { type WarmingProgress, warmCache } from '../postgres/upkeep/warm-cache.js';
import { formatBytes } from '../text/bytes.js';
import { formatDuration } from '../text/duration.js';
import { maskedMessageOf } from '../text/error-text.js';

const readers = 4;
const watchMs = 100;
const answerMs = 2000;
/** Reading competes with the target's replay, and a target that lags by `nearBytes` fails the switchover. */
const maxLagBytes = Number(nearBytes) / 2;
/** A target that lags for this long without any reading does not lag because of the warming. */
const lagTimeoutMs = 3000;

export interface TargetWarmingOptions {
  readonly nodeName: string;
  readonly ownConninfo: string;
  readonly conninfoOf: (node: string) => string | null;
  readonly situation: () => Situation;
}

interface MasterFacts {
  readonly isRunning: boolean;
  /** What is left of the time that the command has allowed for warming. Null if it has set no limit. */
  readonly leftMs: number | null;
  /** Null if the target does not stream. */
  readonly lagBytes: number | null;
  readonly nodes: readonly string[];
  readonly notices: readonly string[];
}

/** Also shows the progress, as the name of this session. */
const factsSql = `select set_config('application_name', $3, false), r.state = 'running' as "isRunning",
    ((r.options ->> 'warm_ms')::float8 - 1000 * extract(epoch from clock_timestamp() - r.asked_at))::float8 as "leftMs",
    (select min(pg_current_wal_flush_lsn() - replay_lsn)::float8 from pg_stat_replication where application_name = $2) as "lagBytes",
    array(select name from pgkeeper.node_info) as nodes,
    array(select a.application_name from pg_stat_activity a
          where a.application_name ~ '^pgkeeper (host|disk) ' and ${isWorkerSql}) as notices
  from pgkeeper.requests r where r.id = $1`;

export function targetWarming(options: TargetWarmingOptions, emit: Emit): Warming {
  return {
    warm: (request, target, timeoutMs) =>
      void new WarmingRun(options, request, target)
        .run(timeoutMs)
        // A turn must not run inside the promise, which would catch the error of a broken invariant.
        .then((outcome) => queueMicrotask(() => emit({ kind: 'target-warmed', request, ...outcome }))),
  };
}

class WarmingRun {
  readonly #options: TargetWarmingOptions;
  readonly #request: number;
  readonly #target: string;
  readonly #end = new AbortController();
  #progress: WarmingProgress = { doneBytes: 0, totalBytes: 0 };
  #lagsSince: number | null = null;

  constructor(options: TargetWarmingOptions, request: number, target: string) {
    this.#options = options;
    this.#request = request;
    this.#target = target;
  }

  /** Never rejects, and returns by the deadline whatever the servers do. */
  async run(timeoutMs: number): Promise<{ readonly ok: boolean; readonly detail: string }> {
    const started = performance.now();
    let timer: NodeJS.Timeout | undefined;
    const late = new Promise<never>((_, reject) => {
      const why = `warm_timeout (${formatDuration(timeoutMs)}) has passed`;
      timer = setTimeout(() => reject(new Error(why)), timeoutMs);
    });
    try {
      const bytes = await Promise.race([late, this.#warm(timeoutMs)]);
      const seconds = ((performance.now() - started) / 1000).toFixed(1);
      return { ok: true, detail: `it has read ${formatBytes(bytes)} in ${seconds} s` };
    } catch (error) {
      const { doneBytes, totalBytes } = this.#progress;
      const part =
        doneBytes === 0 ? '' : `; it has read ${formatBytes(doneBytes)} of ${formatBytes(totalBytes)}`;
      return { ok: false, detail: `${maskedMessageOf(error)}${part}` };
    } finally {
      clearTimeout(timer);
      this.#end.abort();
    }
  }

  async #warm(timeoutMs: number): Promise<number> {
    const { ownConninfo, conninfoOf } = this.#options;
    this.#checkWorker();
    const standby = conninfoOf(this.#target);
    if (standby === null) throw new Error(`${this.#target} is not registered`);
    const session = {
      applicationName: 'pgkeeper warm',
      connectTimeoutMs: answerMs,
      whenFull: 'fail',
    } as const;
    return withClient(ownConninfo, session, async (client) => {
      await this.#check(client);
      const warming = warmCache({
        master: ownConninfo,
        standby,
        readers,
        timeoutMs,
        signal: this.#end.signal,
        mustWait: () => this.#lagsSince !== null,
        onProgress: (progress) => {
          this.#progress = progress;
        },
      });
      return Promise.race([warming, this.#watch(client)]);
    });
  }

  async #watch(client: pg.Client): Promise<never> {
    for (;;) {
      await delay(watchMs, undefined, { signal: this.#end.signal });
      this.#checkWorker();
      await this.#check(client);
    }
  }

  #checkWorker(): void {
    const { nodeName, situation } = this.#options;
    if (situation().isStopping()) throw new Error(`${nodeName} is stopping`);
    if (!situation().isMaster) throw new Error(`${nodeName} is no longer master`);
  }

  /** Throws the reason to end the warming, if there is one. */
  async #check(client: pg.Client): Promise<void> {
    const target = this.#target;
    const values = [this.#request, target, formatWarmingNotice(this.#request, this.#progress)];
    const [facts] = (await queryWithTimeout(client, factsSql, values, answerMs)).rows as MasterFacts[];
    if (facts?.isRunning !== true) throw new Error('the request has ended');
    const { leftMs, lagBytes, nodes, notices } = facts;
    // Any node that stops waits for the end of the switchover.
    const stopping = nodes.find((node) => parseHostConditions(notices, node).includes('stopping'));
    if (stopping !== undefined) throw new Error(`${stopping} is stopping`);
    for (const node of [this.#options.nodeName, target]) {
      const trouble = parseDiskNotice(notices, node);
      if (trouble !== null) throw new Error(`the disk of ${node} is ${trouble.kind}`);
    }
    if (leftMs !== null && leftMs <= 0)
      throw new Error("the command's --timeout leaves no more time for warming");
    if (lagBytes === null) throw new Error(`${target} does not stream`);
    const now = performance.now();
    this.#lagsSince = lagBytes < maxLagBytes ? null : (this.#lagsSince ?? now);
    if (now - (this.#lagsSince ?? now) > lagTimeoutMs)
      throw new Error(`${target} lags by ${formatBytes(lagBytes)}, and reading would slow its replay down`);
  }
}
