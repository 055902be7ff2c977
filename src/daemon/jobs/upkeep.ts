/**
 * The worker's upkeep, every 10 s. It detects configuration reloads, checks the installed objects, deletes
 * old events, reconciles replication slots, locates the server log, and watches the WAL archive for gaps. It
 * logs what changed. It makes no failover decision, and nothing waits for it. The lag sampler, the
 * watch on the room for WAL and `pgkeeper set` use its session between two runs.
 */
import type pg from 'pg';
import type { Note } from '../../core/model/reasons.js';
import type { SlotAction } from '../../core/replication/slot-plan.js';
import type { Logger } from '../../logging.js';
import { KeptSession } from '../../postgres/client/kept-session.js';
import { type InstalledSchema, judgeSchema } from '../../postgres/registry/schema-version.js';
import { eventBatch, runUpkeep } from '../../postgres/upkeep/housekeeping.js';
import { advanceReplicaSlot } from '../../postgres/upkeep/replica-slot.js';
import {
  describeAction,
  reconcileSlots,
  type SeenSlots,
  type SlotReport,
} from '../../postgres/upkeep/slots.js';
import { rehearseEpoch } from '../../postgres/voting/rehearsal.js';
import { nameThatShows } from '../../postgres/voting/worker-settings.js';
import { learnLogFile } from '../../process/log-file.js';
import { SlotMemoryFile } from '../../process/slot-memory.js';
import { untilTickMs } from '../../process/tick.js';
import type { WorkerSources } from '../../settings/cluster/trial.js';
import type { Settings } from '../../settings/settings.js';
import { programVersion } from '../../terminal/version.js';
import { messageOf } from '../../text/error-text.js';
import type { WorkerView } from '../../worker/worker.js';
import { ArchiveUpkeep } from './archive-upkeep.js';
import { LagSampler } from './lag-sampler.js';
import { LogicalUpkeep } from './logical-upkeep.js';
import { RequestPoller } from './request-poller.js';
import { RoomWatch } from './room-watch.js';
import { SettingsUpkeep } from './settings-upkeep.js';

/** Test clusters shorten the period, as they shorten T. */
const upkeepMs = Number(process.env['PGKEEPER_TEST_UPKEEP_MS']) || 10_000;
/** The delay after a change of the cluster. It is long enough to stay out of the way of a failover. */
const soonMs = 1000;
/**
 * How long slots are left alone after a role was taken or the master came back. A missing slot keeps a standby
 * from streaming from a restored master, and the comparison of their WAL needs this time (I31).
 */
const slotPauseMs = 0.9 * soonMs;
/** The pause after a deletion of old events that found less than a full batch. */
const retentionPauseMs = 600_000;
/** How often the upkeep asks whether the master's archiver is to be polled. */
const archiverTickMs = 250;
/** The deadline of each statement. */
const deadlineMs = 3000;

export interface WorkerUpkeepOptions {
  readonly settings: () => Settings;
  readonly sources: WorkerSources;
  readonly logger: Logger;
  /** For the log and the events table. */
  readonly note: (note: Note) => void;
  /** Was every other node seen to have the replication slot of this one? */
  readonly slotIsEverywhere: () => boolean;
  /** The master's conninfo in the newest cluster state. A delayed replica's own registry is older. */
  readonly masterConninfo: () => string | null;
  /** Called when the server has answered. `reloaded`: it has reloaded its files since the last call. */
  readonly onAnswer: (reloaded: boolean) => void;
  /** Reads the requests of `pgkeeper restart` on the local server. Resolves with true if there is one. */
  readonly pollRequests: (client: pg.Client) => Promise<boolean | undefined>;
}

