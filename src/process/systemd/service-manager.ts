/**
 * Reports the worker's state to systemd (sd_notify): ready, status, watchdog, reloading and stopping. Node
 * cannot send to Unix datagram sockets, so each message runs `systemd-notify`, one process at a time, at
 * about 3 ms of CPU each. Does nothing without NOTIFY_SOCKET.
 */
import { spawn } from 'node:child_process';

/** systemd-notify waits up to 5 s until its message was read. */
const messageTimeoutMs = 10_000;
/** An election passes through several states within 200 ms, and none of them is worth a process. */
const statusPauseMs = 1000;

export class ServiceManager {
  /** The watchdog timeout of the unit. Null if the watchdog is off. */
  readonly watchdogMs: number | null;
  #timeoutMs: number | null;
  #isAlive: () => boolean = () => true;
  #pings: NodeJS.Timeout | undefined;
  readonly #socket: string | null;
  readonly #log: (message: string) => void;
  /** The waiting messages, each a list of assignments. */
  readonly #queue: string[][] = [];
  #sending = false;
  #missing = false;
  #failed = false;
  #ready = false;
  #status = '';
  #output = '';
  #statusTimer: NodeJS.Timeout | null = null;
  #idle: (() => void) | null = null;

  /**
   * Removes systemd's variables from `environment`, or child processes would send notifications for this
   * unit. For example, a postmaster built with systemd support sends STOPPING=1 when it stops.
   */
  constructor(environment: NodeJS.ProcessEnv, log: (message: string) => void) {
    const { NOTIFY_SOCKET: socket, WATCHDOG_USEC: usec, WATCHDOG_PID: pid } = environment;
    for (const name of ['NOTIFY_SOCKET', 'WATCHDOG_USEC', 'WATCHDOG_PID']) delete environment[name];
    this.#socket = socket === undefined || socket === '' ? null : socket;
    const isForUs = pid === undefined || Number(pid) === process.pid;
    const watchdogMs = Number(usec) / 1000;
    this.watchdogMs = this.#socket !== null && isForUs && watchdogMs > 0 ? watchdogMs : null;
    this.#timeoutMs = this.watchdogMs;
    this.#log = log;
  }

  /** Start-up is complete. Later calls do nothing. */
  ready(): void {
    if (this.#ready) return;
    this.#ready = true;
    this.#say(['READY=1', ...this.#statusLine()]);
  }

  /** Sets the line for `systemctl status`. Of several quick changes, only the last is sent. */
  status(text: string): void {
    this.#status = text;
    if (!this.#ready || this.#statusTimer !== null || this.#socket === null) return;
    this.#statusTimer = setTimeout(() => {
      this.#statusTimer = null;
      if (this.#status !== this.#output) this.#say(this.#statusLine());
    }, statusPauseMs);
    this.#statusTimer.unref();
  }

  /** Pings the watchdog while `isAlive` is true. The returned function stops that. */
  watch(isAlive: () => boolean): () => void {
    this.#isAlive = isAlive;
    this.#startPings();
    return () => {
      clearInterval(this.#pings);
      this.#pings = undefined;
    };
  }

  /** Changes the watchdog timeout until the worker ends. A watchdog that is off stays off. */
  setWatchdog(timeoutMs: number): void {
    if (this.#timeoutMs === null || timeoutMs === this.#timeoutMs) return;
    this.#timeoutMs = timeoutMs;
    // A queued change must not be taken for a duplicate of this one, if another lies between them.
    this.#queue.splice(0, Infinity, ...this.#queue.filter(([first]) => !first?.startsWith('WATCHDOG_USEC=')));
    this.#say([`WATCHDOG_USEC=${Math.round(timeoutMs * 1000)}`]);
    if (this.#pings !== undefined) this.#startPings();
  }

  /** Three pings in each timeout, so that a delay of two thirds of it is no hang. */
  #startPings(): void {
    clearInterval(this.#pings);
    if (this.#timeoutMs === null) return;
    this.#pings = setInterval(() => {
      if (this.#isAlive()) this.#say(['WATCHDOG=1']);
    }, this.#timeoutMs / 3);
  }

  /** Sends the CLOCK_MONOTONIC time, as Type=notify-reload requires. */
  reloading(): void {
    this.#say(['RELOADING=1', `MONOTONIC_USEC=${process.hrtime.bigint() / 1000n}`]);
  }

  reloaded(): void {
    this.#say(['READY=1']);
  }

  /** systemd waits at least this long from now for the worker's exit, whatever TimeoutStopSec says. */
  extendTimeout(timeoutMs: number): void {
    this.#say([`EXTEND_TIMEOUT_USEC=${Math.round(timeoutMs * 1000)}`]);
  }

  /** Resolves when all messages have been sent. */
  async stopping(): Promise<void> {
    if (this.#statusTimer !== null) clearTimeout(this.#statusTimer);
    this.#say(['STOPPING=1']);
    if (!this.#sending) return;
    await new Promise<void>((resolve) => {
      this.#idle = resolve;
    });
  }

  #statusLine(): readonly string[] {
    this.#output = this.#status;
    return this.#status === '' ? [] : [`STATUS=${this.#status}`];
  }

  #say(assignments: readonly string[]): void {
    if (this.#socket === null || this.#missing || assignments.length === 0) return;
    // Messages are sent one at a time. A duplicate of a queued message, such as a watchdog ping, is dropped.
    const isWaiting = this.#queue.some((one) => one.join() === assignments.join());
    if (!isWaiting) this.#queue.push([...assignments]);
    if (!this.#sending) this.#sendNext();
  }

  #sendNext(): void {
    const message = this.#queue.shift();
    this.#sending = message !== undefined && this.#socket !== null;
    if (message === undefined || this.#socket === null) return this.#idle?.();
    void notify(this.#socket, message).then((failure) => {
      if (failure !== null) this.#fail(failure);
      this.#sendNext();
    });
  }

  /**
   * Logs only the first failure. Stops sending if systemd-notify is missing; other failures may be transient.
   */
  #fail({ why, isMissing }: Failure): void {
    if (!this.#failed) this.#log(`could not notify systemd: ${why}`);
    this.#failed = true;
    this.#missing = isMissing;
    if (isMissing) this.#queue.splice(0);
  }
}

interface Failure {
  readonly why: string;
  readonly isMissing: boolean;
}

/** Never rejects. Resolves with null when systemd has received the message. */
function notify(socket: string, assignments: readonly string[]): Promise<Failure | null> {
  return new Promise((resolve) => {
    const failed = (error: unknown) => {
      const { code, message } = error as NodeJS.ErrnoException;
      resolve({ why: message, isMissing: code === 'ENOENT' });
    };
    try {
      const child = spawn('systemd-notify', assignments, {
        stdio: 'ignore',
        env: { PATH: process.env['PATH'], NOTIFY_SOCKET: socket },
        timeout: messageTimeoutMs,
        killSignal: 'SIGKILL',
      });
      child.once('error', failed);
      child.once('exit', (code, signal) =>
        resolve(
          code === 0
            ? null
            : { why: `systemd-notify ended with ${signal ?? `exit code ${code}`}`, isMissing: false },
        ),
      );
    } catch (error) {
      failed(error);
    }
  });
}
