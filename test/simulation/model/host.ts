/**
 * A host is one machine with its server and its worker. The real worker and core run here unchanged, on ports
 * that lead to the modelled servers. The worker can crash, stall and restart. Clocks drift and jump, and the
 * machine can lose power.
 */

import type { KeeperEvent } from '../../../src/core/model/events.js';
import { type ReasonRecord, sentence } from '../../../src/core/model/reasons.js';
import type { CoreSettings } from '../../../src/core/model/types.js';
import type { Emit, HookCall, Ports } from '../../../src/ports.js';
import type { Worker } from '../../../src/worker/worker.js';
import { GateLinkModel } from './gate-link.js';
import { GuardModel } from './guard.js';
import { HostClock } from './host-clock.js';
import type { Machine } from './network.js';
import { OwnServerModel } from './own-server.js';
import { sampleWatcher } from './permit.js';
import { PoolsModel } from './pools.js';
import { ProbeModel } from './probe.js';
import type { Server } from './server.js';
import { shapedSettings } from './shapes.js';
import { SessionsModel } from './voter-sessions.js';
import { WarmingModel } from './warming.js';
import type { World } from './world.js';

export type WorkerClass = typeof Worker;

/** A mutation of an adapter: one of the rules that the adapters enforce is missing. */
export type Mistake =
  | 'statements-apart'
  | 'signal-last'
  | 'rejoin-blind'
  | 'handover-unmarked'
  | 'standby-made-master'
  | 'notices-by-database'
  | 'holders-uncounted'
  | 'left-sessions-stay'
  | 'error-keeps-session'
  | 'looks-read-node-info'
  | 'rowless-takes-changes';

export interface HostWatcher {
  decided(host: Host, record: ReasonRecord, state: string): void;
  /** The worker has handled an event. */
  ran(host: Host): void;
  workerFailed(host: Host, error: unknown): void;
}

/** What wakes a worker's event loop. */
type Source = 'socket' | 'timer';

export class Host implements Machine {
  readonly name: string;
  readonly index: number;
  readonly world: World;
  readonly #workerClass: WorkerClass;
  readonly #watcher: HostWatcher;
  powered = true;
  paused = false;
  #onAwake: (() => void)[] = [];
  server!: Server;
  settings: CoreSettings;
  worker: Worker | null = null;
  state = '';
  /** Changes whenever the worker starts or ends. Answers for an earlier generation are dropped. */
  generation = 0;
  stalled = false;
  /** The true time since which the worker has run without a stall. */
  runningSince = 0;
  /** When the current worker started. */
  workerSince = 0;
  /** When a worker last ended or stalled. */
  unattendedSince = Number.NEGATIVE_INFINITY;
  /** When the first worker started beside the running server, if the server ran before it. */
  attendedAt = 0;
  /** When a worker on this host last started the server. */
  startedServerAt = Number.NEGATIVE_INFINITY;
  /** Fault: this many attempts of the worker to kill the server fail. */
  failsToRetire = 0;
  /**
   * The server incarnation that the worker waits for, without knowing the cluster. 0 if the server was
   * running.
   */
  awaitedIncarnation = 0;
  /** When a worker on this host last reported a proven lease to its guard. */
  leaseAt = Number.NEGATIVE_INFINITY;
  /** A fault or a clean stop of the worker has removed the guard. */
  unguarded = false;
  /** The adapter mutations in force on this host. */
  readonly mistakes = new Set<Mistake>();
  /** Whether fencing_command succeeds. */
  hookWorks = true;
  /** What a fencing_command does before it succeeds. Clusters with a majority must be safe if it does nothing. */
  powerSwitch: ((name: string | null) => void) | null = null;
  /** How long fencing_command takes. Null means a random time. */
  hookMs: number | null = null;
  /** How long a fresh copy takes. Null means a random time. */
  copyMs: number | null = null;
  /** Fault: on this server, `try-vote` fails after it has taken the lock. */
  triesFailOn: string | null = null;
  /** The host began as a replica, and no operator has made a node of it. */
  wasNeverNode = false;
  listensTo: string | null = null;
  /** The node name of the next worker, if it differs from the host name. */
  goesBy: string | null = null;
  readonly clock: HostClock;
  readonly guard: GuardModel;
  /** When the machine last resumed from a suspension. `lostMs` is the monotonic time that it lost. */
  awakeAt = Number.NEGATIVE_INFINITY;
  lostMs = 0;
  #backlog: { readonly action: () => void; readonly source: Source }[] = [];
  #sessions: SessionsModel | null = null;
  #ownServer: OwnServerModel | null = null;

