/**
 * Streaming replication: a WAL receiver on the standby and a walsender upstream. wal.ts compares histories.
 */
import {
  type Configuration,
  namesOf,
  priorityOf,
  type SyncSetting,
  syncSetting,
  targetOf,
} from './configuration.js';
import { Connection } from './network.js';
import type { Server } from './server.js';
import { releaseBy } from './sync-replication.js';
import { type Branch, endOfTimeline, holds } from './wal.js';

const timeoutMs = 60_000;
/** The size of a WAL segment. A stream is always requested from the start of a segment. */
export const fileBytes = 16 * 1024 * 1024;

export class WalReceiver {
  readonly standby: Server;
  readonly conninfo: string;
  readonly host: string;
  connection: Connection | null = null;
  sender: WalSender | null = null;
  lastMessageAt = 0;
  waitsForDisk = false;
  looksUp = false;
  #ended = false;
  #watching = false;

  constructor(standby: Server, conninfo: string) {
    this.standby = standby;
    this.conninfo = conninfo;
    this.host = targetOf(conninfo).host;
  }

  connect(): void {
    const { standby } = this;
    this.looksUp = standby.lookupMs > 0 && standby.around.serverNamed(this.host) !== undefined;
    if (this.looksUp) standby.after(standby.lookupMs, () => this.#ended || this.#dial());
    else this.#dial();
  }

  #dial(): void {
    this.looksUp = false;
    const { around, machine } = this.standby;
    const upstream = around.serverNamed(this.host);
    if (upstream === undefined) {
      this.standby.after(20, () => this.#disconnect());
      return;
    }
    const connection = new Connection(around.network, machine, upstream.machine);
    connection.isStream = true;
    this.connection = connection;
    connection.onEnd[0] = () => this.standby.receiveMessage(() => this.#disconnect());
    connection.send(0, () => {
      if (upstream.life === 'down') return connection.close(1);
      upstream.receiveMessage(() => this.#startReplication(upstream, connection));
    });
    // A connection attempt that gets no answer ends with the kernel's timeout.
    this.standby.after(30_000, () => {
      if (this.sender === null) this.#disconnect();
    });
  }

  /** Runs IDENTIFY_SYSTEM and START_REPLICATION upstream. Like PostgreSQL, it compares timeline numbers. */
  #startReplication(upstream: Server, connection: Connection): void {
    const { standby } = this;
    // Ignore a delayed attempt of a receiver that has ended. Its standby may have changed since.
    if (this.#ended) return connection.close(1);
    if (upstream.life !== 'up' || !connection.open[1] || upstream.kind !== 'node') return connection.close(1);
    const refusal = refuseStart(standby, upstream);
    if (refusal !== null) {
      const text = `cannot stream from ${upstream.name}: ${refusal}`;
      if (standby.loggedRefusal !== text) standby.say(text);
      standby.loggedRefusal = text;
      if (standby.seemsToStream && refusal.includes('ended at')) this.#seemToStream(upstream, connection);
      else connection.close(1);
      return;
    }
    const sender = new WalSender(upstream, this, connection, targetOf(this.conninfo).applicationName);
    sender.slot = standby.recovery.slotName || null;
    upstream.senders.push(sender);
    connection.onEnd[1] = () => upstream.receiveMessage(() => sender.end());
    connection.send(1, () =>
      standby.receiveMessage(() => {
        if (this.#ended) return;
        this.sender = sender;
        this.lastMessageAt = standby.around.world.now;
        standby.recovery.receiverRan = true;
        standby.say(`streams from ${upstream.name} at ${standby.branch.tli}:${standby.end}`);
        this.#watch();
        sender.confirm(standby.end);
      }),
    );
    sender.kick();
  }

  /** The receiver gets the end of its timeline, and shows as streaming until it asks for more (P34). */
  #seemToStream(upstream: Server, connection: Connection): void {
    const { standby } = this;
    connection.send(1, () =>
      standby.receiveMessage(() => {
        if (this.#ended) return;
        const idleSender = { server: upstream, confirm: () => undefined, ping: () => undefined };
        this.sender = idleSender as unknown as WalSender;
        this.lastMessageAt = standby.around.world.now;
        standby.after(standby.recovery.refusedAfterMs, () => this.#disconnect());
      }),
    );
  }

  /** WAL or a keepalive arrived. */
  message(branch: Branch, lsn: number): void {
    if (this.standby.frozen) this.standby.receiveMessage(() => this.#take(branch, lsn));
    else this.#take(branch, lsn);
  }

  #take(branch: Branch, lsn: number): void {
    if (this.#ended) return;
    const { standby } = this;
    this.lastMessageAt = standby.around.world.now;
    if (standby.recovery.missesBranch && branch.tli > standby.branch.tli) return this.sender?.confirm(lsn);
    if (lsn > standby.end) {
      if (!holds(branch, lsn, standby.branch, standby.end)) {
        // The upstream has continued with a history that differs from the local one.
        standby.say('stops streaming, because the upstream continued with another history');
        return this.#disconnect();
      }
      standby.recovery.received(branch, lsn);
    }
    this.sender?.confirm(standby.end);
  }

  /** Requests a keepalive after half of wal_receiver_timeout, and disconnects after all of it. */
  #watch(): void {
    if (this.#watching) return;
    this.#watching = true;
    this.standby.at(this.lastMessageAt + timeoutMs / 2, () => {
      this.#watching = false;
      if (this.#ended) return;
      const quietMs = this.standby.around.world.now - this.lastMessageAt;
      if (quietMs >= timeoutMs - 1) return this.#disconnect();
      if (quietMs >= timeoutMs / 2 - 1) this.#ping(quietMs);
      else this.#watch();
    });
  }

  #ping(quietMs: number): void {
    const { sender } = this;
    this.connection?.send(0, () => sender?.server.receiveMessage(() => sender.ping()));
    this.standby.after(timeoutMs - quietMs, () => {
      if (this.#ended) return;
      if (this.standby.around.world.now - this.lastMessageAt >= timeoutMs - 1) this.#disconnect();
      else this.#watch();
    });
  }

  #disconnect(): void {
    if (this.#ended) return;
    this.end();
    this.standby.recovery.receiverGone(this);
  }

  end(): void {
    if (this.#ended) return;
    this.#ended = true;
    this.connection?.close(0);
  }
}

/**
 * Why PostgreSQL would refuse to stream, or null if it would not. Reports a merge of histories (S5) if the
 * timeline numbers agree and the contents do not, unless the standby's gate compares them (I71).
 */
function refuseStart(standby: Server, upstream: Server): string | null {
  const theirs = upstream.branch.tli;
  const ours = standby.branch.tli;
  if (upstream.recovery.lacksSlots) return 'replication slot does not exist';
  if (upstream.senders.some(({ slot }) => slot === standby.recovery.slotName))
    return 'replication slot is active';
  if (standby.end < upstream.recovery.walFrom) return 'requested WAL segment has already been removed';
  if (theirs < ours) return `highest timeline ${theirs} of the primary is behind recovery timeline ${ours}`;
  if (theirs === ours && standby.end > upstream.end + fileBytes)
    return 'requested starting point is ahead of the WAL flush position';
  if (theirs > ours) {
    const end = endOfTimeline(upstream.branch, upstream.end, ours);
    if (end === null) return `timeline ${ours} is not in this server's history`;
    if (end < standby.end)
      return `timeline ${ours} ended at ${end}, before current recovery point ${standby.end}`;
  }
  const isSameHistory =
    holds(upstream.branch, upstream.end, standby.branch, standby.end) ||
    holds(standby.branch, standby.end, upstream.branch, upstream.end);
  if (!isSameHistory) {
    if (standby.gate !== null && standby.gate.mistake !== 'compares-no-wal')
      return 'the gate refuses another history';
    standby.around.watcher.merged(
      standby,
      `${standby.name} (${standby.branch}, ${standby.end}) streams from ${upstream.name} (${upstream.branch}, ${upstream.end})`,
    );
    return 'record with incorrect prev-link';
  }
  return null;
}

export class WalSender {
  readonly server: Server;
  readonly receiver: WalReceiver;
  readonly connection: Connection;
  readonly name: string;
  readonly pid: number;
  readonly address: string;
  state: 'catchup' | 'streaming' = 'catchup';
  slot: string | null = null;
  flushed = 0;
  priority = 0;
  setting: SyncSetting;
  /** Fault: this walsender is slow to process a reload. */
  slowReload = false;
  sent = 0;
  #cascading: boolean;
  #configuration: Configuration;
  #lastReplyAt: number;

  constructor(server: Server, receiver: WalReceiver, connection: Connection, name: string) {
    this.server = server;
    this.receiver = receiver;
    this.connection = connection;
    this.name = name;
    this.address = connection.ends[0].name;
    this.pid = ++server.lastPid;
    this.#cascading = server.inRecovery;
    this.#configuration = server.postmasterConfiguration;
    this.setting = syncSetting(namesOf(this.#configuration));
    this.#lastReplyAt = server.around.world.now;
    this.slowReload = server.around.world.random.chance(0.02);
    this.#initialise();
    this.#watch();
  }

  #initialise(): void {
    this.setting = syncSetting(namesOf(this.#configuration));
    this.priority = this.#cascading ? 0 : priorityOf(this.setting, this.name);
  }

  get #live(): boolean {
    return this.server.senders.includes(this);
  }

  reload(): void {
    if (!this.#live) return;
    this.#configuration = this.server.configuration;
    this.#initialise();
    releaseBy(this.server, this);
  }

  /** The server has left recovery. The stream continues on the new timeline, and is no longer cascading. */
  becamePrimary(): void {
    this.server.after(this.server.around.world.random.tail(10, 100), () => {
      if (!this.#live) return;
      this.#cascading = false;
      this.#initialise();
      this.kick();
    });
  }

  kick(): void {
    if (this.#cascading && !this.server.inRecovery) return;
    const { end, branch } = this.server;
    if (this.sent >= end) return;
    this.sent = end;
    this.connection.send(1, () => this.receiver.message(branch, end));
  }

  ping(): void {
    if (!this.#live) return;
    this.#lastReplyAt = this.server.around.world.now;
    const { end, branch } = this.server;
    this.connection.send(1, () => this.receiver.message(branch, Math.min(end, this.sent)));
  }

  /** Called on the standby: sends its flush position to the walsender. */
  confirm(lsn: number): void {
    this.connection.send(0, () => {
      if (this.server.frozen) this.server.receiveMessage(() => this.#confirmed(lsn));
      else this.#confirmed(lsn);
    });
  }

  #confirmed(lsn: number): void {
    if (!this.#live) return;
    this.#lastReplyAt = this.server.around.world.now;
    if (lsn > this.flushed) this.flushed = lsn;
    // The walsender does not wait for the reply before it changes its state (walsender.c, WalSndLoop).
    if (this.state === 'catchup' && this.sent >= this.server.end) this.state = 'streaming';
    releaseBy(this.server, this);
  }

  #watch(): void {
    this.server.after(timeoutMs, () => {
      if (!this.#live) return;
      if (this.server.around.world.now - this.#lastReplyAt >= timeoutMs + 5000) this.end();
      else this.#watch();
    });
  }

  end(): void {
    const at = this.server.senders.indexOf(this);
    if (at < 0) return;
    this.server.senders.splice(at, 1);
    this.connection.close(1);
  }
}
