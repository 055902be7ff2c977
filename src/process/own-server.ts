/** The OwnServer port over ServerControl: each request once at a time, every outcome an event. */

import { existsSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import type { Lsn } from '../core/formats/lsn.js';
import type { RejoinMode } from '../core/model/effects.js';
import type { LostWal } from '../core/model/events.js';
import type { Note } from '../core/model/reasons.js';
import type { Emit, OwnServer } from '../ports.js';
import { queryWithDeadline, withClient } from '../postgres/connect.js';
import { maskedMessageOf } from '../text/error-text.js';
import { type CleanStop, checkpointNow, fencedMeanwhile, startedByOthers } from './clean-stop.js';
import { takesNoWrites } from './configuration-change.js';
import type { Disk } from './disk/disk.js';
import { markAfterThaw, markBoundMs } from './disk/frozen-fence.js';
import { isRemembered, type KnownNode } from './known-nodes.js';
import { isKilled, killServer, serverProcesses } from './processes.js';
import { copyReasons, finishUnfinished, rejoinServer } from './rejoin-server.js';
import type { ServerControl } from './server-control.js';

const endBoundMs = 10_000;
const startBoundMs = 60_000;
const killedPollMs = 100;

/** The arguments of markFenced. */
interface Marks {
  readonly names: string | null;
  readonly diverged: boolean;
}

export class LocalServer implements OwnServer {
  readonly #control: ServerControl;
  readonly #nodeName: string;
  readonly #emit: Emit;
  readonly #ownConninfo: string;
  readonly #disk: Disk;
  /** The last that the core has told. */
  #nodes: readonly KnownNode[] = [];
  #isKept: boolean | null = null;
  #isRemembering = false;
  /** How often the server was to be fenced: a start as master that has waited over one of them would take the mark away. */
  #retirements = 0;
  /** Told with the start that succeeds, which may not be the first one after it. */
  #madeAnew = '';
  /** The last processes of that server may still be there, and take no session. */
  #stopped: CleanStop | null = null;
  /** What markFenced could not write. */
  #unmarked: Marks | null = null;
  /** Writes those marks when a frozen data directory has thawed. */
  #lateMark: Promise<void> | null = null;

  constructor(
    control: ServerControl,
    own: { readonly nodeName: string; readonly ownConninfo: string; readonly disk: Disk },
    emit: Emit,
  ) {
    this.#control = control;
    this.#nodeName = own.nodeName;
    this.#ownConninfo = own.ownConninfo;
    this.#disk = own.disk;
    this.#emit = emit;
  }

  inspect(): void {
    this.#control.inspect().then(
      (server) => {
        if (server.kind === 'running')
          return this.#emit({ kind: 'server-inspected', server: 'running', standby: false });
        this.#emit({
          kind: 'server-inspected',
          // A fenced server was stopped by a worker that did not live to go on: it is started, not left alone.
          // One that was never a node is no worker's business, however it ended: nobody would lead it out of recovery again.
          server: server.fenced || (!server.clean && this.nodes().length > 0) ? 'crashed' : 'stopped-clean',
          standby: server.standbySignal,
          isFenced: server.fenced,
        });
      },
      () => this.#emit({ kind: 'server-inspected', server: 'running', standby: false }),
    );
  }

  /** Dead first, then marked: votes are given back only when both are done, or the disk takes no marks. */
  retire(names: string | null, diverged = false): void {
    const marks = { names, diverged: diverged || this.#unmarked?.diverged === true };
    this.#retirements += 1;
    const retired = async () => {
      if (this.#stopped?.holds() === true)
        return this.#mark(marks, await this.#disk.responds('data', markBoundMs));
      // First of all, so that a supervisor's restart between the two steps brings up no master.
      // A disk that takes no file must not keep the server alive, so it does not matter here whether this works.
      await this.#control.hinderWritableStart();
      const killed = killServer(this.#disk.dataDirectory, endBoundMs);
      const responds = this.#disk.responds('data', markBoundMs);
      if (!(await killed)) throw new Error('processes of the server are left');
      if (await this.#takesWrites())
        throw new Error(
          'the server still takes writes, and its processes are not found by its data directory',
        );
      this.#mark(marks, await responds);
    };
    retired().then(
      () => this.#emit({ kind: 'server-retired', ok: true, detail: '' }),
      (error: unknown) => this.#emit({ kind: 'server-retired', ok: false, detail: maskedMessageOf(error) }),
    );
  }

  /** Where nothing can be written no server can be started either: nobody has to wait for this mark. */
  #mark(marks: Marks, diskResponds: boolean): void {
    if (!diskResponds) {
      this.#unmarked = marks;
      this.#lateMark ??= markAfterThaw(this.#disk, () => this.#markIfUnmarked())
        // The next start tries again, and reports the error.
        .catch(() => undefined)
        .finally(() => {
          this.#lateMark = null;
        });
      return;
    }
    try {
      this.#control.markFenced(marks.names, marks.diverged);
      this.#unmarked = null;
    } catch (error) {
      if (!takesNoWrites(error)) throw error;
      this.#unmarked = marks;
    }
  }

  #markIfUnmarked(): void {
    if (this.#unmarked !== null) this.#control.markFenced(this.#unmarked.names, this.#unmarked.diverged);
    this.#unmarked = null;
  }

  /**
   * Starting and rejoining write synchronously, so they wait here for a frozen disk. A killed process may
   * still finish a write at the thaw, so they wait for that too.
   */
  async #untilDiskIsUsable(): Promise<void> {
    await this.#disk.untilResponding();
    await this.#lateMark;
    const { dataDirectory } = this.#disk;
    while (existsSync(dataDirectory) && serverProcesses(dataDirectory).some(isKilled))
      await delay(killedPollMs);
  }

  /** Its directory may have been replaced, or its processes be out of sight: who still answers is not dead. */
  #takesWrites(): Promise<boolean> {
    const options = { applicationName: 'pgkeeper settings', connectTimeoutMs: 500 };
    return withClient(this.#ownConninfo, options, async (client) => {
      const { rows } = await queryWithDeadline(client, 'select not pg_is_in_recovery() as writable', [], 500);
      return (rows[0] as { readonly writable: boolean }).writable;
    }).catch(() => false);
  }

  checkpoint(deadlineMs: number): void {
    checkpointNow(this.#ownConninfo, deadlineMs).then(
      () => this.#emit({ kind: 'own-checkpoint', ok: true, detail: '' }),
      (error: unknown) => this.#emit({ kind: 'own-checkpoint', ok: false, detail: maskedMessageOf(error) }),
    );
  }

  /** One that does not stop in time is ended for certain: what comes next is a start. */
  stop(deadlineMs: number): void {
    const stopped = (ok: boolean, detail: string, end: bigint | null) =>
      this.#emit({ kind: 'server-stopped', ok, detail, end: end === null ? null : (end as Lsn) });
    // Of a handover before, after which somebody else has started the server.
    this.#stopped = null;
    this.#control.stopCleanly(deadlineMs).then(
      (cleanStop) => {
        this.#stopped = cleanStop;
        stopped(true, '', cleanStop.end);
      },
      (error: unknown) => {
        const failed = () => stopped(false, maskedMessageOf(error), null);
        this.#control.endAllProcesses(endBoundMs).then(failed, failed);
      },
    );
  }

  start(as: 'standby' | 'master'): void {
    const retirements = this.#retirements;
    const started = async () => {
      const stopped = this.#stopped;
      this.#stopped = null;
      await stopped?.untilGone(as === 'standby');
      await this.#untilDiskIsUsable();
      this.#markIfUnmarked();
      const made = await finishUnfinished(this.#control, this.#nodeName);
      if (made !== '') this.#madeAnew = made;
      if (as === 'master' && this.#retirements !== retirements) throw new Error(fencedMeanwhile);
      // One that was started and promoted since shows no recovery in pg_control.
      if (as === 'master' && stopped?.holds() === false) throw new Error(startedByOthers);
      await this.#control.start(startBoundMs, as);
      const detail = this.#madeAnew;
      this.#madeAnew = '';
      return detail;
    };
    started().then(
      (detail) => this.#emit({ kind: 'server-started', ok: true, detail }),
      (error: unknown) =>
        this.#emit({
          kind: 'server-started',
          ok: false,
          detail: maskedMessageOf(error),
          unfinished: this.#isUnfinished(),
        }),
    );
  }

  rejoin(source: string, mode: RejoinMode, follow: string, mayEmpty: boolean): void {
    let lost: LostWal | null = null;
    const request = {
      source,
      copyBecause: mode === 'rewind-or-copy' ? null : copyReasons[mode],
      mayEmpty,
      sameNumberTwice: mode === 'copy-other-history',
      follow,
      onLost: (found: LostWal) => {
        lost = found;
      },
      onNote: (note: Note) => this.#emit({ kind: 'note', ...note }),
    };
    const rejoined = this.#untilDiskIsUsable().then(() => rejoinServer(this.#control, request));
    rejoined.then(
      (detail) => this.#emit({ kind: 'server-rejoined', ok: true, detail, lost }),
      (error: unknown) =>
        this.#emit({
          kind: 'server-rejoined',
          ok: false,
          detail: maskedMessageOf(error),
          lost,
        }),
    );
  }

  #isUnfinished(): boolean {
    try {
      return this.#control.unfinished() !== null;
    } catch {
      return false;
    }
  }

  remember(nodes: readonly KnownNode[], isKept: boolean | null): void {
    if (nodes.length > 0) this.#nodes = nodes;
    this.#isKept = isKept ?? this.#isKept;
    if (this.#isRemembering || isRemembered(this.#disk.dataDirectory, nodes, isKept)) return;
    this.#isRemembering = true;
    // The files are written synchronously, so a test write goes first.
    this.#disk
      .write('data')
      .done.then(() => {
        this.#isRemembering = false;
        this.#control.remember(this.#nodes, this.#isKept);
      })
      .catch(() => undefined);
  }

  /** As the core has told this worker, or as an earlier worker has left them in the data directory. */
  nodes(): readonly KnownNode[] {
    return this.#nodes.length > 0 ? this.#nodes : this.#control.nodes();
  }

  endWalReceiver(): void {
    this.#control.endWalReceiver().catch(() => undefined);
  }
}
