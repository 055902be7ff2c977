/**
 * One PostgreSQL server as processes and files: what became of it, its certain end, start, stop, the mark that lets it
 * come back only as a standby that follows nobody, rewind and copy. No decision is taken here.
 */
import { existsSync, readFileSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fencedConninfo } from '../core/detection/following.js';
import type { LostWal } from '../core/model/events.js';
import type { Note } from '../core/model/reasons.js';
import { postmasterEnvironment } from './archive/archive-command.js';
import { archiveUpToFork, protectPendingWal } from './archive/before-rejoin.js';
import {
  allowMasterAgain,
  type CleanStop,
  fencedMeanwhile,
  forgetHandover,
  stopCleanly,
} from './clean-stop.js';
import { changeConfiguration, replaceFile, tryToCreateFile } from './configuration-change.js';
import { lastValue, readConfigurationFile } from './configuration-file.js';
import { type CopyRequest, copyFrom, prepareCopy } from './copy/base-copy.js';
import { restoreFromAside } from './copy/kept-files.js';
import { setLostWalAside } from './copy/lost-wal.js';
import { hasOtherWal } from './copy/other-wal.js';
import { type RewindOutcome, rewindTo } from './copy/rewind.js';
import { endOrphanedRewind, finishSwap, readUnfinished, type Unfinished } from './copy/unfinished-data.js';
import { type KnownNode, knownNodes, rememberNodes } from './known-nodes.js';
import { learnLogFile, logFileForStart } from './log-file.js';
import { endAllProcesses, endWalReceiver, serverProcesses } from './processes.js';
import { type CommandResult, describeFailure, runProgram, runShell } from './run-command.js';
import { inspectServer, type ServerCondition } from './server-condition.js';
import { raiseLimits } from './standby-limits.js';
import {
  keepToThisData,
  serverEnvironment,
  voidRecoveryTarget,
  withoutRecoveryTarget,
} from './start-configuration.js';
import { removeStaleLocks, ServerLog, setLaterTimelinesAside } from './start-traces.js';

/** A file is made in less, where the disk takes one. */
const signalBoundMs = 100;

export interface ServerControlOptions {
  /** May become known only once the server answers. */
  readonly dataDirectory: () => string;
  /** Folder of postgres, pg_ctl, pg_rewind; null = where the server was last started from. */
  readonly binDirectory: () => string | null;
  /** Shell commands for servers that systemd or pg_ctlcluster manages; empty = pg_ctl. */
  readonly startCommand: () => string;
  readonly stopCommand: () => string;
  /** How much WAL is kept aside that is lost by rewinds and copies. */
  readonly lostWalLimitBytes?: () => number;
  /** For the log and the events table. */
  readonly onNote?: (note: Note) => void;
}

export const defaultLostWalLimitBytes = 1024 ** 3;

export interface ServerControl {
  inspect(): Promise<ServerCondition>;
  endAllProcesses(boundMs: number): Promise<boolean>;
  /** From now on nobody can start this server as a master. */
  forbidWritableStart(): void;
  /** The same without waiting long for the disk: for who ends a server that may be writable. */
  hinderWritableStart(): Promise<void>;
  /** `diverged`: its data have left the cluster's history, as those of a master restored from an old backup. */
  markFenced(names: string | null, diverged?: boolean): void;
  /** primary_conninfo in the keeper's own file; '' = none. */
  followed(): string;
  follow(conninfo: string): void;
  /** primary_slot_name in the keeper's own file; '' = none. */
  followedSlot(): string;
  /** The mark is gone, and the server comes back as a standby of that master, by that slot ('' = none). */
  markStandbyOf(follow: string, slot: string): void;
  start(boundMs: number, as?: 'standby' | 'master'): Promise<void>;
  stopCleanly(deadlineMs: number): Promise<CleanStop>;
  stop(mode: 'fast' | 'immediate', boundMs: number): Promise<void>;
  /** It has other WAL than the source before their fork, which no rewind removes. */
  hasOtherWal(source: string): Promise<boolean>;
  rewind(source: string): Promise<RewindOutcome>;
  /** Throws why no copy can be made, while the server may still run. `mayEmpty`: the old data may go before the copy is there. */
  prepareCopy(source: string, mayEmpty: boolean): Promise<void>;
  /** Resolves with what there is to say about the old data; '' = nothing, they are gone. */
  copy(source: string, mayEmpty: boolean): Promise<string>;
  /** Before either: what only this server had. Null where that is nothing. */
  setLostWalAside(source: string, sameNumberTwice: boolean): Promise<LostWal | null>;
  /** Saves what the stop of the server would destroy: the name of its log, its environment, unarchived WAL. */
  prepareRejoin(): Promise<void>;
  /** Before a rewind or copy: archives what this server left pending as a master, up to the fork. */
  archivePendingWal(source: string, sameNumberTwice: boolean, onNote: (note: Note) => void): Promise<void>;
  /** The mark of data that are neither the old nor the new ones: nobody may start them. */
  unfinished(): Unfinished | null;
  remember(nodes: readonly KnownNode[], isKept: boolean | null): void;
  /** As last remembered. */
  nodes(): readonly KnownNode[];
  endWalReceiver(): Promise<void>;
}