export class WorkerUpkeep {
  readonly #options: WorkerUpkeepOptions;
  readonly #session = new KeptSession('pgkeeper upkeep');
  readonly #sessionOnMaster = new KeptSession('pgkeeper upkeep');
  readonly #slotMemory = new SlotMemoryFile(() => this.#options.settings().dataDirectory);
  readonly #archive: ArchiveUpkeep;
  readonly #logical: LogicalUpkeep;
  readonly #room: RoomWatch;
  /** It has its own timer, and borrows the session on the local server. */
  readonly #lagSampler: LagSampler;
  readonly #requests: RequestPoller;
  readonly #clusterSettings: SettingsUpkeep;
  #archiverTimer: NodeJS.Timeout | null = null;
  /** A poll of the master's archiver, while it uses the session on the master. */
  #archiverPoll: Promise<void> | null = null;
  #learnsLogFile = false;
  /** The value of #confLoadedAt for which the log file was noted. Every start of the server changes it. */
  #logFileNotedFor: string | null = null;
  readonly #programVersion = programVersion();
  #view: WorkerView = { state: '', nodes: 0, hasRole: false, masterLeaves: false };
  /** A worker that was started with a wrong database finds no nodes, and must not drop their slots. */
  #hadNodes = false;
  #timer: NodeJS.Timeout | null = null;
  #soon: NodeJS.Timeout | null = null;
  /** Resolves when the last job that has asked for the local session is done. Null while it is free. */
  #lastJob: Promise<void> | null = null;
  /** An upkeep run is under way, or waits for the session. */
  #polling = false;
  #isReconciling = false;
  #confLoadedAt: string | null = null;
  #schemaSaid = '';
  #failuresSaid = '';
  #retentionAt = 0;
  #rehearsed = false;
  #slotsAfter = 0;

