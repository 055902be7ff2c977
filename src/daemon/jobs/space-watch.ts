/**
 * Keeps the worker's slots from filling the disk of pg_wal. While the room is short, it advances the slots at
 * once, gives up those that core/replication/wal-space.ts names, and runs the checkpoints that remove their WAL.
 */

import { join } from 'node:path';
import type pg from 'pg';
import type { Lsn } from '../../core/formats/lsn.js';
import { slotNameOf } from '../../core/formats/slot-names.js';
import type { Note } from '../../core/model/reasons.js';
import { slotHolders } from '../../core/replication/wal-holders.js';
import {
  ampleBytes,
  capacityOf,
  type ExpendableHolder,
  fillRate,
  isShortOfSpace,
  planWalRelease,
  rateWindowMs,
  type WalDisk,
  worthwhileBytes,
} from '../../core/replication/wal-space.js';
import type { Next, WithSession } from '../../jobs/scheduler.js';
import type { Warnings } from '../../jobs/warnings.js';
import { queryWithTimeout } from '../../postgres/client/connect.js';
import { KeptSession } from '../../postgres/client/kept-session.js';
import { publishFreeSpace, spaceSession, type WalSpace } from '../../postgres/reports/space-notice.js';
import type { SeenSlots, SlotMemoryStore } from '../../postgres/upkeep/slots.js';
import { giveUpSlot, pollWal, type WalPoll } from '../../postgres/upkeep/wal-space.js';
import { freeBytes } from '../../process/disk/free-space.js';
import { untilTickMs } from '../../process/tick.js';
import type { Settings } from '../../settings/settings.js';
import { formatBytes } from '../../text/bytes.js';
import { messageOf } from '../../text/error-text.js';
import { obstacleText } from '../../text/wal-obstacle.js';
import type { LogicalUpkeep } from './logical-upkeep.js';

const timeoutMs = 3000;
const checkpointTimeoutMs = 600_000;
/** The free space is read before a writer of this speed could have used up what is spare. */
const maxBytesPerSecond = 2 ** 31;
const maxPauseSeconds = 4;
/** A lack of room that the worker cannot cure is reported again after this time. */
const remindMs = 3_600_000;

export interface SpaceWatchOptions {
  readonly settings: () => Settings;
  readonly warnings: Warnings;
  readonly note: (note: Note) => void;
  readonly memory: SlotMemoryStore;
  readonly logical: Pick<LogicalUpkeep, 'copied' | 'endCopy'>;
  /** False on a replica, and while an election is near. */
  readonly mayRun: () => boolean;
  /** Advances the slots. Null if they could not be polled. */
  readonly reconcile: (client: pg.Client) => Promise<SeenSlots | null>;
  readonly masterConninfo: () => string | null;
}

export class SpaceWatch {
  readonly #options: SpaceWatchOptions;
  readonly #notice = new KeptSession(spaceSession);
  readonly #local = new Checkpoints();
  readonly #onMaster = new Checkpoints();
  #samples: readonly { readonly at: number; readonly free: number }[] = [];
  /** The last poll of the slots' upkeep, until a run has reported it. */
  #unreported: SeenSlots | null = null;
  #isShort = false;
  #hasObstacle = false;
  #remindAt = 0;

  constructor(options: SpaceWatchOptions) {
    this.#options = options;
  }

  get isShort(): boolean {
    return this.#isShort;
  }

  /** The slots' upkeep calls this after each of its runs. The next run then renews the notice. */
  report(seen: SeenSlots | null): void {
    this.#unreported = seen;
  }

  /** Ends the notice, on a server that keeps no slots any more. */
  withdraw(): void {
    this.#notice.end();
  }

  interrupt(): void {
    this.#local.end();
    this.#onMaster.end();
  }

  stop(): void {
    this.#notice.end();
    this.interrupt();
  }

