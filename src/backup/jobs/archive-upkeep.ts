/**
 * The worker's care for the WAL archive.
 *
 * - With pgBackRest, a master marks its timeline (archive-marker.ts), compares the archive with its WAL
 *   (archive-repair.ts), and finds out why archiving fails (archive-probe.ts).
 * - A standby watches how far the master has archived.
 * - If that standby becomes master and the former master stays away, it reports what the archive of another
 *   tool may lack.
 * - A former master archives what it still has pending. It may follow the new master without any rejoin, or
 *   the archive may have been down during its rejoin.
 * - Each node archives the timelines that it began before archiving was turned on.
 */

import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type pg from 'pg';
import type { Lsn } from '../../core/formats/lsn.js';
import { hex8, type PastTimeline, parseHistory } from '../../core/formats/timeline-history.js';
import { UnknownFormat } from '../../core/formats/unknown-format.js';
import type { Note } from '../../core/model/reasons.js';
import type { Next, Scheduler } from '../../jobs/scheduler.js';
import type { SharedSession } from '../../jobs/shared-session.js';
import type { Situation } from '../../jobs/situation.js';
import type { Logger } from '../../logging.js';
import { withClient } from '../../postgres/client/connect.js';
import { wholeConninfo } from '../../postgres/client/node-address.js';
import type { ArchiveReport } from '../../postgres/reports/archive-report.js';
import {
  type LocalArchiver,
  localArchiver,
  type MasterPosition,
  masterPosition,
  oldestPendingSegment,
  readPresence,
} from '../../postgres/upkeep/archiver.js';
import { archivePending, formatRanges } from '../../process/archive/archive-pending.js';
import { pendingFiles } from '../../process/archive/pending-wal.js';
import { pgBackRestCallOf } from '../../process/archive/pgbackrest-call.js';
import { rangeText, wholeSegmentsOf } from '../../process/archive/unarchived-timelines.js';
import { segmentName, segmentStart } from '../../process/copy/wal-files.js';
import type { Disk } from '../../process/disk/disk.js';
import type { KnownNode } from '../../process/known-nodes.js';
import { postmasterEnvironment } from '../../process/postmaster.js';
import type { Settings } from '../../settings/settings.js';
import { messageOf } from '../../text/error-text.js';
import type { Worker } from '../../worker/worker.js';
import { isLastBackupOlder, openGapAt, requestBackup } from '../sql/backups.js';
import { ArchiveMarker } from './archive-marker.js';
import { ArchiveProbe } from './archive-probe.js';
import { ArchiveRepair } from './archive-repair.js';
import { archiveLate } from './late-archiving.js';

const timeoutMs = 3000;
const longestPollPauseMs = 5000;
const commandTimeoutMs = 300_000;
const retryMs = { first: 5000, longest: 600_000 };
/** How long a former master has to come back, in multiples of T. */
const grace = { times: 4, shortestMs: 10_000, longestMs: 60_000, timesWithWorker: 5 };

export interface ArchiveUpkeepOptions {
  readonly settings: () => Settings;
  readonly situation: () => Situation;
  readonly worker: Pick<Worker, 'isDrill' | 'view' | 'otherNodes' | 'conninfoOf'>;
  readonly disk: Disk;
  readonly logger: Logger;
  readonly note: (note: Note) => void;
  readonly sessionOnMaster: SharedSession;
  readonly scheduler: Pick<Scheduler, 'periodOf'>;
  /** `report` has changed. */
  readonly onChange: () => void;
  /** Asks for calls of `watchMaster`. */
  readonly onMasterArchives: () => void;
}

/** What a standby last saw of the master's archiver. */
export interface ArchiverSample extends MasterPosition {
  readonly node: string;
  readonly oldestPending: string | null;
}

export class ArchiveUpkeep {
  readonly #options: ArchiveUpkeepOptions;
  readonly #repair: ArchiveRepair;
  readonly #marker: ArchiveMarker;
  readonly #probe: ArchiveProbe;
  #local: LocalArchiver | null = null;
  #sample: ArchiverSample | null = null;
  #pollAt = 0;
  #interruptions = 0;
  #promotedAt: number | null = null;
  /** The timeline on which the former master has had its time. */
  #graceEndedOn: number | null = null;
  #published: ArchiveReport | undefined;
  /** When to look for pending files. Infinity: there are none. */
  #archiveAt = 0;
  #retryMs = retryMs.first;
  #archiving: AbortController | null = null;
  #situation = '';