  constructor(options: WorkerUpkeepOptions) {
    this.#options = options;
    this.#archive = new ArchiveUpkeep({ ...options, sessionOnMaster: this.#sessionOnMaster });
    const isReplica = () => this.#view.state.startsWith('replica:');
    this.#logical = new LogicalUpkeep({
      ...options,
      isReplica,
      mayRun: () => isCalm(this.#view),
      givenUp: async () => ((await this.#slotMemory.read()).givenUp ?? []).map(({ name }) => name),
    });
    const keepsSlots = () =>
      isCalm(this.#view) && this.#hadNodes && !isReplica() && performance.now() >= this.#slotsAfter;
    this.#room = new RoomWatch({
      ...options,
      memory: this.#slotMemory,
      logical: this.#logical,
      mayRun: keepsSlots,
      withSession: (work) => this.#run(work, keepsSlots),
      reconcile: (client) => this.#reconcileBetweenRuns(client),
    });
    const followsSettings = () => isCalm(this.#view) && this.#view.nodes > 0;
    this.#clusterSettings = new SettingsUpkeep({
      ...options,
      isReplica,
      mayRun: followsSettings,
      withSession: (work) => this.#run(work, followsSettings),
      onReload: () => options.onAnswer(true),
    });
    this.#requests = new RequestPoller({
      mayRun: () => takesRequests(this.#view),
      withSession: (work) => this.#run(work, () => takesRequests(this.#view)),
      poll: async (client) => (await options.pollRequests(client)) === true,
    });
    this.#lagSampler = new LagSampler({
      ...options,
      mayWrite: () => isCalm(this.#view) && this.#view.state.startsWith('master:') && this.#view.nodes > 0,
      withSession: (work) => (this.#lastJob === null ? this.#run(work) : null),
    });
  }

  /** The view that `show` got last. */
  get view(): WorkerView {
    return this.#view;
  }

  start(): void {
    this.#requests.start();
    this.#lagSampler.configure();
    this.#clusterSettings.start();
    this.#room.start();
    this.#tick();
  }

  #tick(): void {
    this.#timer = setTimeout(() => this.#tick(), untilTickMs(upkeepMs));
    this.#poll();
  }

  stop(): void {
    if (this.#timer !== null) clearTimeout(this.#timer);
    if (this.#soon !== null) clearTimeout(this.#soon);
    if (this.#archiverTimer !== null) clearInterval(this.#archiverTimer);
    this.#requests.stop();
    this.#timer = null;
    this.#lagSampler.stop();
    this.#clusterSettings.stop();
    this.#logical.stop();
    this.#room.stop();
    this.#archive.interrupt();
    this.#endSessions();
  }

  #endSessions(): void {
    this.#session.end();
    this.#sessionOnMaster.end();
  }

  /**
   * Runs the upkeep early, after a change that affects slots. Standbys run after the master, which creates
   * the slots that they need. Their delay is random, because each restarts its WAL receiver.
   */
  soon(): void {
    if (this.#timer === null) return;
    this.#lagSampler.configure();
    if (this.#soon !== null) clearTimeout(this.#soon);
    const isMaster = this.#view.state.startsWith('master:');
    this.#soon = setTimeout(() => this.#poll(), isMaster ? soonMs : (1.5 + Math.random()) * soonMs);
  }

  /** A new role or a changed number of nodes triggers an early run. */
  show(view: WorkerView): void {
    const before = this.#view;
    this.#view = view;
    this.#hadNodes ||= view.nodes > 0;
    if (view.masterLeaves && !before.masterLeaves) {
      this.#sessionOnMaster.end();
      if (view.state.startsWith('master:')) this.#session.end();
    }
    if (!isCalm(view)) this.#archive.interrupt();
    if (!isCalm(view)) this.#logical.interrupt();
    if (!isCalm(view)) this.#room.interrupt();
    const findsMaster = view.state === 'standby:connected' && before.state !== view.state;
    if (findsMaster || !isCalm(before)) this.#slotsAfter = performance.now() + slotPauseMs;
    if (view.nodes !== before.nodes || isCalm(view) !== isCalm(before)) this.soon();
  }

  #poll(): void {
    if (this.#timer === null) return;
    if (this.#polling) return this.soon();
    const work = async (client: pg.Client) => {
      const settings = this.#options.settings();
      const { eventRetentionMs } = settings;
      const isMaster = this.#view.hasRole && this.#view.state.startsWith('master:');
      const tidies = isMaster && eventRetentionMs > 0 && performance.now() >= this.#retentionAt;
      const found = await runUpkeep(
        client,
        tidies ? eventRetentionMs : null,
        nameThatShows(settings),
        deadlineMs,
      );
      if (tidies) this.#sayDeleted(found.deletedEvents);
      this.#saySchema(found.schema);
      const reloaded = this.#confLoadedAt !== null && this.#confLoadedAt !== found.confLoadedAt;
      this.#confLoadedAt = found.confLoadedAt;
      this.#options.onAnswer(reloaded);
      this.#learnLogFile(settings.dataDirectory);
      await this.#archiverPoll;
      if (!isCalm(this.#view) || !this.#hadNodes) return;
      if (this.#view.state.startsWith('replica:')) return this.#tendReplica(client);
      if (!isMaster) await this.#rehearse();
      if (performance.now() < this.#slotsAfter) return this.soon();
      this.#room.report(await this.#reconcile(client));
      if (isCalm(this.#view)) await this.#maintainArchive(client);
    };
    this.#polling = true;
    void this.#run(work).then(() => {
      this.#polling = false;
    });
  }

  async #reconcile(client: pg.Client): Promise<SeenSlots | null> {
    const { nodeName: name, manageSlots: manages } = this.#options.settings();
    const isEverywhere = this.#options.slotIsEverywhere();
    const isLeftAlone = this.#view.state === 'maintenance';
    const node = { name, manages, isEverywhere, isLeftAlone, isShort: this.#room.isShort };
    const slots = await reconcileSlots(
      client,
      this.#sessionOnMaster,
      node,
      this.#slotMemory,
      deadlineMs,
    ).catch(failed);
    this.#saySlots(slots);
    for (const slot of slots.lostUserSlots ?? [])
      this.#options.note({ code: 'user-slot-lost', details: { slot } });
    if (slots.usesLogical === true && this.#timer !== null) this.#logical.wake();
    return slots.seen ?? null;
  }

  /** The poll of the master's archiver uses the same session on the master. */
  async #reconcileBetweenRuns(client: pg.Client): Promise<SeenSlots | null> {
    this.#isReconciling = true;
    try {
      await this.#archiverPoll;
      return await this.#reconcile(client);
    } finally {
      this.#isReconciling = false;
    }
  }

  /** A replica keeps no slots for others, so this drops those that it had as a node. */
  async #tendReplica(client: pg.Client): Promise<void> {
    const { nodeName: name } = this.#options.settings();
    const node = { name, manages: false, isEverywhere: false, isLeftAlone: false };
    const conninfo = this.#options.masterConninfo();
    this.#room.withdraw();
    const tend = async () => {
      const report = await reconcileSlots(client, this.#sessionOnMaster, node, this.#slotMemory, deadlineMs);
      if (report.usesLogical === true && this.#timer !== null) this.#logical.wake();
      if (conninfo !== null && this.#view.state === 'replica:streaming')
        await advanceReplicaSlot(client, { session: this.#sessionOnMaster, conninfo }, name, deadlineMs);
      return report;
    };
    this.#saySlots(await tend().catch(failed));
  }

  /**
   * Jobs use the local session in turn. Each waits for its run before it asks again, so the queue is short.
   * `mayRun` is asked when the job's turn has come, because an election may have begun meanwhile.
   */
  #run(work: (client: pg.Client) => Promise<void>, mayRun: () => boolean = () => true): Promise<void> {
    const job = Promise.resolve(this.#lastJob).then(async () => {
      const { ownConninfo } = this.#options.settings();
      if (this.#timer !== null && mayRun())
        await this.#session.run(ownConninfo, deadlineMs, work).catch(() => undefined);
      if (this.#lastJob === job) this.#lastJob = null;
      // A session may have been opened after stop().
      if (this.#timer === null) this.#endSessions();
    });
    this.#lastJob = job;
    return job;
  }

  /** Nothing waits for it, since the disk may hang. */
  #learnLogFile(dataDirectory: string | null): void {
    const loadedAt = this.#confLoadedAt;
    if (dataDirectory === null || this.#learnsLogFile || loadedAt === this.#logFileNotedFor) return;
    this.#learnsLogFile = true;
    learnLogFile(dataDirectory)
      .then(() => {
        this.#logFileNotedFor = loadedAt;
      })
      .catch((error: unknown) =>
        this.#options.logger.debug(`could not note the log file: ${messageOf(error)}`),
      )
      .finally(() => {
        this.#learnsLogFile = false;
      });
  }

  async #maintainArchive(client: pg.Client): Promise<void> {
    await this.#archive
      .tend(client)
      .catch((error: unknown) =>
        this.#options.logger.debug(`could not examine the WAL archiving: ${messageOf(error)}`),
      );
    if (this.#timer === null) return;
    if (this.#archive.isWaiting()) this.soon();
    if (this.#archive.isWatching())
      this.#archiverTimer ??= setInterval(() => this.#pollArchiver(), archiverTickMs);
  }

  #pollArchiver(): void {
    if (this.#polling || this.#isReconciling || this.#archiverPoll !== null || !this.#archive.isPollDue())
      return;
    this.#archiverPoll = this.#archive.pollMaster().finally(() => {
      this.#archiverPoll = null;
      if (this.#timer === null || this.#view.masterLeaves) this.#sessionOnMaster.end();
    });
  }

  async #rehearse(): Promise<void> {
    if (this.#rehearsed) return;
    this.#rehearsed = true;
    await rehearseEpoch();
  }

  #sayDeleted(deletedEvents: number): void {
    this.#retentionAt = performance.now() + (deletedEvents < eventBatch ? retentionPauseMs : 0);
    if (deletedEvents > 0)
      this.#options.logger.debug({ deletedEvents }, `${deletedEvents} old events deleted`);
  }

  /** A missing schema is reported elsewhere, and may be intended. */
  #saySchema(schema: InstalledSchema | null): void {
    if (schema === null || schema.kind === 'missing') return;
    const { logger } = this.#options;
    const verdict = judgeSchema(schema, this.#programVersion);
    const text = verdict.kind === 'usable' ? '' : `${verdict.reason}; ${verdict.mend}`;
    if (text === this.#schemaSaid) return;
    this.#schemaSaid = text;
    if (verdict.kind === 'usable') logger.info(`the installed objects have version ${verdict.version} now`);
    else logger.warn(`${text}${verdict.kind === 'differs' ? '; the worker continues to use them' : ''}`);
  }

  #saySlots({ done, failures }: SlotReport): void {
    const { logger } = this.#options;
    for (const action of done) logger[levelOf(action)](describeAction(action));
    const text = failures.join('; ');
    if (text !== '' && text !== this.#failuresSaid) logger.warn(text);
    this.#failuresSaid = text;
  }
}

/**
 * True if no election is near. Upkeep must not slow an election down, or change slots during one. Maintenance
 * counts as calm: such a standby is never a candidate, and it keeps receiving WAL, all of which its slots
 * would retain if they did not advance.
 */
function isCalm({ state, hasRole, masterLeaves }: WorkerView): boolean {
  return (
    hasRole &&
    !masterLeaves &&
    /^(master:.*|standby:(connected|ready)|replica:(?!promoted).*|maintenance)$/.test(state)
  );
}

/** `pgkeeper stop` asks the standbys when their master is down already. */
function takesRequests({ state, hasRole, masterLeaves, nodes }: WorkerView): boolean {
  return hasRole && nodes > 0 && !masterLeaves && !/^(unreachable|rejoining|standby:electing)$/.test(state);
}

function levelOf(action: SlotAction): 'debug' | 'info' | 'warn' {
  if (action.kind === 'advance') return 'debug';
  return action.kind === 'remake' && action.since === 'lost' ? 'warn' : 'info';
}

function failed(error: unknown): SlotReport {
  const text = messageOf(error);
  return { done: [], failures: [`could not check the replication slots: ${text}`] };
}
