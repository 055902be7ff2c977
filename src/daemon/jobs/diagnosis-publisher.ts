/**
 * Keeps the diagnosis current that the views health and findings show, and from which the master takes is_nextmaster.
 * The master's worker polls the cluster after a change, and every minute. The others copy its result, and poll only
 * while it has none.
 */

import { lstat } from 'node:fs/promises';
import { join } from 'node:path';
import { type ClusterPoll, pollCluster } from '../../cluster/polls/cluster-poll.js';
import { noWork, readRunningWork } from '../../cluster/polls/running-work.js';
import type { ClusterDigest } from '../../core/cluster-digest.js';
import type { ReasonCode } from '../../core/model/reasons.js';
import { diagnose } from '../../diagnosis/diagnose.js';
import { publishedDiagnosis, troublesWithVerdict } from '../../diagnosis/published.js';
import type { Next, Scheduler } from '../../jobs/scheduler.js';
import type { SharedSession } from '../../jobs/shared-session.js';
import type { Situation } from '../../jobs/situation.js';
import { queryWithTimeout } from '../../postgres/client/connect.js';
import { KeptSession } from '../../postgres/client/kept-session.js';
import {
  diagnosisFile,
  type FailedDiagnosis,
  formatDiagnosis,
  type PublishedDiagnosis,
  readDiagnosis,
} from '../../postgres/reports/diagnosis-file.js';
import type { Disk } from '../../process/disk/disk.js';
import { removeEntryAsync, replaceFileAsync } from '../../process/files/durable-async.js';
import type { Settings } from '../../settings/settings.js';
import { maskedMessageOf } from '../../text/error-text.js';
import type { Worker } from '../../worker/worker.js';
import type { FindingWatch } from './findings/finding-watch.js';

const timeoutMs = 3000;
const copyEveryMs = 4000;
/** A new fault comes with an event, which is a change. Only the texts of a diagnosis age without one. */
const stillCopyEveryMs = 12_000;
/** A failover takes less. Until then, a standby's polls would only slow it down. */
const waitForMasterMs = 3000;
/** On starved hosts a poll takes seconds from the election. Without any, nobody would get an alert. */
const slowElectionMs = 30_000;
const newMasterPauseMs = 500;
const pollAfterMs = { change: 300, settling: 5000, progress: 10_000, problem: 15_000, healthy: 60_000 };

/** Each change of a worker's report comes with one of these events. */
const reportCodes: readonly ReasonCode[] = [
  'login-fails',
  'login-works',
  'failover-at-risk',
  'failover-risk-ended',
];
const newEventsSql = `select coalesce(max(id), $1)::text as "lastId", coalesce(bool_or(code = any($2)), false) as "isNew"
  from pgkeeper.events where id > $1`;

export interface DiagnosisPublisherOptions {
  readonly worker: Worker;
  readonly disk: Disk;
  readonly settings: () => Settings;
  readonly situation: () => Situation;
  readonly sessionOnMaster: SharedSession;
  readonly masterConninfo: () => string | null;
  /** False with the SQL objects of an older release. */
  readonly hasViews: () => boolean;
  readonly findings: Pick<FindingWatch, 'take' | 'againMs'>;
  /** Tests shorten the time between two polls. */
  readonly scheduler: Pick<Scheduler, 'periodOf'>;
}

export class DiagnosisPublisher {
  readonly #options: DiagnosisPublisherOptions;
  readonly #session = new KeptSession('pgkeeper diagnosis');
  #polled: { readonly digest: ClusterDigest; readonly at: number; readonly againMs: number } | null = null;
  #copied = { members: '', text: '', at: 0, changedAt: 0 };
  #events = { lastId: '0', isNew: false, askedAt: 0, readAt: 0 };
  #uncopiedSince: number | null = null;
  #masterSince: number | null = null;
  #isOutdated = false;

  constructor(options: DiagnosisPublisherOptions) {
    this.#options = options;
  }

