/**
 * Watches the disks of the local server: a test write three times in T, and the free space. Reports to the
 * core and decides nothing.
 */
import { stat } from 'node:fs/promises';
import type { Emit } from '../../ports.js';
import type { DiskTrouble } from '../../postgres/reports/disk-notices.js';
import { formatBytes } from '../../text/bytes.js';
import { untilTickMs } from '../tick.js';
import { completedWrites } from './device-counters.js';
import type { Disk, DiskPath } from './disk.js';
import { defaultSegmentBytes, freeBytes, segmentBytes } from './free-space.js';

/** A stall is reported as T long at most T/3 + T + T/12 after it began. */
const roundsInT = 3;
const reportsInT = 12;

export interface DiskProbeOptions {
  readonly disk: Disk;
  readonly failoverMs: () => number;
  /** False while the server is down: its directory may then be rewound, replaced or unmounted. */
  readonly mayWrite: () => boolean;
  /** Only one round in T is made, as by a starved worker, a standby at rest and a master that writes nothing. */
  readonly isRare?: () => boolean;
  readonly emit: Emit;
  readonly warn: (message: string) => void;
  /** Called in every round with all current problems. */
  readonly onTroubles: (troubles: readonly DiskTrouble[]) => void;
}

interface PathState {
  isWriting: boolean;
  /** A device with iostats = 0 has counters that never move, and would always look idle. */
  countersMove: boolean;
  isStalled: boolean;
  isFull: boolean;
  isFullLogged: boolean;
  isFailureLogged: boolean;
}

const newState = (): PathState => ({
  isWriting: false,
  countersMove: false,
  isStalled: false,
  isFull: false,
  isFullLogged: false,
  isFailureLogged: false,
});

export class DiskProbe {
  readonly #options: DiskProbeOptions;
  readonly #places: Readonly<Record<DiskPath, PathState>> = { data: newState(), wal: newState() };
  #segmentBytes: number | null = null;
  #timer: NodeJS.Timeout | null = null;
  #isChecking = false;
  #isRare = false;
  #stopped = false;

  constructor(options: DiskProbeOptions) {
    this.#options = options;
  }

  /** Runs a round now, and from then on regularly. */
  check(): void {
    if (this.#stopped) return;
    this.#isRare = this.#options.isRare?.() === true;
    this.#schedule();
    // One round at a time, so a mount that does not answer occupies one thread of libuv's pool at most.
    if (this.#isChecking) return;
    this.#isChecking = true;
    void this.#round().finally(() => {
      this.#isChecking = false;
      this.#publish();
    });
  }

  /** Ends the long pause between two rare rounds as soon as its reason has ended. */
  review(): void {
    if (!this.#isRare || this.#options.isRare?.() === true || this.#stopped) return;
    this.#isRare = false;
    this.#schedule();
  }

  #schedule(): void {
    if (this.#timer !== null) clearTimeout(this.#timer);
    const everyMs = this.#options.failoverMs() / (this.#isRare ? 1 : roundsInT);
    this.#timer = setTimeout(() => this.check(), untilTickMs(everyMs)).unref();
  }

  stop(): void {
    this.#stopped = true;
    if (this.#timer !== null) clearTimeout(this.#timer);
  }

  async #round(): Promise<void> {
    const { disk, mayWrite } = this.#options;
    this.#segmentBytes ??= await segmentBytes(disk.pathOf('wal'));
    const dataDevice = await deviceOf(disk.pathOf('data'));
    const walDevice = await deviceOf(disk.pathOf('wal'));
    const devices = { data: dataDevice, wal: walDevice === dataDevice ? null : walDevice };
    for (const place of ['data', 'wal'] as const) {
      const device = devices[place];
      // Also watch a test write that was started elsewhere, such as the one before a server start.
      if (device !== null && (mayWrite() || disk.waitingMs(place) > 0)) void this.#watchWrite(place, device);
      const holdsWal = device === walDevice;
      this.#evaluateSpace(place, holdsWal, device === null ? null : await freeBytes(disk.pathOf(place)));
    }
  }

  async #watchWrite(place: DiskPath, device: bigint): Promise<void> {
    const { disk, emit, failoverMs, warn } = this.#options;
    const state = this.#places[place];
    if (state.isWriting || this.#stopped) return;
    state.isWriting = true;
    let writes = completedWrites(device);
    let progressAt = performance.now();
    const readCounters = () => {
      const before = writes;
      writes = completedWrites(device);
      if (writes === before) return;
      state.countersMove = true;
      progressAt = performance.now();
    };
    const report = () => {
      readCounters();
      const forMs = Math.round(performance.now() - progressAt);
      const deviceIdle = writes !== null && state.countersMove;
      emit({ kind: 'disk-stalled', path: disk.pathOf(place), forMs, deviceIdle });
      this.#setStalled(state, forMs >= failoverMs() / 2);
    };
    // After a pause of this process, timers run before the exit of the child is noticed.
    const reportUnlessDone = () => setImmediate(() => state.isWriting && report());
    const timer = setInterval(reportUnlessDone, failoverMs() / reportsInT).unref();
    const failure = await disk.write(place).done;
    clearInterval(timer);
    readCounters();
    state.isWriting = false;
    this.#setStalled(state, false);
    // An error is not a stall: this process may lack a permission while the server writes normally.
    if (failure !== null && !state.isFailureLogged && !state.isFull && this.#options.mayWrite()) {
      state.isFailureLogged = true;
      warn(`a test write in ${disk.pathOf(place)} failed, so a stall there may go unnoticed: ${failure}`);
    }
    if (failure === null) state.isFailureLogged = false;
  }

  #setStalled(state: PathState, isStalled: boolean): void {
    if (state.isStalled === isStalled) return;
    state.isStalled = isStalled;
    this.#publish();
  }

  #evaluateSpace(place: DiskPath, holdsWal: boolean, free: number | null): void {
    const state = this.#places[place];
    const needed = (holdsWal ? this.#segmentBytes : null) ?? defaultSegmentBytes;
    state.isFull = free !== null && free < needed;
    // Logged again only after there was clearly room: a disk at the limit must not fill the log.
    if (free !== null && free >= 2 * needed) state.isFullLogged = false;
    if (!state.isFull || state.isFullLogged) return;
    state.isFullLogged = true;
    const details = { path: this.#options.disk.pathOf(place), free: formatBytes(free) };
    this.#options.emit({ kind: 'note', code: 'disk-full', details });
  }

  #publish(): void {
    if (this.#stopped) return;
    const troubles: DiskTrouble[] = [];
    for (const place of ['data', 'wal'] as const) {
      if (this.#places[place].isStalled) troubles.push({ kind: 'stalled', place });
      if (this.#places[place].isFull) troubles.push({ kind: 'full', place });
    }
    this.#options.onTroubles(troubles);
  }
}

function deviceOf(path: string): Promise<bigint | null> {
  return stat(path, { bigint: true }).then(
    ({ dev }) => dev,
    () => null,
  );
}