  constructor(options: ArchiveUpkeepOptions) {
    this.#options = options;
    const onChange = (): void => this.#publish();
    const periodOf = (name: string, usualMs: number): number => options.scheduler.periodOf(name, usualMs);
    this.#marker = new ArchiveMarker(options.logger);
    this.#repair = new ArchiveRepair({
      ...options,
      periodOf,
      onChange,
      onNoMarker: () => this.#marker.reset(),
      requestFullBackup: (unlessSince) =>
        withClient(
          options.settings().ownConninfo,
          { applicationName: 'pgkeeper backup', connectTimeoutMs: 3000 },
          async (client) => {
            if (unlessSince === undefined || (await isLastBackupOlder(client, unlessSince)))
              await requestBackup(client, 'full');
          },
        ),
    });
    this.#probe = new ArchiveProbe(onChange);
  }

  /** Undefined unless this node is master, and has something to report. */
  get report(): ArchiveReport | undefined {
    const report = { foreign: this.#repair.foreign, cause: this.#probe.cause };
    return this.#options.situation().isMaster && (report.foreign ?? report.cause) ? report : undefined;
  }

  #publish(): void {
    if (isDeepStrictEqual(this.report, this.#published)) return;
    this.#published = this.report;
    this.#options.onChange();
  }

  /** The node's role is changing, or the worker ends. A rejoin may need the pending files for itself. */
  interrupt(): void {
    this.#interruptions += 1;
    this.#local = null;
    this.#archiving?.abort();
    this.#repair.interrupt();
    this.#marker.interrupt();
    this.#probe.interrupt();
    this.#archiveAt = 0;
    this.#retryMs = retryMs.first;
  }

  /** Is this node the standby of a master that archives? */
  #isWatching(): boolean {
    return this.#local?.inRecovery === true && this.#sample?.archives === true;
  }

  async watchMaster(): Promise<Next> {
    if (performance.now() >= this.#pollAt && this.#isWatching()) await this.#pollMaster();
    return this.#isWatching() ? 'idle' : 'asleep';
  }

  /** It is busy while a report about the former master waits for its time. `client`: a session on the local server. */
  async tend(client: pg.Client): Promise<Next> {
    await this.#examine(client).catch((error: unknown) =>
      this.#options.logger.debug(`could not examine the WAL archiving: ${messageOf(error)}`),
    );
    if (this.#isWatching()) this.#options.onMasterArchives();
    return performance.now() < (this.#promotedAt ?? -Infinity) + 2 * this.#graceMs(true) ? 'busy' : 'idle';
  }

  async #examine(client: pg.Client): Promise<void> {
    const interruptions = this.#interruptions;
    const local = await localArchiver(client, timeoutMs);
    if (interruptions !== this.#interruptions) return;
    this.#local = local;
    // A restart of the server may pass without a change of the role.
    const situation = [local.mode, local.command, local.timeline].join();
    if (situation !== this.#situation) [this.#archiveAt, this.#retryMs] = [0, retryMs.first];
    if (this.#archiving === null) this.#situation = situation;
    const { dataDirectory } = this.#options.settings();
    const call = this.#ownsArchive(local) ? pgBackRestCallOf(local.command) : null;
    if (dataDirectory === null || call === null) {
      this.#repair.reset();
      this.#probe.reset();
    } else {
      this.#marker.start(dataDirectory, local, this.#nodes());
      await this.#probe.review(dataDirectory, call, local);
    }
    this.#publish();
    if (local.inRecovery) {
      this.#promotedAt = null;
      await this.#pollMaster();
    } else await this.#evaluateFormerMaster(client, local);
    const isCurrent = !local.inRecovery || local.timeline === this.#sample?.timeline;
    if (isCurrent && interruptions === this.#interruptions) this.#archiveInBackground(local);
  }

  #nodes(): readonly KnownNode[] {
    const { worker, settings } = this.#options;
    return [settings().nodeName, ...worker.otherNodes().map(({ name }) => name)].sort().flatMap((name) => {
      const conninfo = worker.conninfoOf(name);
      return conninfo === null ? [] : { name, conninfo };
    });
  }

  /** A drill has the settings of production. */
  #ownsArchive({ inRecovery, mode, library }: LocalArchiver): boolean {
    const { situation, worker } = this.#options;
    const isMaster = !inRecovery && situation().isMaster && worker.view().isPrimary;
    return isMaster && mode !== 'off' && library === '' && !worker.isDrill();
  }

  /** Never throws. After a failure the last sample stands. */
  async #pollMaster(): Promise<void> {
    const local = this.#local;
    const master = local?.master ?? null;
    if (local === null || master === null || master.name === this.#options.settings().nodeName) return;
    const began = performance.now();
    const poll = async (client: pg.Client) => {
      const position = await masterPosition(client, timeoutMs);
      const segmentOf = (lsn: Lsn) => lsn / BigInt(local.segmentBytes);
      const before = this.#sample;
      const isAsBefore =
        before?.oldestPending === null &&
        before.timeline === position.timeline &&
        segmentOf(before.flushed) === segmentOf(position.flushed);
      const isClear = isAsBefore || !position.archives;
      const oldestPending = isClear ? null : await oldestPendingSegment(client, timeoutMs);
      this.#sample = { ...position, node: master.name, oldestPending };
    };
    try {
      await this.#options.sessionOnMaster.use(async (session) => {
        // A switchover may have begun during the wait for the session.
        if (this.#local !== null) await session.run(wholeConninfo(master.conninfo), timeoutMs, poll);
      });
    } catch (error) {
      this.#options.logger.debug(`could not poll the archiver of ${master.name}: ${messageOf(error)}`);
    }
    // A master with a long backlog needs long to list it.
    const tookMs = performance.now() - began;
    this.#pollAt = began + Math.min(longestPollPauseMs, 5 * tookMs);
  }

  async #evaluateFormerMaster(client: pg.Client, local: LocalArchiver): Promise<void> {
    const sample = this.#sample;
    const call = local.mode !== 'off' && local.library === '' ? pgBackRestCallOf(local.command) : null;
    if (call !== null && sample?.archives !== false) return this.#compareArchive(client, local, call);
    if (sample === null) return;
    // With archive_mode = always this node has archived what it received.
    const past = (sample.archives ? local.mode !== 'always' : local.mode === 'on')
      ? await this.#history(local)
      : [];
    const segments = sample.archives
      ? formatRanges(unconfirmedSegments(sample, past, local.segmentBytes), local.segmentBytes)
      : unarchivedTimeline(sample.timeline, past, local.segmentBytes);
    const presence = segments === '' ? null : await readPresence(client, sample.node, timeoutMs);
    // A former master that is back archives them, or reports the gap, itself.
    if (presence !== null && !presence.streams) {
      if (this.#isInGrace(presence.hasWorker)) return;
      const why = `the former master ${sample.node} was not seen to archive them, and has not come back`;
      this.#options.note({ code: 'archive-gap', details: { segments, why } });
    }
    this.#sample = null;
    this.#promotedAt = null;
  }

  /** The wait after a promotion keeps two hosts from writing one file of the archive at the same time. */
  async #compareArchive(client: pg.Client, local: LocalArchiver, call: string): Promise<void> {
    const { dataDirectory } = this.#options.settings();
    const { timeline } = local;
    if (dataDirectory === null || timeline === null || !this.#ownsArchive(local)) return;
    if (timeline > 1 && timeline !== this.#graceEndedOn) {
      const presence = this.#sample && (await readPresence(client, this.#sample.node, timeoutMs));
      if (this.#isInGrace(presence?.hasWorker === true && !presence.streams)) return;
    }
    [this.#graceEndedOn, this.#sample, this.#promotedAt] = [timeline, null, null];
    if (!this.#repair.isDue(local)) return;
    const history = { timeline, past: await this.#history(local) };
    const reportedAt = await openGapAt(client, timeoutMs);
    if (this.#local !== null) this.#repair.start({ dataDirectory, call, local, history, reportedAt });
  }

  /** The former master may still come back, and archive its own WAL. */
  #isInGrace(hasWorker: boolean): boolean {
    this.#promotedAt ??= performance.now();
    return performance.now() < this.#promotedAt + this.#graceMs(hasWorker);
  }

  #graceMs(hasWorker: boolean): number {
    const { keepaliveTimeMs, keepaliveCount } = this.#options.settings();
    const ms = grace.times * keepaliveTimeMs * keepaliveCount;
    return (
      Math.min(grace.longestMs, Math.max(grace.shortestMs, ms)) * (hasWorker ? grace.timesWithWorker : 1)
    );
  }

  async #history({ timeline }: LocalArchiver): Promise<readonly PastTimeline[]> {
    if (timeline === null || timeline === 1) return [];
    const path = join(this.#options.settings().dataDirectory ?? '', 'pg_wal', `${hex8(timeline)}.history`);
    return parseHistory(await readFile(path, 'utf8'));
  }

  #archiveInBackground(local: LocalArchiver): void {
    if (this.#archiving !== null || performance.now() < this.#archiveAt) return;
    const archiving = new AbortController();
    this.#archiving = archiving;
    void this.#archive(local, archiving.signal)
      .catch((error: unknown) => {
        this.#options.logger.warn(`could not archive the pending WAL of this node: ${messageOf(error)}`);
        return 1;
      })
      .then((left) => {
        this.#archiving = null;
        if (archiving.signal.aborted) return;
        this.#archiveAt = left === 0 ? Number.POSITIVE_INFINITY : performance.now() + this.#retryMs;
        this.#retryMs = Math.min(retryMs.longest, 2 * this.#retryMs);
      });
  }

  async #archive(local: LocalArchiver, signal: AbortSignal): Promise<number> {
    const { dataDirectory, lostWalLimitBytes, nodeName } = this.#options.settings();
    if (dataDirectory === null || local.timeline === null) return 0;
    await this.#options.disk.untilResponding();
    const late = await archiveLate({
      dataDirectory,
      node: nodeName,
      local,
      history: { timeline: local.timeline, past: await this.#history(local) },
      timeoutMs: commandTimeoutMs,
      signal,
      isLastTry: this.#retryMs === retryMs.longest,
      note: this.#options.note,
      warn: (message) => this.#options.logger.warn(message),
    });
    if (local.mode === 'off' || (await pendingFiles(dataDirectory)).length === 0) return late;
    const left = await archivePending({
      dataDirectory,
      settings: local,
      environment: await postmasterEnvironment(dataDirectory),
      shared: await this.#history(local),
      systemIdentifier: local.systemIdentifier,
      segmentBytes: local.segmentBytes,
      isRunning: true,
      hasArchiver: !local.inRecovery || local.mode === 'always',
      timeoutMs: commandTimeoutMs,
      limitBytes: lostWalLimitBytes,
      signal,
      onNote: this.#options.note,
    }).catch(async (error: unknown) => {
      if (!(error instanceof UnknownFormat)) throw error;
      // No retry can succeed. The files stay pending for a worker that knows their format.
      const names = (await pendingFiles(dataDirectory)).map(({ name }) => name);
      const details = { segments: formatRanges(names, local.segmentBytes), why: error.message };
      this.#options.note({ code: 'archive-gap', details });
      return 0;
    });
    return late + left;
  }
}

/** The files of the timeline of a former master that did not archive. The first timeline continues no archive. */
function unarchivedTimeline(timeline: number, past: readonly PastTimeline[], segmentBytes: number): string {
  if (timeline === 1 || !past.some((one) => one.timeline === timeline)) return '';
  const range = wholeSegmentsOf(timeline, { timeline, past }, 0n, segmentBytes);
  return [
    `${hex8(timeline)}.history`,
    ...(range.from < range.to ? [rangeText(timeline, range, segmentBytes)] : []),
  ].join(', ');
}

/**
 * The whole segments before the fork that the former master was not seen to archive. One segment that was
 * completed after the last poll does not count if none was pending: a healthy archiver takes it at once.
 */
export function unconfirmedSegments(
  sample: ArchiverSample,
  past: readonly PastTimeline[],
  segmentBytes: number,
): readonly string[] {
  const fork = past.find(({ timeline }) => timeline === sample.timeline)?.end;
  if (fork === undefined) return [];
  const size = BigInt(segmentBytes);
  const { oldestPending, flushed } = sample;
  const first =
    oldestPending === null ? flushed - (flushed % size) : segmentStart(oldestPending, segmentBytes);
  const names: string[] = [];
  for (let start = first; start + size <= fork; start += size) {
    const timeline = past.find(({ end }) => end >= start + size)?.timeline ?? sample.timeline;
    names.push(segmentName(timeline, start, segmentBytes));
  }
  return oldestPending === null && names.length < 2 ? [] : names;
}