  async run(): Promise<Next> {
    const { worker, situation, hasViews } = this.#options;
    const { isMaster, isCalm, view, state } = situation();
    const now = performance.now();
    this.#masterSince = worker.isMaster() ? (this.#masterSince ?? now) : null;
    if (state.name === 'rejoining') return 'idle';
    const isUp = view.nodes > 0 && worker.view().server !== null;
    if (!isUp || view.masterLeaves || !(isMaster || hasViews())) return this.#withdraw('idle');
    // The timeouts of a starved worker's poll would mean nothing. Its last diagnosis stands until it expires.
    if (worker.isStarved() && worker.isMaster()) return 'idle';
    if (this.#masterSince !== null) return now - this.#masterSince < newMasterPauseMs ? 'busy' : this.#poll();
    if (isCalm && !isMaster && (await this.#copy())) {
      this.#uncopiedSince = null;
      this.stop();
      return 'idle';
    }
    this.#uncopiedSince ??= now;
    if (!worker.isStarved())
      return now - this.#uncopiedSince < waitForMasterMs ? this.#withdraw('busy') : this.#poll();
    if (now - (this.#polled?.at ?? this.#uncopiedSince) >= slowElectionMs) return this.#poll();
    return this.#polled === null ? this.#withdraw('idle') : 'idle';
  }

  /** This worker's own report has changed without an event. */
  refresh(): void {
    this.#isOutdated = true;
  }

  stop(): void {
    this.#polled = null;
    this.#session.end();
  }

  async #withdraw(next: Next): Promise<Next> {
    this.stop();
    this.#copied = { ...this.#copied, members: '' };
    await this.#write(null);
    return next;
  }

  /** The master's worker sees a change about when this one does, so its result is read more often after one. */
  async #copy(): Promise<boolean> {
    const { worker, sessionOnMaster, masterConninfo } = this.#options;
    const [{ members }, conninfo, last, at] = [
      worker.digest(),
      masterConninfo(),
      this.#copied,
      performance.now(),
    ];
    const changedAt = members === last.members ? last.changedAt : at;
    if (at - changedAt > copyEveryMs && at - last.at < (worker.isStill() ? stillCopyEveryMs : copyEveryMs))
      return true;
    if (conninfo === null) return false;
    const diagnosis = await sessionOnMaster
      .use((session) => session.run(conninfo, timeoutMs, (client) => readDiagnosis(client, timeoutMs)))
      .catch(() => null);
    if (!diagnosis) return false;
    const text = JSON.stringify(diagnosis);
    if (text !== last.text || members !== last.members) await this.#write(diagnosis, true);
    this.#copied = { members, text, at, changedAt };
    return true;
  }

  async #poll(): Promise<Next> {
    const { worker, settings } = this.#options;
    const [digest, last] = [worker.digest(), this.#polled];
    const hasChanged = digest.members !== last?.digest.members || (await this.#hasNewReport());
    if (last !== null) {
      const ageMs = performance.now() - last.at;
      // Each attempt of a blocked election changes the digest.
      if (hasChanged && ageMs < (worker.isMaster() ? pollAfterMs.change : waitForMasterMs)) return 'busy';
      const hasProgressed = digest.progress !== last.digest.progress && ageMs > pollAfterMs.progress;
      const againMs = Math.min(last.againMs, this.#options.findings.againMs);
      if (!hasChanged && !hasProgressed && !this.#isOutdated && ageMs < againMs) return 'idle';
    }
    this.#isOutdated = false;
    const { ownConninfo: conninfo, nodeName } = settings();
    const cluster = await this.#session
      .run(conninfo, timeoutMs, (client) => pollCluster({ client, conninfo }, null, true, { name: nodeName }))
      .catch(maskedMessageOf);
    this.#events.isNew = false;
    const diagnosis = typeof cluster === 'string' ? null : cluster && (await this.#diagnose(cluster));
    const isHealthy = diagnosis?.findings.every(({ severity }) => severity !== 'problem') === true;
    const usualMs = pollAfterMs[hasChanged ? 'settling' : isHealthy ? 'healthy' : 'problem'];
    const againMs = this.#options.scheduler.periodOf('cluster-poll', usualMs);
    this.#polled = { digest, at: performance.now(), againMs };
    // A turn must not run inside a job: the scheduler would catch the error of a broken invariant.
    if (diagnosis !== null && (diagnosis.canFailOver !== null || diagnosis.nextMaster !== null))
      queueMicrotask(() => worker.setNextMaster(diagnosis.nextMaster, diagnosis.epoch));
    const { epoch = 0, version = 0 } = worker.registry ?? {};
    await this.#write(
      typeof cluster === 'string'
        ? { epoch, version, unknown: `the worker could not poll its server: ${cluster}` }
        : diagnosis,
    );
    return 'idle';
  }

  /** Work that cannot be read silences nothing. */
  async #diagnose(cluster: ClusterPoll): Promise<PublishedDiagnosis> {
    const diagnosis = diagnose({ cluster });
    const work =
      troublesWithVerdict(diagnosis).length === 0
        ? noWork
        : await this.#session
            .run(this.#options.settings().ownConninfo, timeoutMs, readRunningWork)
            .catch(() => noWork);
    return publishedDiagnosis(diagnosis, work);
  }

  /** The digest does not show the workers' reports. If the events cannot be read, the next poll finds a new one. */
  async #hasNewReport(): Promise<boolean> {
    const { worker, settings } = this.#options;
    const events = this.#events;
    const askedAt = performance.now();
    if (events.isNew || !worker.isMaster() || askedAt < events.readAt || events.askedAt > worker.changedAt())
      return events.isNew;
    const found = await this.#session
      .run(settings().ownConninfo, timeoutMs, (client) =>
        queryWithTimeout(client, newEventsSql, [events.lastId, reportCodes], timeoutMs),
      )
      .catch(() => null);
    const readAt = performance.now() + (found === null ? pollAfterMs.healthy : copyEveryMs);
    this.#events = { ...events, ...found?.rows[0], askedAt, readAt };
    return this.#events.isNew;
  }

  /** On a full disk the old file is removed, so that it does not pass for current. */
  async #write(diagnosis: PublishedDiagnosis | FailedDiagnosis | null, isCopy = false): Promise<void> {
    const { dataDirectory, nodeName, keepaliveTimeMs, keepaliveCount } = this.#options.settings();
    const file = join(dataDirectory ?? '', diagnosisFile);
    this.#options.findings.take(diagnosis === null || 'unknown' in diagnosis ? null : diagnosis, isCopy);
    if (diagnosis === null && (await lstat(file).catch(() => null)) === null) return;
    // A frozen disk changes the diagnosis. A thread that waited for that disk would keep the worker from exiting.
    await this.#options.disk.write('data').done;
    const remove = (): Promise<void> => removeEntryAsync(file).catch(() => undefined);
    if (diagnosis === null) return remove();
    const maxSilenceMs = Math.max(5000, keepaliveTimeMs * (keepaliveCount + 1));
    await replaceFileAsync(file, formatDiagnosis(diagnosis, nodeName, maxSilenceMs)).catch(remove);
  }
}
