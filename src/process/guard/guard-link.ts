/**
 * The worker's side of the guard. Finds or starts the guard of this data directory, and sends it each new
 * deadline.
 *
 * They meet at an abstract socket, so a restarted worker finds its predecessor's guard. A new guard gets its
 * first order on stdin, so it is armed even if this worker dies at once. There is a guard only on Linux.
 */

import { type ChildProcess, spawn } from 'node:child_process';
import { connect, Socket } from 'node:net';
import { isDeepStrictEqual } from 'node:util';
import type { GuardOrder } from '../../core/guard-deadline.js';
import type { Guard } from '../../ports.js';
import { messageOf } from '../../text/error-text.js';
import { addressesOf } from '../abstract-socket.js';
import { signalProcess } from '../processes.js';
import { ownIdentity } from '../run-command.js';
import { listenersOf, ownsAny, rivalsOf } from '../socket-owners.js';
import { encodeOrder, type GuardMeeting, guardMeeting } from './guard-protocol.js';

export interface GuardLinkOptions {
  readonly dataDirectory: () => string;
  /** Program and arguments that run the guard. */
  readonly command: readonly [string, ...string[]];
  /** Extra environment variables for the guard. */
  readonly environment?: () => Readonly<Record<string, string>>;
  readonly log: (message: string) => void;
  /** Whether a write to the data directory would block the worker. */
  readonly isDiskStalled?: () => boolean;
}

const retryMs = 250;
/** Delays a guard that is not needed yet, so that a server start or a recent failover gets the CPU first. */
const aheadMs = 1500;
const startTimeoutMs = 5000;
const endTimeoutMs = 500;
/** A deadline that is nearer than this is extended at once. */
const urgentMs = 2000;

export class GuardLink implements Guard {
  readonly #options: GuardLinkOptions;
  #socket: Socket | null = null;
  /** Null until the first order. That order is always sent, because another worker's guard may be armed. */
  #last: GuardOrder | null = null;
  /** The lack of a guard has been logged. */
  #missed = false;
  #child: ChildProcess | null = null;
  #input: Socket | null = null;
  #startedAt = Number.NEGATIVE_INFINITY;
  #timer: NodeJS.Timeout | null = null;
  #ahead: NodeJS.Timeout | null = null;
  /** Set while the last order waits for the end of this round of the event loop. */
  #deferred: NodeJS.Immediate | undefined;
  #ended = false;
  #connecting = false;
  #secret = '';
  /** Where the socket is connected, until `#endOtherGuards` has run. */
  #unchecked: { readonly name: string; readonly address: string } | null = null;

  constructor(options: GuardLinkOptions) {
    this.#options = options;
  }