  constructor(
    world: World,
    name: string,
    index: number,
    settings: CoreSettings,
    workerClass: WorkerClass,
    watcher: HostWatcher,
  ) {
    this.world = world;
    this.name = name;
    this.index = index;
    this.settings = settings;
    this.#workerClass = workerClass;
    this.#watcher = watcher;
    this.clock = new HostClock(world, (action) => this.run(action, 'timer'));
    this.guard = new GuardModel(this);
  }

  // ---- the worker process ----

  get shownLeaseTtlMs(): number | undefined {
    return this.worker === null ? undefined : this.settings.leaseTtlMs;
  }

  get shownFencingWaitMs(): number | undefined {
    return this.worker === null ? undefined : this.settings.fencingWaitMs;
  }

  get sessionCount(): number {
    return this.#sessions?.count ?? 0;
  }

  get missesReset(): boolean {
    return this.#sessions?.missesReset === true;
  }

  /** Runs an action in the worker's event loop. A stalled worker runs it when it resumes. */
  run(action: () => void, source: Source = 'socket'): void {
    if (this.worker === null) return;
    if (this.stalled) {
      this.#backlog.push({ action, source });
      return;
    }
    try {
      action();
      this.#watcher.ran(this);
    } catch (error) {
      this.#watcher.workerFailed(this, error);
      this.killWorker();
    }
  }

