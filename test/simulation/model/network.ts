/**
 * The network: one-way and two-way cuts, delay and loss. A cut drops packets or rejects them. Like TCP, a
 * connection keeps the order in each direction and retransmits what was dropped. A statement can therefore
 * arrive long after its sender has given up.
 */
import type { LinkFailure } from '../../../src/core/model/types.js';
import type { World } from './world.js';

/** A machine or network namespace. It has an address and can lose power. */
export interface Machine {
  readonly name: string;
  readonly index: number;
  powered: boolean;
  /** The hypervisor has suspended the machine. */
  paused: boolean;
  /** The lease_ttl that the worker publishes on its server. */
  readonly shownLeaseTtlMs?: number | undefined;
  readonly shownFencingWaitMs?: number | undefined;
}

export type Path = 'up' | 'drop' | 'reject';

/** How the peer ended a connection. */
export type Ending = 'closed' | 'reset';

export class Network {
  readonly world: World;
  readonly #paths: Path[][] = [];
  readonly #slow: number[][] = [];
  readonly #waiting = new Set<Connection>();
  /** The typical one-way delay between machines, in ms. */
  readonly latencyMs: number;
  /** The fraction of messages that need a retransmission. */
  lossShare = 0;
  /** Machines that have lost the network of clients and votes. Their replication network works. */
  readonly streamsOnly = new Set<Machine>();

  constructor(world: World, machines: number, latencyMs: number) {
    this.world = world;
    this.latencyMs = latencyMs;
    for (let i = 0; i < machines; i++) {
      this.#paths.push(new Array<Path>(machines).fill('up'));
      this.#slow.push(new Array<number>(machines).fill(0));
    }
  }

  path(from: Machine, to: Machine, isStream = false): Path {
    if (from === to) return 'up';
    const { streamsOnly } = this;
    if (streamsOnly.size > 0 && !isStream && (streamsOnly.has(from) || streamsOnly.has(to))) return 'drop';
    return this.#paths[from.index]?.[to.index] ?? 'up';
  }

  setPath(from: Machine, to: Machine, path: Path): void {
    const row = this.#paths[from.index];
    if (row !== undefined) row[to.index] = path;
    if (path !== 'drop') this.retransmit();
  }

  setSlow(from: Machine, to: Machine, extraMs: number): void {
    const row = this.#slow[from.index];
    if (row !== undefined) row[to.index] = extraMs;
  }

  delay(from: Machine, to: Machine): number {
    const { random } = this.world;
    if (from === to) return 0.02 + random.unit() * 0.08;
    const extra = this.#slow[from.index]?.[to.index] ?? 0;
    let ms = this.latencyMs * (0.5 + random.unit()) + extra * random.unit();
    if (this.lossShare > 0)
      for (let rto = 200; rto < 7000 && random.chance(this.lossShare); rto *= 2) ms += rto;
    return ms;
  }

  /** Whether both machines are on and the path is open in both directions. */
  connected(a: Machine, b: Machine): boolean {
    return a.powered && b.powered && this.path(a, b) === 'up' && this.path(b, a) === 'up';
  }

