/**
 * The startup process of a modelled standby: replay, starting and stopping the WAL receiver, and promotion.
 * It acts on a changed configuration only when it runs out of WAL.
 */
import type { Configuration } from './configuration.js';
import { WalReceiver } from './replication.js';
import type { Server } from './server.js';
import { type Branch, branchAt } from './wal.js';

export class Recovery {
  readonly server: Server;
  replayed = 0;
  /** The WAL before this position has been removed. */
  walFrom = 0;
  /** The local WAL has been read to its end. */
  atEnd = false;
  receiverRan = false;
  receiver: WalReceiver | null = null;
  /** pg_wal_replay_pause(). */
  paused = false;
  /** How long a refused WAL receiver shows as streaming, if Server.seemsToStream is set. */
  refusedAfterMs = 1;
  /** When primary_conninfo was last written. */
  pointedAt = 0;
  /** recovery_min_apply_delay is set. The model shows it in polls, and leaves slow replay to the faults. */
  isDelayed = false;
  /** restore_command is set. */
  readsArchive = false;
  /** Fault: the standby confirms WAL of a later timeline, but cannot replay any of it (P40). */
  missesBranch = false;
  /**
   * The master holds an exclusive lock on node_info. It lasts until the end of that transaction is replayed,
   * or until recovery ends (P20).
   */
  nodeInfoIsLocked = false;
  /**
   * A session waits for an exclusive lock on cluster_state, such as VACUUM FULL behind pg_dump. This blocks
   * all reads and writes of the table.
   */
  registryIsLocked = false;
  /** The server has written WAL of its own, so pg_rewind finds no record where a later timeline forked. */
  hasOwnWal = false;
  /** A backup lacks the slots through which the standbys stream. */
  lacksSlots = false;
  /** primary_slot_name; '' = none. A slot serves one walsender at a time. */
  slotName = '';
  /** wal_retrieve_retry_interval. */
  retryIntervalMs = 5000;
  promoteRequested = false;
  /** The first WAL file of the coming timeline exists, and its timeline number is higher by this much. */
  nextFile = 0;
  /** The startup process's copy of the configuration. */
  configuration: Configuration;
  #replayScheduled = false;
  #retryAt = 0;
  #retryScheduled = false;
  #promoting = false;

  constructor(server: Server) {
    this.server = server;
    this.configuration = server.configuration;
  }

  /** Resets the state at every start of the server. */
  reset(): void {
    this.configuration = this.server.configuration;
    this.promoteRequested = false;
    this.nextFile = 0;
    this.paused = false;
    this.atEnd = false;
    this.receiverRan = false;
    this.#promoting = false;
    this.#replayScheduled = false;
    this.#retryAt = 0;
    this.#retryScheduled = false;
  }

  reload(): void {
    const changed = this.configuration.primaryConninfo !== this.server.configuration.primaryConninfo;
    this.configuration = this.server.configuration;
    if (changed) this.#retryAt = 0;
    this.startupStep();
  }

  /** The WAL receiver has flushed this branch up to `lsn`. */
  received(branch: Branch, lsn: number): void {
    const { server } = this;
    if (lsn <= server.end) return;
    const before = branchAt(server.branch, server.end);
    server.branch = branchAt(branch, lsn);
    const endBefore = server.end;
    server.end = lsn;
    if (server.branch !== before || (server.branch.rows.at(-1)?.lsn ?? 0) > endBefore)
      server.around.watcher.flushed(server);
    for (const sender of server.senders) sender.kick();
    this.scheduleReplay();
  }

  get #replayBlocked(): boolean {
    if (this.paused && !this.promoteRequested) return true;
    for (const session of this.server.sessions) if (session.blocksReplay) return true;
    return false;
  }

  scheduleReplay(): void {
    const { server } = this;
    if (this.#replayScheduled || !this.atEnd || this.replayed >= server.end || server.life !== 'up') return;
    if (this.#replayBlocked) return;
    this.#replayScheduled = true;
    const target = server.end;
    server.after(server.around.world.random.tail(1, 40) + server.replayDelayMs, () => {
      this.#replayScheduled = false;
      if (this.#replayBlocked) return;
      this.replayed = Math.max(this.replayed, Math.min(target, server.end));
      if (this.replayed < server.end) this.scheduleReplay();
      else this.startupStep();
    });
  }

  // ---- the startup process ----

  /** Runs whenever the startup process runs out of WAL. */
  startupStep(): void {
    const { server } = this;
    if (!server.inRecovery || server.life === 'down' || server.life === 'stopping' || !this.atEnd) return;
    if (this.replayed < server.end) return this.scheduleReplay();
    if (this.promoteRequested) return this.#finishRecovery();
    const { primaryConninfo } = this.configuration;
    if (this.receiver !== null && this.receiver.conninfo !== primaryConninfo) this.endReceiver('re-pointed');
    if (this.receiver === null && primaryConninfo !== '' && server.kind === 'node') this.#startReceiver();
  }

  #startReceiver(): void {
    const { server } = this;
    const { world } = server.around;
    if (world.now < this.#retryAt) {
      if (this.#retryScheduled) return;
      this.#retryScheduled = true;
      server.at(this.#retryAt, () => {
        this.#retryScheduled = false;
        this.startupStep();
      });
      return;
    }
    this.receiver = new WalReceiver(server, this.configuration.primaryConninfo);
    this.receiver.connect();
  }

  /** The stream has ended. The next attempt follows after wal_retrieve_retry_interval. */
  receiverGone(receiver: WalReceiver): void {
    if (this.receiver !== receiver) return;
    this.receiver = null;
    this.#retryAt =
      this.server.around.world.now + (this.configuration.shortRetry ? 40 : this.retryIntervalMs);
    this.startupStep();
  }

  endReceiver(why: string): void {
    const { receiver } = this;
    if (receiver === null) return;
    this.server.say(`stops its WAL receiver: ${why}`);
    receiver.end();
    this.receiver = null;
  }

  /** pg_promote(false). */
  requestPromotion(): void {
    const { server } = this;
    this.promoteRequested = true;
    const { random } = server.around.world;
    server.after(this.configuration.shortRetry ? random.tail(20, 300) : random.between(0, 5000), () => {
      this.scheduleReplay();
      this.startupStep();
    });
  }

  #finishRecovery(): void {
    const { server } = this;
    if (this.#promoting) return;
    this.#promoting = true;
    this.endReceiver('promoted');
    server.after(server.around.world.random.tail(20, 200), () => {
      const parent = branchAt(server.branch, server.end);
      server.branch = server.around.newBranch(
        parent.tli + Math.max(1, this.nextFile),
        parent,
        server.end,
        server.name,
      );
      server.inRecovery = false;
      server.standbySignal = false;
      server.promotedUnheld = server.gate === null && server.checkpointerIsLate && !server.waitingOn;
      this.promoteRequested = false;
      this.#promoting = false;
      server.append(114);
      server.say(`is out of recovery: tli ${server.branch.tli} from ${server.branch.forkLsn}`);
      for (const sender of server.senders) sender.becamePrimary();
      server.around.watcher.promoted(server);
      server.around.becameWritable(server);
    });
  }
}