  /** It is busy while the room is not ample, unless the worker has found that it can free none. */
  async run(withSession: WithSession): Promise<Next> {
    const { settings, mayRun } = this.#options;
    const { dataDirectory, manageSlots } = settings();
    const free = dataDirectory === null ? null : await freeBytes(join(dataDirectory, 'pg_wal'));
    const rate = free === null ? 0 : this.#rateAt(free);
    const isLow = free !== null && free < ampleBytes(rate);
    if (free === null || !manageSlots) this.#notice.end();
    else if (mayRun() && (isLow || this.#isShort || this.#unreported !== null))
      await withSession(
        (client) => this.#tend(client, free, rate).catch((error) => this.#fail(error)),
        mayRun,
      );
    if (isLow || this.#isShort || free === null) return isLow && !this.#hasObstacle ? 'busy' : 'idle';
    const seconds = Math.min(maxPauseSeconds, Math.floor((free - ampleBytes(rate)) / maxBytesPerSecond));
    return seconds > 1 ? untilTickMs(1000 * seconds) : 'idle';
  }

  #rateAt(free: number): number {
    const at = performance.now();
    this.#samples = [...this.#samples.filter((one) => at - one.at <= rateWindowMs), { at, free }];
    return fillRate(this.#samples.map((one) => one.free));
  }

  async #tend(client: pg.Client, free: number, bytesPerSecond: number): Promise<void> {
    const wal = await pollWal(client, timeoutMs);
    const disk: WalDisk = { ...wal, freeBytes: free + wal.recycledBytes, bytesPerSecond };
    const wasShort = this.#isShort;
    this.#isShort = isShortOfSpace(disk);
    const needsPoll = this.#isShort || wasShort;
    const seen = needsPoll ? await this.#options.reconcile(client) : this.#unreported;
    this.#unreported = null;
    if (seen === null) return;
    const obstacle = this.#isShort ? await this.#relieve(client, disk, seen) : null;
    this.#hasObstacle = obstacle !== null;
    await this.#show(wal, disk, seen, obstacle);
  }

  /** Returns what holds the WAL, if none can be freed. */
  async #relieve(client: pg.Client, disk: WalDisk, seen: SeenSlots): Promise<WalSpace['obstacle']> {
    const { memory, logical, mayRun, note, settings } = this.#options;
    // The slots have advanced since the first poll.
    const { slots, holders } = await pollWal(client, timeoutMs);
    const owners = { ...seen, copies: (await memory.read()).copies, logicalCopies: logical.copied };
    const plan = planWalRelease(disk, [...holders, ...slotHolders(slots, owners)]);
    for (const holder of plan.giveUp)
      if (mayRun()) await this.#giveUp(client, holder, disk, seen).catch((error) => this.#fail(error));
    if (!mayRun()) return null;
    if (plan.canFree) {
      const { own, master } = seen;
      const keepsWalForOthers = plan.giveUp.length > 0 || own.slots.some(({ active }) => !active);
      if (own.inRecovery || keepsWalForOthers) this.#checkpoint(this.#local, settings().ownConninfo, disk);
      // A standby removes WAL only up to a checkpoint of the master that it has not used yet.
      const redo = master?.redo;
      if (redo !== undefined && (redo <= own.redo || redo - disk.oldest < worthwhileBytes(disk)))
        this.#checkpoint(this.#onMaster, this.#options.masterConninfo(), disk);
      return null;
    }
    const obstacle = plan.obstacle ?? { kind: 'none', name: '' };
    if (performance.now() >= this.#remindAt) {
      this.#remindAt = performance.now() + remindMs;
      const details = { free: formatBytes(disk.freeBytes), why: obstacleText(obstacle).why };
      note({ code: 'wal-room-short', details });
    }
    return obstacle;
  }

  async #giveUp(client: pg.Client, holder: ExpendableHolder, disk: WalDisk, seen: SeenSlots): Promise<void> {
    const { memory, logical, note } = this.#options;
    const { kind, name, from } = holder;
    if (kind === 'user-copy' || kind === 'logical-copy') {
      // It is noted first, so that nothing makes the copy again. A full disk must not prevent the drop.
      const before = await memory.read();
      const entry = { name, at: String(disk.position), isLogical: kind === 'logical-copy' };
      const givenUp = [...(before.givenUp ?? []).filter((one) => one.name !== name), entry];
      await memory.write({ ...before, givenUp }).catch((error) => this.#fail(error));
      if (entry.isLogical) logical.endCopy(name);
    }
    await giveUpSlot(client, holder, timeoutMs);
    const { nodes, replicas = [] } = seen.own;
    const node = [...nodes, ...replicas].find((one) => slotNameOf(one) === name);
    const effect = {
      'user-copy': 'the slot on the master stays, but would not survive a promotion of this node',
      'logical-copy': 'the slot on the master stays, but would not survive a promotion of this node',
      'absent-node': `${node} may need a fresh copy when it returns, which its worker makes`,
      'running-copy': 'the copy that is being made from this server may fail',
    }[kind];
    const held = formatBytes(Math.min(Number(disk.position - from), Number(disk.position - disk.oldest)));
    note({ code: 'slot-given-up', details: { slot: name, held, free: formatBytes(disk.freeBytes), effect } });
    for (const checkpoints of [this.#local, this.#onMaster]) checkpoints.hurry();
  }

  #checkpoint(checkpoints: Checkpoints, conninfo: string | null, { oldest }: WalDisk): void {
    if (conninfo === null) return;
    checkpoints.run(conninfo, oldest).catch((error) => this.#options.mayRun() && this.#fail(error));
  }

  /** A node with enough room for its max_slot_wal_keep_size needs no session for this. */
  async #show(
    wal: WalPoll,
    disk: WalDisk,
    { own }: SeenSlots,
    obstacle: WalSpace['obstacle'],
  ): Promise<void> {
    const { memory, settings } = this.#options;
    const givenUp = [
      ...((await memory.read()).givenUp ?? []),
      ...own.slots.filter(({ restart, lost, active }) => restart === null && !lost && !active),
    ].map(({ name }) => name);
    const space = { freeBytes: disk.freeBytes, capacityBytes: capacityOf(disk), obstacle, givenUp };
    const fits = wal.limitBytes !== null && wal.limitBytes <= space.capacityBytes;
    if (fits && obstacle === null && givenUp.length === 0) return this.#notice.end();
    await this.#notice.run(settings().ownConninfo, timeoutMs, (there) =>
      publishFreeSpace(there, space, timeoutMs),
    );
  }

  #fail(error: unknown): void {
    this.#options.warnings.warn('room', `could not check the free space for WAL: ${messageOf(error)}`);
  }
}

/** Runs checkpoints on one server, one at a time. The pause between them doubles while they remove no WAL. */
class Checkpoints {
  readonly #session = new KeptSession('pgkeeper checkpoint');
  #isRunning = false;
  #oldest: Lsn | null = null;
  #pauseMs = 0;
  #nextAt = 0;

  async run(conninfo: string, oldest: Lsn): Promise<void> {
    if (oldest !== this.#oldest) this.hurry();
    this.#oldest = oldest;
    if (this.#isRunning || performance.now() < this.#nextAt) return;
    this.#isRunning = true;
    try {
      await this.#session.run(conninfo, timeoutMs, (client) =>
        queryWithTimeout(client, 'checkpoint', [], checkpointTimeoutMs),
      );
    } finally {
      this.#session.end();
      this.#isRunning = false;
      this.#nextAt = performance.now() + this.#pauseMs;
      this.#pauseMs = Math.min(60_000, Math.max(50, 2 * this.#pauseMs));
    }
  }

  hurry(): void {
    this.#pauseMs = 0;
    this.#nextAt = 0;
  }

  end(): void {
    this.#session.end();
  }
}