  /** Whether the machines are connected, and no fault slows the path from `a` to `b`. */
  isClear(a: Machine, b: Machine): boolean {
    return a === b || (this.connected(a, b) && (this.#slow[a.index]?.[b.index] ?? 0) === 0);
  }

  wait(connection: Connection): void {
    this.#waiting.add(connection);
  }

  /**
   * Called when a path or machine is back. Queued messages are sent when their retransmission timer fires.
   */
  retransmit(): void {
    for (const connection of this.#waiting) connection.scheduleRetransmission();
  }

  done(connection: Connection): void {
    this.#waiting.delete(connection);
  }
}

/** The kernel's minimum retransmission timeout. */
const firstRetryMs = 200;

export class Connection {
  readonly #network: Network;
  readonly ends: readonly [Machine, Machine];
  isStream = false;
  /** The FATAL error that the server sent before it ended the session. */
  fatal: LinkFailure | null = null;
  /** A reset has ended the connection on the server's side. The client may not know. */
  wasResetOnServer = false;
  /** For each end, whether a firewall drops all that it sends on this connection. */
  readonly isDropped: [boolean, boolean] = [false, false];
  /** For each end, whether its process still holds the socket. */
  readonly open: [boolean, boolean] = [true, true];
  readonly onEnd: [((how: Ending) => void) | null, ((how: Ending) => void) | null] = [null, null];
  readonly #last: [number, number] = [0, 0];
  readonly #queue: [(() => void)[], (() => void)[]] = [[], []];
  readonly #since: [number, number] = [0, 0];
  readonly #scheduled: [boolean, boolean] = [false, false];
  /** The client has sent a request since the server's last message. */
  #awaitsAnswer = false;
  /** Messages in flight. Order is kept, so the oldest one always arrives next. */
  readonly #inFlight: [(() => void)[], (() => void)[]] = [[], []];
  readonly #arrivals: [() => void, () => void] = [() => this.#arrive(0), () => this.#arrive(1)];

  constructor(network: Network, from: Machine, to: Machine) {
    this.#network = network;
    this.ends = [from, to];
  }

  /** Whether both ends are open and no message waits for a retransmission. */
  get isWhole(): boolean {
    return this.open.every(Boolean) && this.#queue.every((queue) => queue.length === 0);
  }

  send(side: 0 | 1, deliver: () => void): void {
    if (!this.open[side]) return;
    if (side === 0) this.#awaitsAnswer = true;
    this.#transmit(side, deliver);
  }

  #transmit(side: 0 | 1, deliver: () => void): void {
    if (this.isDropped[side]) return;
    const other = side === 0 ? 1 : 0;
    const from = this.ends[side];
    const to = this.ends[other];
    const path = this.#network.path(from, to, this.isStream);
    if (path === 'drop' || this.#queue[side].length > 0) {
      this.#enqueue(side, deliver);
      return;
    }
    if (path === 'reject') {
      this.#reset(side);
      if (side === 1 && this.#awaitsAnswer) this.#sendRequestAgain();
      return;
    }
    const { world } = this.#network;
    const at = Math.max(world.now + this.#network.delay(from, to), this.#last[side]);
    this.#last[side] = at;
    this.#inFlight[side].push(deliver);
    world.at(at, this.#arrivals[side]);
  }

  #enqueue(side: 0 | 1, deliver: () => void): void {
    const queue = this.#queue[side];
    if (queue.length === 0) this.#since[side] = this.#network.world.now;
    queue.push(deliver);
    this.#network.wait(this);
  }

  #arrive(side: 0 | 1): void {
    const other = side === 0 ? 1 : 0;
    const deliver = this.#inFlight[side].shift();
    if (deliver === undefined) throw new Error('a message arrived that nobody sent');
    if (side === 1) this.#awaitsAnswer = false;
    if (!this.ends[other].powered) {
      this.#enqueue(side, deliver);
      return;
    }
    if (this.open[other]) deliver();
    else if (this.open[side]) this.#refuse(side, deliver);
  }

  /**
   * The peer's kernel answers with a reset. If the reset cannot get through, the message is retransmitted.
   */
  #refuse(side: 0 | 1, deliver: () => void): void {
    const other = side === 0 ? 1 : 0;
    if (this.isDropped[other]) return;
    if (this.#network.path(this.ends[other], this.ends[side], this.isStream) === 'up') this.#reset(side);
    else this.#enqueue(side, deliver);
  }

  /**
   * An answer was rejected, together with the ACK of the request. The client's kernel retransmits the request
   * until it learns that the peer is gone. So the client does not keep waiting once the path is back.
   */
  #sendRequestAgain(): void {
    if (!this.open[0]) return;
    this.#enqueue(0, () => undefined);
    if (this.#scheduled[0]) return;
    this.#scheduled[0] = true;
    this.#network.world.after(firstRetryMs, () => this.#retransmit(0));
  }

  #reset(side: 0 | 1): void {
    const { world } = this.#network;
    const other = side === 0 ? 1 : 0;
    world.after(this.#network.delay(this.ends[other], this.ends[side]), () => this.#end(side, 'reset'));
  }

  #end(side: 0 | 1, how: Ending): void {
    if (!this.open[side]) return;
    this.open[side] = false;
    this.#queue[side] = [];
    if (side === 1 && how === 'reset') this.wasResetOnServer = true;
    this.onEnd[side]?.(how);
  }

  /** The process at this end closes its socket or dies. What it has already sent is delivered first. */
  close(side: 0 | 1): void {
    if (!this.open[side]) return;
    this.open[side] = false;
    const other = side === 0 ? 1 : 0;
    this.#transmit(side, () => this.#end(other, 'closed'));
  }

  /** The machine at this end loses power and sends nothing more. */
  vanish(side: 0 | 1): void {
    this.open[side] = false;
    this.#queue[side] = [];
  }

  /** Retransmission backs off: after a long cut, the next attempt may take as long as the cut has lasted. */
  scheduleRetransmission(): void {
    const { world } = this.#network;
    for (const side of [0, 1] as const) {
      const other = side === 0 ? 1 : 0;
      if (this.#queue[side].length === 0 || this.#scheduled[side]) continue;
      if (
        this.#network.path(this.ends[side], this.ends[other], this.isStream) === 'drop' ||
        !this.ends[other].powered
      )
        continue;
      this.#scheduled[side] = true;
      const waited = Math.min(world.now - this.#since[side], 60_000);
      world.after(1 + world.random.unit() * waited, () => this.#retransmit(side));
    }
    if (this.#queue[0].length === 0 && this.#queue[1].length === 0) this.#network.done(this);
  }

  #retransmit(side: 0 | 1): void {
    this.#scheduled[side] = false;
    const queue = this.#queue[side];
    this.#queue[side] = [];
    for (const deliver of queue) this.#transmit(side, deliver);
  }
}