export function createServerControl(options: ServerControlOptions): ServerControl {
  return new LocalServerControl(options);
}

class LocalServerControl implements ServerControl {
  readonly #options: ServerControlOptions;
  /** How often the server was to be kept from starting as a master. */
  #fencings = 0;
  /** That of the postmaster before a rejoin stopped it. */
  #environment: Readonly<Record<string, string>> = {};

  constructor(options: ServerControlOptions) {
    this.#options = options;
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

  async inspect(): Promise<ServerCondition> {
    return inspectServer(this.#data);
  }

  endAllProcesses(boundMs: number): Promise<boolean> {
    return endAllProcesses(this.#data, boundMs);
  }

  forbidWritableStart(): void {
    this.#fencings += 1;
    // A rewind that was broken off has left a pipe there.
    const isThere = statSync(this.#standbySignal, { throwIfNoEntry: false })?.isFile() === true;
    if (!isThere) replaceFile(this.#standbySignal, '');
  }

  hinderWritableStart(): Promise<void> {
    this.#fencings += 1;
    return tryToCreateFile(this.#standbySignal, signalBoundMs);
  }

  markFenced(names: string | null, diverged = false): void {
    this.forbidWritableStart();
    changeConfiguration(this.#autoConf, {
      primary_conninfo: fencedConninfo(this.followed()),
      ...withoutRecoveryTarget(this.#data),
      'pg_keeper.fenced': 'on',
      ...(diverged ? { 'pg_keeper.diverged': 'on' } : {}),
      ...(names === null ? {} : { synchronous_standby_names: names }),
    });
    forgetHandover(this.#data);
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
    changeConfiguration(this.#autoConf, {
      primary_conninfo: follow,
      // Empty, and not taken out: it may stand in postgresql.conf too.
      primary_slot_name: slot,
      ...withoutRecoveryTarget(this.#data),
      'pg_keeper.fenced': null,
      'pg_keeper.diverged': null,
    });
  }

  async start(boundMs: number, as: 'standby' | 'master' = 'standby'): Promise<void> {
    const fencings = this.#fencings;
    const logFile = await logFileForStart(this.#data);
    // A start as master would remove the fence.
    if (as === 'master' && this.#fencings !== fencings) throw new Error(fencedMeanwhile);
    endOrphanedRewind(this.#data);
    if (this.unfinished() !== null) throw new Error('the data are half rewound or half copied');
    restoreFromAside(this.#data);
    keepToThisData(this.#data);
    // Whoever was here before, and wherever it broke off: this program starts standbys only, but for a handover that failed.
    if (as === 'standby') {
      this.forbidWritableStart();
      voidRecoveryTarget(this.#data);
      const raised = raiseLimits(this.#data);
      if (raised !== null) this.#options.onNote?.(raised);
      await protectPendingWal(this.#data, this.#walLimitBytes);
    } else allowMasterAgain(this.#data);
    forgetHandover(this.#data);
    if (serverProcesses(this.#data).length === 0) removeStaleLocks(this.#data);
    const failure = await this.#startOnce(boundMs, logFile);
    if (failure === null) return;
    const end = as === 'standby' ? setLaterTimelinesAside(this.#data) : null;
    const started = end !== null && (await this.#startOnce(boundMs, logFile)) === null;
    end?.(started);
    if (!started) throw new Error(failure);
  }

  /** Null = it runs, else why not. */
  async #startOnce(boundMs: number, logFile: string): Promise<string | null> {
    const command = this.#options.startCommand();
    // restart and not start: it repeats the options of the last start, such as Debian's config_file.
    const args = [
      existsSync(join(this.#data, 'postmaster.opts')) ? 'restart' : 'start',
      '-D',
      this.#data,
      '-w',
      '-t',
      String(Math.ceil(boundMs / 1000)),
      '-s',
      '-l',
      // pg_ctl hands the name to a shell, between double quotes.
      logFile.replaceAll(/["$`\\]/g, '\\$&'),
    ];
    const words = new ServerLog(this.#data, logFile);
    const result = await this.#run(command, 'pg_ctl', args, boundMs + 5000, serverEnvironment(this.#data));
    // A standby that is still replaying when the time is up has started all the same.
    if (result.ok || serverProcesses(this.#data).length > 0) return null;
    return describeFailure('starting the server', result, boundMs) + words.complaints();
  }

  async stopCleanly(deadlineMs: number): Promise<CleanStop> {
    const command = this.#options.stopCommand();
    const byCommand = command === '' ? null : () => this.stop('fast', deadlineMs);
    // Whoever starts the server before the handover is at its end (a supervisor, a boot) gets a standby, and one that stays so.
    voidRecoveryTarget(this.#data);
    this.forbidWritableStart();
    return stopCleanly({ dataDirectory: this.#data, byCommand, deadlineMs });
  }

  async stop(mode: 'fast' | 'immediate', boundMs: number): Promise<void> {
    if (serverProcesses(this.#data).length === 0) return;
    const args = ['stop', '-D', this.#data, '-m', mode, '-w', '-t', `${Math.ceil(boundMs / 1000)}`, '-s'];
    const until = performance.now() + boundMs;
    let result = await this.#run(this.#options.stopCommand(), 'pg_ctl', args, boundMs + 5000);
    // stop_command may not be allowed, and `systemctl stop` returns 0 and stops nothing when the server runs outside its unit, as one that
    // the worker started before. Not when the time is up: by then somebody may have started the server again.
    if (
      this.#options.stopCommand() !== '' &&
      performance.now() < until &&
      serverProcesses(this.#data).length > 0
    )
      result = await this.#run('', 'pg_ctl', args, boundMs + 5000);
    if (!result.ok && serverProcesses(this.#data).length > 0)
      throw new Error(describeFailure('stopping the server', result, boundMs));
  }

  #run(
    command: string,
    program: string,
    args: readonly string[],
    deadlineMs: number,
    environment: Readonly<Record<string, string>> = {},
  ): Promise<CommandResult> {
    const options = {
      deadlineMs,
      asOwnerOf: this.#data,
      environment: { ...environment, PGKEEPER_DATA_DIRECTORY: this.#data },
    };
    return command === ''
      ? runProgram(this.#program(program), args, options)
      : runShell(command, { deadlineMs, environment: options.environment });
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
        `where PostgreSQL's programs are is not known: ${this.#data} has no postmaster.opts; set --bin-directory`,
      );
    }
  }

  hasOtherWal(source: string): Promise<boolean> {
    return hasOtherWal(this.#data, source);
  }

  rewind(source: string): Promise<RewindOutcome> {
    return rewindTo({ source, dataDirectory: this.#data, program: this.#program('pg_rewind') });
  }

  #copyRequest(source: string, mayEmpty: boolean): CopyRequest {
    return { source, mayEmpty, dataDirectory: this.#data, binDirectory: this.#binDirectory() };
  }

  async prepareCopy(source: string, mayEmpty: boolean): Promise<void> {
    await prepareCopy(this.#copyRequest(source, mayEmpty));
  }

  async copy(source: string, mayEmpty: boolean): Promise<string> {
    const { old, trouble } = await copyFrom({
      ...this.#copyRequest(source, mayEmpty),
      // The copy is on the history of its source, whatever the data before it were.
      finish: (folder) =>
        changeConfiguration(join(folder, 'postgresql.auto.conf'), { 'pg_keeper.diverged': null }),
    });
    return trouble === undefined ? '' : `; the old data are still in ${old}: ${trouble}`;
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
    endWalReceiver(this.#data);
  }
}
