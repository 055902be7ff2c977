/**
 * Controls one PostgreSQL server through its processes and files: inspect, kill, start, stop, fence, rewind
 * and copy. A fenced server can start only as a standby that follows nobody. No decisions are made here.
 */

import { existsSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import type { LostWal } from '../core/model/events.js';
import type { Note } from '../core/model/reasons.js';
import { shortRetryInterval } from '../postgres/voting/observation.js';
import { writeArchiveAccess } from './archive/archive-access.js';
import { archiveUpToFork, protectPendingWal } from './archive/before-rejoin.js';
import {
  allowMasterAgain,
  type CleanStop,
  consumerTimeoutMs,
  fencedMeanwhile,
  stopCleanly,
} from './clean-stop.js';
import { changeConfiguration, tryToCreateFile, tryToCreateFileInThread } from './configuration-change.js';
import { lastValue, readConfigurationFile } from './configuration-file.js';
import { removeConflictSlot } from './conflict-slot.js';
import { type CopyRequest, copyFrom, prepareCopy } from './copy/base-copy.js';
import type { CloneCommand } from './copy/fill-options.js';
import { restoreFromAside } from './copy/kept-files.js';
import { setLostWalAside } from './copy/lost-wal.js';
import { hasOtherWal } from './copy/other-wal.js';
import {
  type DamagedData,
  hasOutsideParts,
  planReplacement,
  type ReplacementPlan,
} from './copy/replacement.js';
import { type RewindOutcome, rewindTo } from './copy/rewind.js';
import { markStale } from './copy/stale-mark.js';
import { endOrphanedRewind, finishSwap, readUnfinished, type Unfinished } from './copy/unfinished-data.js';
import { forgetHandover, writeFence, writeStandbySignal } from './fence-files.js';
import { completeForkSegment } from './fork-segment.js';
import { dropMissingGate } from './gate-library.js';
import { endAllProcesses, endLeftovers, untilKilledHaveExited } from './kill.js';
import { type KnownNode, knownNodes, rememberNodes } from './known-nodes.js';
import { learnLogFile, logFileForStart } from './log-file.js';
import { readPidFile } from './pid-file.js';
import { postmasterEnvironment } from './postmaster.js';
import { hasPostmaster, hasServerProcess, serverProcesses } from './processes.js';
import { unknownFormatIn } from './readable-formats.js';
import { type CommandResult, describeFailure, runnerFor, runProgram, runShell } from './run-command.js';
import { provideMissingCertificate } from './server-certificate.js';
import { inspectServer, type ServerCondition } from './server-condition.js';
import { raiseLimits } from './standby-limits.js';
import {
  configuredSettings,
  correctDataPath,
  lastBinDirectory,
  serverEnvironment,
  voidRecoveryTarget,
  withoutRecoveryTarget,
} from './start-configuration.js';
import { removeStaleLocks, ServerLog, setLaterTimelinesAside } from './start-traces.js';
import { startProblem } from './systemd/next-start.js';
import { ServerUnit } from './systemd/server-unit.js';
import { endLogicalWalSenders, endWalReceiver, endWalSender } from './terminate.js';

/** A working disk creates a file in less time than this. */
const signalTimeoutMs = 100;
const stopPollMs = 100;
/** A worker starts a server that it has fenced within this time, unless the cluster is paused. */
const fencedStartMs = 5000;

export interface ServerControlOptions {
  /** May become known only once the server answers. */
  readonly dataDirectory: () => string;
  /** The folder of postgres, pg_ctl and pg_rewind. Null means the folder of the server's last start. */
  readonly binDirectory: () => string | null;
  /** The operator's shell commands. Without them, the server is started in its unit, or else by pg_ctl. */
  readonly startCommand: () => string;
  readonly stopCommand: () => string;
  /** As in runnerFor. */
  readonly callersCommands?: () => readonly string[] | undefined;
  /** The worker's view of the server's unit. The default suits an operator's command. */
  readonly unit?: ServerUnit;
  /** clone_command, and the name of this server. */
  readonly cloneCommand?: () => Pick<CloneCommand, 'text' | 'nodeName'>;
  /** How much of the WAL that rewinds and copies discard is set aside. */
  readonly lostWalLimitBytes?: () => number;
  /** For the log and the events table. */
  readonly onNote?: (note: Note) => void;
}

export const defaultLostWalLimitBytes = 1024 ** 3;

interface CopyOptions extends Pick<CopyRequest, 'onProgress' | 'earlierPlan' | 'hasOwnWal'> {
  readonly damaged?: DamagedData | undefined;
}

export interface ServerControl {
  inspect(hasPostmasterCrashed?: () => boolean): Promise<ServerCondition>;
  endAllProcesses(timeoutMs: number): Promise<boolean>;
  /** From now on nobody can start this server as a master. */
  forbidWritableStart(): void;
  /**
   * Like forbidWritableStart, but waits only briefly for the disk. Used before killing a possible master. It
   * is faster if a test write has just ended.
   */
  hinderWritableStart(diskResponds?: Promise<boolean>): Promise<void>;
  /**
   * `diverged`: the data have left the cluster's history, as when a master is restored from an old backup.
   */
  markFenced(names: string | null, diverged?: boolean): void;
  /** primary_conninfo in postgresql.auto.conf, or '' if it is not set. */
  followed(): string;
  follow(conninfo: string): void;
  /** primary_slot_name in postgresql.auto.conf, or '' if it is not set. */
  followedSlot(): string;
  /** Removes the fence, and makes the server a standby of `follow` with that slot ('' for none). */
  markStandbyOf(follow: string, slot: string): void;
  /** While root keeps the server's unit stopped, a start as standby waits, and a start as master fails. */
  start(timeoutMs: number, as?: 'standby' | 'master'): Promise<void>;
  /** Starts the server in the role that its files give it, as an operator would. */
  startAsItIs(timeoutMs: number): Promise<void>;
  isStoppedByRoot(): Promise<boolean>;
  /** The host is stopping: from now on a start as standby waits for ever. */
  keepStandbyDown(): void;
  /** Keeps systemd from starting the server while `work` changes its data. */
  withoutStarts<T>(work: () => Promise<T>): Promise<T>;
  /** `consumers` has the pids of the logical walsenders. */
  stopCleanly(timeoutMs: number, consumers?: readonly number[]): Promise<CleanStop>;
  stop(mode: 'fast' | 'immediate', timeoutMs: number): Promise<void>;
  /** A fast shutdown that does not use stop_command. */
  stopDirectly(timeoutMs: number): Promise<void>;
  /** Whether stop_command is running. */
  isStoppingByCommand(): boolean;
  /** Null unless a restart would certainly leave the server down. */
  whyNoRestart(): string | null;
  /**
   * Stops the server and starts it in the same role, as an operator would. It never removes a fence.
   * `consumers` has the pids of the logical walsenders, which are terminated if they delay the stop.
   */
  restart(timeoutMs: number, consumers?: readonly number[]): Promise<void>;
  /**
   * Throws UnknownFormat if pg_control or the WAL cannot be read. A rewind or copy would then discard WAL that is
   * neither archived nor set aside, and could miss that the histories differ.
   */
  refuseUnknownFormat(): void;
  /** Does the local WAL differ from the source's before their fork? No rewind can fix that. */
  hasOtherWal(source: string): Promise<boolean>;
  rewind(source: string, epoch?: number): Promise<RewindOutcome>;
  /**
   * Throws if no copy can be made. The server may still be running. `mayEmpty`: the old data may be removed
   * before the copy exists.
   */
  prepareCopy(source: string, mayEmpty: boolean, options?: CopyOptions): Promise<ReplacementPlan>;
  /** Like prepareCopy, but changes nothing, and does not read the source's data. */
  planCopy(source: string, mayEmpty: boolean, options?: CopyOptions): Promise<ReplacementPlan>;
  /** Keeps this node from being promoted until it has caught up (I36). */
  markStale(): void;
  /** Resolves with remarks on the method and on old data that could not be removed, or with ''. */
  copy(source: string, mayEmpty: boolean, epoch?: number, options?: CopyOptions): Promise<string>;
  /** Before a rewind or copy: saves the WAL that only this server has. Null if there is none. */
  setLostWalAside(source: string, sameNumberTwice: boolean): Promise<LostWal | null>;
  /**
   * Saves what the stop of the server would destroy: the name of its log, its environment, unarchived WAL.
   */
  prepareRejoin(): Promise<void>;
  /** Before a rewind or copy: archives what this server left pending as a master, up to the fork. */
  archivePendingWal(source: string, sameNumberTwice: boolean, onNote: (note: Note) => void): Promise<void>;
  /** The marker of half rewound or half copied data, on which no server may start. */
  unfinished(): Unfinished | null;
  remember(nodes: readonly KnownNode[], isKept: boolean | null): void;
  /** The nodes that `remember` last stored. */
  nodes(): readonly KnownNode[];
  endWalReceiver(): Promise<void>;
  endWalSender(pid: number): Promise<void>;
}

export function createServerControl(options: ServerControlOptions): ServerControl {
  return new LocalServerControl(options);
}

class LocalServerControl implements ServerControl {
  readonly #options: ServerControlOptions;
  /** Counts the requests to keep the server from starting as a master. */
  #fencings = 0;
  /** The postmaster's environment from before a rejoin stopped it. */
  #environment: Readonly<Record<string, string>> = {};

  readonly #unit: ServerUnit;
  #stopCommands = 0;
  #keepsStandbyDown = false;

  constructor(options: ServerControlOptions) {
    this.#options = options;
    const { dataDirectory } = options;
    this.#unit =
      options.unit ?? new ServerUnit({ dataDirectory, obeysStop: false, hasStopCommand: () => false });
  }

  get #data(): string {
    return this.#options.dataDirectory();
  }

  get #walLimitBytes(): number {
    return this.#options.lostWalLimitBytes?.() ?? defaultLostWalLimitBytes;
  }

  get #standbySignal(): string {
    return join(this.#data, 'standby.signal');
  }

  get #autoConf(): string {
    return join(this.#data, 'postgresql.auto.conf');
  }

  async inspect(hasPostmasterCrashed?: () => boolean): Promise<ServerCondition> {
    return inspectServer(this.#data, hasPostmasterCrashed);
  }

  endAllProcesses(timeoutMs: number): Promise<boolean> {
    return endAllProcesses(this.#data, timeoutMs);
  }

  forbidWritableStart(): void {
    this.#fencings += 1;
    writeStandbySignal(this.#data);
  }

  async hinderWritableStart(diskResponds?: Promise<boolean>): Promise<void> {
    this.#fencings += 1;
    const create = (await diskResponds) === true ? tryToCreateFileInThread : tryToCreateFile;
    return create(this.#standbySignal, signalTimeoutMs);
  }

  markFenced(names: string | null, diverged = false): void {
    this.#fencings += 1;
    writeFence(this.#data, names, diverged);
  }

  followed(): string {
    return lastValue(readConfigurationFile(this.#autoConf).entries, 'primary_conninfo') ?? '';
  }

  follow(conninfo: string): void {
    changeConfiguration(this.#autoConf, { primary_conninfo: conninfo });
  }

  followedSlot(): string {
    return lastValue(readConfigurationFile(this.#autoConf).entries, 'primary_slot_name') ?? '';
  }

  markStandbyOf(follow: string, slot: string): void {
    this.forbidWritableStart();
    const retry = lastValue(readConfigurationFile(this.#autoConf).entries, 'wal_retrieve_retry_interval');
    changeConfiguration(this.#autoConf, {
      // A rewound server accepts no session until its source has answered, so no worker could reset this.
      ...(retry === shortRetryInterval ? { wal_retrieve_retry_interval: null } : {}),
      primary_conninfo: follow,
      // An empty value is written, not removed, because postgresql.conf may set it too.
      primary_slot_name: slot,
      ...withoutRecoveryTarget(this.#data),
      'pg_keeper.fenced': null,
      'pg_keeper.diverged': null,
    });
  }

  async start(timeoutMs: number, as: 'standby' | 'master' = 'standby'): Promise<void> {
    // Also before a wait, because somebody else may make the next start.
    if (as === 'standby') removeConflictSlot(this.#data);
    if (as === 'standby' && this.#keepsStandbyDown) return new Promise(() => undefined);
    const fencings = this.#fencings;
    await untilKilledHaveExited(this.#data);
    const logFile = await logFileForStart(this.#data);
    if (as === 'master') await this.#refuseStoppedUnit();
    // A start as master would remove the fence.
    if (as === 'master' && this.#fencings !== fencings) throw new Error(fencedMeanwhile);
    endOrphanedRewind(this.#data);
    if (this.unfinished() !== null) throw new Error('the data are half rewound or half copied');
    restoreFromAside(this.#data);
    correctDataPath(this.#data);
    // Whatever state an earlier run left, pgkeeper starts only standbys, except after a failed handover.
    if (as === 'standby') {
      this.forbidWritableStart();
      voidRecoveryTarget(this.#data);
      const raised = raiseLimits(this.#data);
      if (raised !== null) this.#options.onNote?.(raised);
      const programs = this.#options.binDirectory() || lastBinDirectory(this.#data);
      const setting = configuredSettings(this.#data);
      const dropped = programs === undefined ? null : dropMissingGate(this.#data, programs, setting);
      if (dropped !== null) this.#options.onNote?.(dropped);
      provideMissingCertificate(this.#data, setting);
      // PostgreSQL itself reports what is wrong with a pg_wal that cannot be read or written.
      await completeForkSegment(this.#data).catch(() => undefined);
      await protectPendingWal(this.#data, this.#walLimitBytes);
    } else allowMasterAgain(this.#data);
    forgetHandover(this.#data);
    if (as === 'standby' && (await this.#isStartedByRoot())) return;
    if (!hasServerProcess(this.#data)) removeStaleLocks(this.#data);
    const failure = await this.#startOnce(timeoutMs, logFile);
    if (failure === null) return;
    const end = as === 'standby' ? setLaterTimelinesAside(this.#data) : null;
    const started = end !== null && (await this.#startOnce(timeoutMs, logFile)) === null;
    end?.(started);
    if (!started) throw new Error(failure);
  }

  keepStandbyDown(): void {
    this.#keepsStandbyDown = true;
  }

  async isStoppedByRoot(): Promise<boolean> {
    return (await this.#unit.keptStopped()) !== null;
  }

  withoutStarts<T>(work: () => Promise<T>): Promise<T> {
    return this.#unit.withoutStarts(work);
  }

  async #refuseStoppedUnit(): Promise<void> {
    const unit = await this.#unit.keptStopped();
    if (unit !== null) throw new Error(`root or the package manager has stopped ${unit}`);
  }

  /** Waits while root keeps the unit stopped. True if root's start has brought the server up. */
  async #isStartedByRoot(): Promise<boolean> {
    const unit = await this.#unit.keptStopped();
    if (unit === null) return false;
    const why = `root or the package manager has stopped ${unit}`;
    this.#options.onNote?.({ code: 'server-left-alone', details: { what: 'down', why } });
    return this.#unit.untilStartedByRoot();
  }

  /** Returns null if the server is running, or else the reason. */
  async #startOnce(timeoutMs: number, logFile: string): Promise<string | null> {
    await this.#refuseStoppedUnit();
    removeConflictSlot(this.#data);
    const command = this.#options.startCommand();
    const log = new ServerLog(this.#data, logFile);
    if (command === '' && this.#unit.canStart()) {
      const failure = await this.#unit.start(timeoutMs);
      return failure === null ? null : failure + log.complaints();
    }
    // Use restart, because it repeats the options of the last start, such as Debian's config_file.
    const args = [
      existsSync(join(this.#data, 'postmaster.opts')) ? 'restart' : 'start',
      '-D',
      this.#data,
      '-w',
      '-t',
      String(Math.ceil(timeoutMs / 1000)),
      '-s',
      '-l',
      // pg_ctl hands the name to a shell, between double quotes.
      logFile.replaceAll(/["$`\\]/g, '\\$&'),
    ];
    const result = await this.#run(command, 'pg_ctl', args, timeoutMs + 5000, serverEnvironment(this.#data));
    // A standby that is still replaying at the timeout counts as started.
    if (hasPostmaster(this.#data)) return null;
    if (!result.ok) return describeFailure('starting the server', result, timeoutMs) + log.complaints();
    // start_command may return before the server is there. The exit code of pg_ctl proves nothing (P49).
    return command === '' ? `starting the server: it has exited${log.complaints()}` : null;
  }

  async stopCleanly(timeoutMs: number, consumers: readonly number[] = []): Promise<CleanStop> {
    const command = this.#options.stopCommand();
    // A stop_command that calls systemctl would wait for root's stop job, which waits for this handover.
    const byCommand = command === '' || this.#unit.hasStopJob() ? null : () => this.stop('fast', timeoutMs);
    // If a supervisor or a reboot starts the server during the handover, it must be a standby and stay one.
    voidRecoveryTarget(this.#data);
    this.forbidWritableStart();
    return stopCleanly({ dataDirectory: this.#data, byCommand, timeoutMs, consumers });
  }

  async stop(mode: 'fast' | 'immediate', timeoutMs: number): Promise<void> {
    const running = serverProcesses(this.#data).map(({ pid }) => pid);
    if (running.length === 0) return;
    const args = this.#stopArguments(mode, timeoutMs);
    const until = performance.now() + timeoutMs;
    const fencings = this.#fencings;
    const byCommand = Number(this.#options.stopCommand() !== '');
    this.#stopCommands += byCommand;
    let result = await this.#run(this.#options.stopCommand(), 'pg_ctl', args, timeoutMs + 5000);
    this.#stopCommands -= byCommand;
    // Fall back to pg_ctl: stop_command may lack permission, and `systemctl stop` returns 0 without effect if
    // the server runs outside its unit. Do not fall back after the deadline
    // or a fencing, because somebody may have restarted the server by then.
    if (
      this.#options.stopCommand() !== '' &&
      performance.now() < until &&
      this.#fencings === fencings &&
      hasPostmaster(this.#data)
    )
      result = await this.#run('', 'pg_ctl', args, timeoutMs + 5000);
    await this.#finishStop(result, running, timeoutMs);
  }

  async stopDirectly(timeoutMs: number): Promise<void> {
    const running = serverProcesses(this.#data).map(({ pid }) => pid);
    const result = await this.#run('', 'pg_ctl', this.#stopArguments('fast', timeoutMs), timeoutMs + 5000);
    await this.#finishStop(result, running, timeoutMs);
  }

  /** pg_ctl returns when postmaster.pid is gone. Some of the processes that were `running` may still be there. */
  async #finishStop(result: CommandResult, running: readonly number[], timeoutMs: number): Promise<void> {
    if (!result.ok && hasPostmaster(this.#data))
      throw new Error(describeFailure('stopping the server', result, timeoutMs));
    const isStillUp = running.includes(readPidFile(this.#data).pid ?? 0) && hasPostmaster(this.#data);
    if (!isStillUp) await endLeftovers(this.#data, running, timeoutMs);
  }

  #stopArguments(mode: 'fast' | 'immediate', timeoutMs: number): readonly string[] {
    return ['stop', '-D', this.#data, '-m', mode, '-w', '-t', `${Math.ceil(timeoutMs / 1000)}`, '-s'];
  }

  isStoppingByCommand(): boolean {
    return this.#stopCommands > 0;
  }

  async startAsItIs(timeoutMs: number): Promise<void> {
    correctDataPath(this.#data);
    const failure = await this.#startOnce(timeoutMs, await logFileForStart(this.#data));
    if (failure !== null) throw new Error(failure);
  }

  whyNoRestart(): string | null {
    const problem = startProblem(this.#data, this.#options.startCommand());
    return problem && `its server would not start again: ${problem.text}; ${problem.fix}`;
  }

  async restart(timeoutMs: number, consumers: readonly number[] = []): Promise<void> {
    const problem = this.whyNoRestart();
    if (problem !== null) throw new Error(problem);
    const fencings = this.#fencings;
    await this.#refuseStoppedUnit();
    await learnLogFile(this.#data).catch(() => undefined);
    const logFile = await logFileForStart(this.#data);
    correctDataPath(this.#data);
    const isFenced = () => this.#fencings !== fencings;
    // pg_ctl may not notice that a fenced server was killed and started again, so fencing ends the wait.
    const stopped = this.stop('fast', timeoutMs).then(() => true);
    const consumersEndAt = performance.now() + consumerTimeoutMs;
    while (!(await Promise.race([stopped, delay(stopPollMs, false)])) && !isFenced())
      if (consumers.length > 0 && performance.now() > consumersEndAt)
        await endLogicalWalSenders(this.#data, consumers);
    if (isFenced()) await delay(fencedStartMs);
    // The worker or a supervisor may have started the server.
    if (hasPostmaster(this.#data)) return;
    if (isFenced()) return this.start(timeoutMs);
    const failure = await this.#startOnce(timeoutMs, logFile);
    if (failure !== null) throw new Error(failure);
  }

  #run(
    command: string,
    program: string,
    args: readonly string[],
    timeoutMs: number,
    environment: Readonly<Record<string, string>> = {},
  ): Promise<CommandResult> {
    const options = {
      timeoutMs,
      asOwnerOf: this.#data,
      environment: { ...environment, PGKEEPER_DATA_DIRECTORY: this.#data },
    };
    return command === ''
      ? runProgram(this.#program(program), args, options)
      : runShell(command, {
          timeoutMs,
          environment: options.environment,
          ...runnerFor(command, this.#data, this.#options.callersCommands?.()),
        });
  }

  #program(name: string): string {
    return join(this.#binDirectory(), name);
  }

  /** Set by the operator, or the folder of the binary in postmaster.opts. */
  #binDirectory(): string {
    const set = this.#options.binDirectory();
    if (set !== null && set !== '') return set;
    try {
      const [binary = ''] = readFileSync(join(this.#data, 'postmaster.opts'), 'utf8').split(' "');
      return dirname(binary.trim());
    } catch {
      throw new Error(
        `cannot find PostgreSQL's programs: ${this.#data} has no postmaster.opts; set pg_keeper.bin_directory, or start the worker with --bin-directory`,
      );
    }
  }

  refuseUnknownFormat(): void {
    // Half rewound or half copied data are replaced without being read.
    const unknown = this.unfinished() === null ? unknownFormatIn(this.#data) : null;
    if (unknown !== null) throw unknown;
  }

  hasOtherWal(source: string): Promise<boolean> {
    return hasOtherWal(this.#data, source);
  }

  rewind(source: string, epoch = 0): Promise<RewindOutcome> {
    this.#guardArchive();
    return rewindTo({
      epoch,
      source,
      dataDirectory: this.#data,
      program: this.#program('pg_rewind'),
      nodes: this.nodes(),
    });
  }

  /** A node that was restored from a backup has lost the file that the guard tests. */
  #guardArchive(): void {
    const name = this.#options.cloneCommand?.().nodeName;
    if (this.nodes().some((node) => node.name === name))
      writeArchiveAccess(this.#data, configuredSettings(this.#data), true);
  }

  #copyRequest(source: string, mayEmpty: boolean, { damaged, hasOwnWal = false }: CopyOptions): CopyRequest {
    return {
      hasOwnWal,
      keepOld: damaged === 'keep',
      isOutdated: damaged === 'remove',
      source,
      mayEmpty,
      dataDirectory: this.#data,
      binDirectory: this.#binDirectory(),
      command: {
        ...(this.#options.cloneCommand?.() ?? { text: '', nodeName: '' }),
        // Unlike pg_basebackup, the command would need those directories empty.
        ...(hasOwnWal && hasOutsideParts(this.#data) && { text: '' }),
        environment: serverEnvironment(this.#data),
        // A broken backup must not keep the node out of the cluster.
        onFailure: (detail) => this.#options.onNote?.({ code: 'clone-command-failed', details: { detail } }),
      },
      nodes: this.nodes(),
    };
  }

  async prepareCopy(source: string, mayEmpty: boolean, options: CopyOptions = {}): Promise<ReplacementPlan> {
    return prepareCopy(this.#copyRequest(source, mayEmpty, options));
  }

  async planCopy(source: string, mayEmpty: boolean, options: CopyOptions = {}): Promise<ReplacementPlan> {
    return planReplacement({ ...this.#copyRequest(source, mayEmpty, options), isDryRun: true });
  }

  markStale(): void {
    markStale(this.#data);
  }

  async copy(source: string, mayEmpty: boolean, epoch = 0, options: CopyOptions = {}): Promise<string> {
    const { onProgress, earlierPlan } = options;
    const { how, old, trouble } = await copyFrom({
      ...this.#copyRequest(source, mayEmpty, options),
      epoch,
      ...(onProgress && { onProgress }),
      earlierPlan,
      // The copy is on the source's history, even if the old data had diverged.
      finish: (folder) =>
        changeConfiguration(join(folder, 'postgresql.auto.conf'), { 'pg_keeper.diverged': null }),
    });
    this.#guardArchive();
    const method = how === 'clone_command' ? '; made by clone_command' : '';
    if (trouble !== undefined) return `${method}; the old data are still in ${old}: ${trouble}`;
    return old === null ? method : `${method}; the old data are in ${old}, until you remove them`;
  }

  setLostWalAside(source: string, sameNumberTwice: boolean): Promise<LostWal | null> {
    return setLostWalAside({
      source,
      sameNumberTwice,
      dataDirectory: this.#data,
      limitBytes: this.#walLimitBytes,
    });
  }

  async prepareRejoin(): Promise<void> {
    await learnLogFile(this.#data).catch(() => undefined);
    this.#environment = await postmasterEnvironment(this.#data).catch(() => ({}));
    if (this.unfinished() === null) await protectPendingWal(this.#data, this.#walLimitBytes);
  }

  archivePendingWal(source: string, sameNumberTwice: boolean, onNote: (note: Note) => void): Promise<void> {
    return archiveUpToFork({
      source,
      sameNumberTwice,
      onNote,
      dataDirectory: this.#data,
      environment: { ...serverEnvironment(this.#data), ...this.#environment },
      limitBytes: this.#walLimitBytes,
    });
  }

  unfinished(): Unfinished | null {
    finishSwap(this.#data);
    return readUnfinished(this.#data);
  }

  remember(nodes: readonly KnownNode[], isKept: boolean | null): void {
    if (readUnfinished(this.#data) === null) rememberNodes(this.#data, nodes, isKept);
  }

  nodes(): readonly KnownNode[] {
    return knownNodes(this.#data);
  }

  async endWalReceiver(): Promise<void> {
    await endWalReceiver(this.#data);
  }

  async endWalSender(pid: number): Promise<void> {
    endWalSender(this.#data, pid);
  }
}