  startWorker(): void {
    if (this.worker !== null || !this.powered) return;
    this.generation += 1;
    this.stalled = false;
    this.runningSince = this.world.now;
    this.workerSince = this.world.now;
    if (this.attendedAt < this.server.bornAt || this.unguarded) this.attendedAt = this.world.now;
    this.awaitedIncarnation = this.server.life === 'down' ? this.server.incarnation + 1 : 0;
    this.unguarded = false;
    this.#backlog = [];
    this.clock.forget();
    this.listensTo = null;
    const settings = shapedSettings(
      this.settings,
      this.goesBy ?? this.name,
      this.world.random.integer(1, 0x7fff_ffff),
    );
    this.world.say(this.name, 'worker starts');
    try {
      this.worker = new this.#workerClass(
        settings,
        (emit) => this.#ports(emit),
        (view) => {
          this.state = view.state;
        },
      );
      this.worker.start();
    } catch (error) {
      this.#watcher.workerFailed(this, error);
      this.killWorker();
    }
  }

  /** Changes settings of the worker, as an edit of its configuration and a reload do. */
  changeSettings(changes: Partial<CoreSettings>): void {
    this.settings = { ...this.settings, ...changes };
    const { worker } = this;
    const settings = shapedSettings(this.settings, this.goesBy ?? this.name, 1);
    if (worker !== null) this.run(() => worker.changeSettings(settings));
  }

  #ports(emit: Emit): Ports {
    const { generation } = this;
    const guarded: Emit = (event: KeeperEvent) => {
      if (this.generation === generation) this.run(() => emit(event));
    };
    this.#sessions = new SessionsModel(this, guarded);
    this.#ownServer = new OwnServerModel(this, guarded);
    return {
      clock: this.clock,
      voters: this.#sessions,
      probe: new ProbeModel(this, guarded),
      notifications: {
        listen: (voter) => {
          this.listensTo = voter;
        },
        end: () => Promise.resolve(),
      },
      server: this.#ownServer,
      guard: this.guard.newLink(),
      ...(this.server.gate === null ? {} : { gate: new GateLinkModel(this, this.server.gate) }),
      watcher: {
        sample: (pid) => sampleWatcher(this.server, pid),
        signal: () => this.server.gate?.permit.signal(),
      },
      pools: new PoolsModel(this, guarded),
      warming: new WarmingModel(this, guarded),
      hooks: { run: (call) => this.#hook(call, guarded) },
      log: {
        decision: (record, state) => {
          if (this.world.transcript !== null) this.world.say(this.name, `[${state}] ${sentence(record)}`);
          this.#watcher.decided(this, record, state);
        },
      },
    };
  }

  #hook(call: HookCall, emit: Emit): void {
    const { hook, event } = call;
    if (hook === 'async') return;
    const isFencing = hook === 'fencing';
    const ok = !isFencing || this.hookWorks;
    const detail = ok ? '' : 'exit code 1';
    const usualMs = isFencing || this.settings.poolPauseMs > 0 ? this.world.random.tail(100, 3000) : 0;
    const { generation } = this;
    this.world.after((isFencing ? this.hookMs : null) ?? usualMs, () => {
      if (isFencing && ok && generation === this.generation) this.powerSwitch?.(call.oldMaster);
      emit({ kind: 'hook-done', hook, event, ok, detail, ran: isFencing });
    });
  }

  /** Delivers a notification from the master's registry. */
  hint(): void {
    this.run(() => this.worker?.hint());
  }

  /** SIGKILL. The kernel closes the worker's sockets, so its votes are free at once. */
  killWorker(): void {
    if (this.worker === null) return;
    this.world.say(this.name, 'worker exits');
    this.#forgetWorker();
    this.#sessions?.closeAll();
  }

  #forgetWorker(): void {
    this.worker = null;
    this.unattendedSince = this.world.now;
    this.state = '';
    this.generation += 1;
    this.stalled = false;
    this.#backlog = [];
    this.clock.forget();
    this.#ownServer?.workerGone();
    this.guard.workerGone();
  }

  /** SIGTERM. */
  stopWorker(): void {
    const { worker } = this;
    if (worker === null) return;
    if (!this.stalled) worker.stop().catch(() => undefined);
    this.killWorker();
    this.unguarded = !this.guard.armed;
  }

  /** SIGSTOP. */
  stallWorker(): void {
    if (this.worker === null || this.stalled) return;
    this.world.say(this.name, 'worker stalls');
    this.stalled = true;
    this.unattendedSince = this.world.now;
  }

  /**
   * After SIGSTOP, Node.js runs an overdue timer first. After a stall inside a timer, it reads sockets first.
   */
  resumeWorker(socketsFirst = false): void {
    if (!this.stalled) return;
    this.world.say(this.name, 'worker resumes');
    this.stalled = false;
    this.runningSince = this.world.now;
    const backlog = this.#backlog;
    this.#backlog = [];
    if (socketsFirst) backlog.sort((a, b) => Number(a.source === 'timer') - Number(b.source === 'timer'));
    const { generation } = this;
    for (const { action, source } of backlog)
      this.world.after(0.01, () => {
        if (this.generation === generation) this.run(action, source);
      });
    this.clock.resume();
  }

  /** Runs an action now, or when the suspended machine resumes. */
  whenAwake(action: () => void): void {
    if (this.paused) this.#onAwake.push(action);
    else action();
  }

  pause(): void {
    this.paused = true;
    this.server.freeze();
    this.stallWorker();
  }

  /** Resumes the machine. It depends on the hypervisor whether monotonic time has advanced. */
  unpause(lostMs: number): void {
    if (!this.paused) return;
    this.paused = false;
    this.awakeAt = this.world.now;
    this.lostMs = lostMs;
    this.clock.loseMonotonic(lostMs);
    this.server.thaw();
    this.resumeWorker();
    const waiting = this.#onAwake;
    this.#onAwake = [];
    for (const action of waiting) action();
  }

  /** Cuts the power. No peer is notified. */
  powerOff(): void {
    if (!this.powered) return;
    this.world.say(this.name, 'loses power');
    this.server.loseUpstream();
    this.#sessions?.vanishAll();
    this.#forgetWorker();
    this.guard.die();
    this.server.crash('power');
    this.powered = false;
  }

  powerOn(): void {
    if (this.powered) return;
    this.world.say(this.name, 'has power again');
    this.powered = true;
    this.server.around.network.retransmit();
  }
}