  tell(order: GuardOrder): void {
    if (process.platform !== 'linux') return;
    // As the first order, 'unchanged' with `stays` starts a guard if none exists. An existing one gets no
    // order.
    if (order.kind === 'unchanged' && (order.stays !== true || this.#last !== null)) return;
    if (this.#last !== null && isSame(order, this.#last)) return;
    const isArmed = this.#last?.kind === 'end-at';
    const mayWait = isEarlyExtension(this.#last, order);
    if (!mayWait) this.#sendDeferred();
    this.#last = order;
    this.#endOtherGuards();
    if (this.#socket !== null && mayWait) {
      // A write wakes the guard, which then takes the CPU on a busy host. So the renewals are sent first.
      this.#deferred ??= setImmediate(() => this.#sendDeferred());
      return;
    }
    if (this.#socket !== null) {
      // A guard that was started in advance may belong to a data directory that has since been replaced. The
      // next worker would not find that guard, so it is dropped instead of armed.
      if (isArmed || order.kind !== 'end-at' || !this.#isElsewhere())
        this.#socket.write(this.#encoded(order));
      else for (const way of [this.#input, this.#socket]) way?.end();
      return;
    }
    // A guard that is started but not yet connected gets the order on stdin. Its first order may be stale,
    // and the worker stops connecting once there is nothing to guard.
    this.#input?.write(this.#encoded(order));
    if (this.#ahead !== null) clearTimeout(this.#ahead);
    this.#ahead = null;
    if (this.#timer === null && !this.#connecting) this.#connect();
  }

  /** Stands the guard down when the worker stops. With `stays`, the guard keeps its order. */
  async end(stays: boolean): Promise<void> {
    this.#ended = true;
    this.#sendDeferred();
    for (const timer of [this.#timer, this.#ahead]) if (timer !== null) clearTimeout(timer);
    const socket = this.#socket ?? this.#input;
    if (socket === null) return;
    socket.ref();
    await new Promise<void>((resolve) => {
      socket.once('close', () => resolve());
      if (stays) socket.end();
      else socket.end(this.#encoded({ kind: 'stand-down' }));
      setTimeout(resolve, endTimeoutMs);
    });
  }

  /**
   * After a package has replaced Node.js, the earlier guard may listen at an address that this worker cannot reach.
   * It would kill the server at its last deadline. It is killed once this worker's guard has an order that would have lifted that deadline.
   */
  #endOtherGuards(): void {
    const [place, order] = [this.#unchecked, this.#last];
    if (place === null || this.#socket === null) return;
    if (order?.kind !== 'stand-down' && !(order?.kind === 'end-at' && order.proven)) return;
    this.#unchecked = null;
    // The order and the renewals are sent first.
    setImmediate(() => {
      for (const rival of rivalsOf(place.name, place.address)) {
        this.#options.log(`ending the guard that runs on another Node.js (process ${rival})`);
        signalProcess(rival, 'SIGKILL');
      }
    });
  }

  #sendDeferred(): void {
    if (this.#deferred !== undefined && this.#last !== null) this.#socket?.write(this.#encoded(this.#last));
    clearImmediate(this.#deferred);
    this.#deferred = undefined;
  }

  #encoded(order: GuardOrder): string {
    return encodeOrder(order, performance.now(), this.#secret);
  }

  #connect(attempt = 0): void {
    this.#timer = null;
    if (this.#ended) return;
    const meeting = this.#meeting();
    if (meeting === null) return;
    this.#secret = meeting.secret;
    const addresses = addressesOf(meeting.socket);
    const address = addresses[attempt] ?? '';
    const socket = connect({ path: address });
    this.#connecting = true;
    socket.unref();
    socket.once('connect', () => {
      this.#connecting = false;
      this.#socket = socket;
      this.#unchecked = { name: meeting.socket, address };
      if (this.#missed) this.#options.log('there is a guard again');
      this.#missed = false;
      if (this.#last !== null && this.#last.kind !== 'unchanged') socket.write(this.#encoded(this.#last));
      this.#endOtherGuards();
    });
    // Without a reader, the guard's answer would hold back 'close'.
    socket.resume();
    // 'close' follows every error.
    socket.on('error', () => undefined);
    socket.once('close', () => {
      const wasConnected = this.#socket === socket;
      this.#connecting = false;
      this.#socket = null;
      if (this.#ended) return;
      if (!wasConnected && attempt + 1 < addresses.length) return this.#connect(attempt + 1);
      // With nothing to guard, a guard is started later or not at all. The next order checks again.
      if (this.#last?.kind === 'end-at') this.#begin(this.#last);
      else if (this.#last?.stays === true) this.#beginLater({ kind: 'stand-down' });
    });
  }

  /** Has an operator replaced the data directory, and with it the guard's socket address? */
  #isElsewhere(): boolean {
    try {
      return this.#readMeeting().secret !== this.#secret;
    } catch {
      return false;
    }
  }

  /** Starts a guard. It accepts orders with the secret that is in the data directory now. */
  #begin(order: GuardOrder): void {
    const meeting = this.#meeting();
    if (meeting === null) return;
    this.#secret = meeting.secret;
    this.#start(order, meeting.socket);
    this.#timer = setTimeout(() => this.#connect(), retryMs);
  }

  #beginLater(order: GuardOrder): void {
    this.#ahead = setTimeout(() => {
      this.#ahead = null;
      this.#begin(order);
    }, aheadMs).unref();
  }

  #readMeeting(): GuardMeeting {
    return guardMeeting(this.#options.dataDirectory(), this.#options.isDiskStalled?.() !== true);
  }

  /** Returns null, and schedules a retry, if the data directory cannot be read. */
  #meeting(): GuardMeeting | null {
    try {
      return this.#readMeeting();
    } catch (error) {
      this.#options.log(`the guard cannot be reached: ${messageOf(error)}`);
      this.#timer = setTimeout(() => this.#connect(), startTimeoutMs);
      return null;
    }
  }

  #start(order: GuardOrder, name: string): void {
    const now = performance.now();
    if (now - this.#startedAt < startTimeoutMs) return;
    this.#startedAt = now;
    // A guard that was started on a newer Node.js may listen out of this worker's reach. It keeps its orders on stdin.
    const pid = this.#input === null ? undefined : this.#child?.pid;
    if (pid !== undefined && ownsAny(pid, listenersOf(name))) return;
    const [program, ...args] = this.#options.command;
    try {
      const env = { ...process.env, ...this.#options.environment?.() };
      const child = spawn(program, args, {
        ...ownIdentity(),
        detached: true,
        stdio: ['pipe', 'inherit', 'inherit'],
        cwd: '/',
        env,
      });
      child.on('error', (error) => this.#miss(error.message));
      child.on('exit', (code, signal) => {
        if (code !== 0) this.#miss(`it ended with ${signal ?? `exit code ${code}`}`);
      });
      child.unref();
      this.#child = child;
      this.#tellFirst(child, order);
    } catch (error) {
      // For example, there is no memory for a process. The worker keeps running.
      this.#miss(messageOf(error));
    }
  }

  /** Sends the first order on stdin. The pipe stays open for orders until the guard is connected. */
  #tellFirst({ stdin }: ChildProcess, order: GuardOrder): void {
    if (!(stdin instanceof Socket)) return;
    stdin.on('error', () => undefined);
    stdin.once('close', () => {
      if (this.#input === stdin) this.#input = null;
    });
    stdin.unref();
    stdin.write(this.#encoded(order));
    this.#input = stdin;
  }

  #miss(why: string): void {
    if (this.#ended || this.#missed || this.#socket !== null || this.#last?.kind !== 'end-at') return;
    this.#missed = true;
    this.#options.log(
      `this master has no guard: ${why}; retrying every ${startTimeoutMs / 1000} s. If the worker is killed or hangs, nothing will stop its server`,
    );
  }

  /** The pid of the guard that this worker started, for tests. */
  get startedPid(): number | null {
    return this.#child?.pid ?? null;
  }
}

/** Whether `next` only postpones a deadline that is still far off. Until it is sent, the guard has the earlier one. */
function isEarlyExtension(last: GuardOrder | null, next: GuardOrder): boolean {
  if (last?.kind !== 'end-at' || next.kind !== 'end-at') return false;
  return (
    next.at > last.at && last.at - performance.now() > urgentMs && isSame(last, { ...next, at: last.at })
  );
}

function isSame(a: GuardOrder, b: GuardOrder): boolean {
  if (a.kind === 'stand-down' && b.kind === 'stand-down') return a.stays === b.stays;
  if (a.kind !== 'end-at' || b.kind !== 'end-at') return a.kind === b.kind;
  return (
    a.at === b.at &&
    a.syncWished === b.syncWished &&
    a.proven === b.proven &&
    isDeepStrictEqual(a.sparing, b.sparing)
  );
}
