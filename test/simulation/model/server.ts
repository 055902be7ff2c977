/**
 * A modelled PostgreSQL server: durable and volatile state, start and stop, sessions and locks. See
 * recovery.ts for the startup process, replication.ts for streaming, sync-replication.ts for waiting commits,
 * reload.ts for reloads, and backend.ts for the statements of workers.
 */
import type { LinkFailure, Registry } from '../../../src/core/model/types.js';
import type { Configuration } from './configuration.js';
import { canonical, namesOf } from './configuration.js';
import { Execution } from './execution.js';
import type { GateModel } from './gate.js';
import type { Connection, Machine } from './network.js';
import { Recovery } from './recovery.js';
import { reloadProcesses } from './reload.js';
import type { WalSender } from './replication.js';
import { Session } from './session.js';
import { stop } from './shutdown.js';
import type { Surroundings } from './surroundings.js';
import type { CommitWaiter } from './sync-replication.js';
import { type Branch, rowAt } from './wal.js';

/** What a witness stores: the newest cluster state and the highest ballot that it was given. */
export interface KeptRow {
  readonly registry: Registry | null;
  readonly ballot: number;
}

export type Life = 'down' | 'starting' | 'up' | 'stopping';

export class Server extends Execution {
  readonly kind: 'node' | 'witness';
  readonly machine: Machine;
  readonly around: Surroundings;
  systemIdentifier: string;

  // Durable state.
  branch: Branch;
  end: number;
  configuration: Configuration;
  /**
   * Adapter mutations. `votesEarly` grants a vote before the configuration files are in force. `endsForNames`
   * ends the session if synchronous_standby_names does not take effect.
   */
  votesEarly = false;
  endsForNames = false;
  /**
   * `filesAreBroken`: the configuration has an error, so PostgreSQL neither reloads nor starts.
   * `filesSayEmpty`: the configuration has the line synchronous_standby_names = ''.
   */
  filesAreBroken = false;
  filesSayEmpty = false;
  /** Without track_activities, pg_stat_activity has no state_change. */
  tracksActivity = true;
  standbySignal: boolean;
  cleanShutdown = true;
  broken = false;
  /** The file pgkeeper.stale. */
  isStale = false;
  /** The end of the copy that replaces those data during a start. */
  copiedUntil = 0;
  /** What the files beside half-rewound data tell the next worker: the source's epoch, and the nodes. */
  unfinished: { readonly epoch: number; readonly nodes: readonly string[] } = { epoch: 0, nodes: [] };
  /** The worker has stopped the server for a switchover that has not finished. */
  handingOver = false;
  /** What a witness stores for each cluster, by token. */
  readonly kept = new Map<string, KeptRow>();
  /** A witness that was replaced can have another address. */
  address: string;
  /** The commit gate, or null if the module is not loaded. */
  gate: GateModel | null = null;

  // Volatile state.
  life: Life = 'down';
  bornAt = 0;
  /** The postmaster's start time. It does not change when only the backends restart (P6). */
  postmasterAt = 0;
  loggedRefusal = '';
  inRecovery = true;
  readonly recovery: Recovery;
  readonly senders: WalSender[] = [];
  lastPid = 0;
  readonly sessions = new Set<Session>();
  /** The session that holds the vote, for each database. */
  readonly locks = new Map<string, Session>();
  postmasterConfiguration: Configuration;
  waitingOn = false;
  released = 0;
  waiters: CommitWaiter[] = [];
  /** The session whose commit is being flushed. */
  committing: Session | null = null;
  whenDown: (() => void)[] = [];

  // Faults.
  /** How long a request for the vote needs to read pg_locks. */
  lockScanMs = 0;
  /** Under load: how long a worker's statement waits for the CPU, and how long a login takes. */
  answerMs = 0;
  loginMs = 0;
  /** How long its WAL receiver takes to look up a name. */
  lookupMs = 0;
  /** Its processes wait for a processor, as the operating system shows. */
  isStarved = false;
  /** No new epoch can be written here. */
  lacksTransactionIds = false;
  /** The extra time that a flush to disk takes. */
  diskMs = 0;
  /** Until this time, the checkpointer is busy with fsyncs and does not process a reload. */
  checkpointerBusyUntil = 0;
  /** When the checkpointer became busy, or Infinity if it never did. */
  checkpointerBusySince = Number.POSITIVE_INFINITY;
  /** The checkpointer has not processed the last reload yet. */
  checkpointerIsLate = false;
  /** The server has no gate, and was promoted while the checkpointer was late. So the commit hold is not in force. */
  promotedUnheld = false;
  /** The extra time that each step of replay takes. */
  replayDelayMs = 0;
  connectionsFull = false;
  /** An open failover request on this server: whether it accepts data loss. Null if there is none. */
  failoverRequest: boolean | null = null;
  /** A WAL receiver that is refused because of its position shows as streaming for a moment. */
  seemsToStream = false;
  /** pg_keeper.node_name, if it differs from the host name. */
  nodeName: string | null = null;
  /** How long the server reads its local WAL after a start. Null means a random time. */
  readsWalMs: number | null = null;
  /** The extra time until the server accepts connections after a start. */
  crashRecoveryMs = 0;
  /** How long the server's processes take to die when they are killed. */
  diesAfterMs = 0;
  /** The version of the cluster state whose pause an operator has ended here, because the master is gone. */
  overruled: number | null = null;
  /** pg_ctl start fails. */
  startFails = false;
  /** The application sends NOTIFY with every commit. */
  clientsNotify = false;
  /**
   * Mutations. `alwaysNotifies` writes the registry with NOTIFY even while another notifying commit waits.
   * `movesBack` makes a witness store the last cluster state that it got, not the newest.
   */
  alwaysNotifies = false;
  movesBack = false;

  constructor(
    name: string,
    kind: 'node' | 'witness',
    machine: Machine,
    around: Surroundings,
    systemIdentifier: string,
    branch: Branch,
    configuration: Configuration,
  ) {
    super(name, around.world);
    this.address = name;
    this.kind = kind;
    this.machine = machine;
    this.around = around;
    this.systemIdentifier = systemIdentifier;
    this.branch = branch;
    this.end = branch.tip;
    this.configuration = configuration;
    this.postmasterConfiguration = configuration;
    this.recovery = new Recovery(this);
    this.standbySignal = configuration.primaryConninfo !== '';
  }

  get writable(): boolean {
    return this.life === 'up' && !this.inRecovery;
  }

  get row(): Registry | null {
    return rowAt(this.branch, this.inRecovery ? this.recovery.replayed : this.end)?.row ?? null;
  }

  override freeze(): void {
    if (this.life !== 'down') super.freeze();
  }

  start(): boolean {
    if (
      this.life !== 'down' ||
      !this.machine.powered ||
      this.broken ||
      this.startFails ||
      this.filesAreBroken
    )
      return false;
    this.loggedRefusal = '';
    const { world } = this;
    this.life = 'starting';
    this.incarnation += 1;
    this.bornAt = world.now;
    this.postmasterAt = world.now;
    this.cleanShutdown = false;
    this.handingOver = false;
    this.inRecovery = this.standbySignal;
    this.postmasterConfiguration = this.configuration;
    this.waitingOn = namesOf(this.configuration) !== '';
    this.checkpointerIsLate = false;
    this.promotedUnheld = false;
    this.released = 0;
    this.waiters = [];
    this.recovery.reset();
    this.gate?.start();
    this.say(`starts as ${this.inRecovery ? 'standby' : 'master'}`);
    const consistentMs = world.random.tail(400, 4000) + this.crashRecoveryMs;
    if (!this.inRecovery) {
      this.recovery.replayed = this.end;
      this.recovery.atEnd = true;
      this.after(consistentMs, () => this.#up());
      return true;
    }
    // The standby becomes consistent before the end of its local WAL, and reads the rest afterwards.
    const readMs =
      this.readsWalMs ?? (world.random.chance(0.7) ? 0 : world.random.tail(500, 8000) + this.replayDelayMs);
    const back = readMs > 0 ? world.random.integer(0, 2000) : 0;
    this.recovery.replayed = Math.max(this.end - back, 0);
    this.after(consistentMs, () => {
      this.#up();
      this.after(readMs, () => {
        this.recovery.replayed = this.end;
        this.recovery.atEnd = true;
        this.recovery.startupStep();
      });
    });
    return true;
  }

  #up(): void {
    this.life = 'up';
    this.say(
      `accepts connections${this.inRecovery ? ' (in recovery)' : ''} at ${this.branch.tli}:${this.end}`,
    );
    if (!this.inRecovery) this.around.becameWritable(this);
  }

  /** Every process gets SIGKILL. The kernel closes the connections. */
  crash(why: string): void {
    if (this.life === 'down') return;
    this.say(`crashes: ${why}`);
    this.down(false);
  }

  /** Clears the volatile state when the last process has ended. */
  down(clean: boolean): void {
    this.life = 'down';
    this.cleanShutdown = clean;
    this.forget();
    for (const session of this.sessions) {
      session.alive = false;
      session.connection.close(1);
    }
    this.sessions.clear();
    this.locks.clear();
    this.waiters = [];
    this.committing = null;
    for (const sender of this.senders) sender.connection.close(1);
    this.senders.length = 0;
    this.recovery.receiver?.end();
    this.recovery.receiver = null;
    const whenDown = this.whenDown;
    this.whenDown = [];
    for (const action of whenDown) this.world.after(1, action);
  }

  /** The machine loses power. No peer is notified. */
  loseUpstream(): void {
    for (const session of this.sessions) session.connection.vanish(1);
    for (const sender of this.senders) sender.connection.vanish(1);
    this.recovery.receiver?.connection?.vanish(0);
  }

  /** pg_ctl stop -m fast. */
  stop(done: () => void): void {
    stop(this, done);
  }

  /** Accepts a new connection. Answers with a session, or with the reason for the refusal. */
  accept(
    connection: Connection,
    kind: Session['kind'],
    database: string,
    answer: (result: Session | LinkFailure) => void,
  ): void {
    if (this.life === 'down') return answer('refused');
    const logIn = () => {
      // The client has given up in the meantime. A backend exits when it finds its socket closed.
      if (!connection.open[1]) return;
      if (this.life === 'down') answer('refused');
      else if (this.life === 'starting') answer('starting-up');
      else if (this.life === 'stopping') answer('shutting-down');
      else if (this.connectionsFull && kind !== 'worker') answer('speaks');
      else {
        const session = new Session(this, connection, kind, database);
        this.sessions.add(session);
        connection.onEnd[1] = () => this.receiveMessage(() => this.forgetSession(session));
        answer(session);
      }
    };
    if (this.loginMs > 0) this.after(this.loginMs, logIn);
    else this.receiveMessage(logIn);
  }

  forgetSession(session: Session): void {
    if (!session.alive) return;
    session.isLeft = true;
    if (session.goesOn) return;
    session.alive = false;
    this.unlock(session);
    this.sessions.delete(session);
    if (session.blocksReplay) this.recovery.scheduleReplay();
    if (this.waiters.length > 0) this.waiters = this.waiters.filter((waiter) => waiter.session !== session);
  }

  unlock(session: Session): void {
    if (!session.locked) return;
    session.locked = false;
    if (this.locks.get(session.database) === session) this.locks.delete(session.database);
  }

  /** Ends a session with FATAL: sends the reason, then closes the connection. */
  endSession(session: Session, failure: LinkFailure, why: string): void {
    if (!session.alive) return;
    this.forgetSession(session);
    const { connection } = session;
    connection.send(1, () => this.onFatal?.(connection, failure, why));
    connection.close(1);
  }

  /** Passes a FATAL message to the client. Set by cluster.ts. */
  onFatal: ((connection: Connection, failure: LinkFailure, why: string) => void) | null = null;

  endClients(except: Session): void {
    for (const session of [...this.sessions])
      if (session !== except && session.kind !== 'worker') this.endSession(session, 'cut', 'terminated');
  }

  alterSystem(change: Partial<Configuration>): void {
    this.configuration = { ...this.configuration, ...change };
    const { primaryConninfo } = change;
    if (primaryConninfo === undefined) return;
    this.recovery.pointedAt = this.world.now;
    this.configuration = { ...this.configuration, primaryConninfo: canonical(primaryConninfo) };
  }

  reload(): void {
    if (!this.filesAreBroken) reloadProcesses(this);
  }

  /** Appends a WAL record and flushes it at once. Returns its end position. */
  append(size: number): number {
    if (this.branch.tip > this.end) {
      // Other servers have more of this history. This write starts a new history with the same timeline
      // number.
      this.branch = this.around.newBranch(this.branch.tli, this.branch, this.end, this.name);
    }
    this.branch.tip += size;
    this.end = this.branch.tip;
    this.recovery.replayed = this.end;
    for (const sender of this.senders) sender.kick();
    return this.end;
  }

  writeRow(row: Registry, basis: Registry | null = null): number {
    const lsn = this.append(180);
    this.branch.rows.push({
      id: this.branch.id * 1_000_000 + this.branch.rows.length,
      branch: this.branch,
      lsn,
      row,
      basis,
      flushedBy: new Set(),
      established: false,
    });
    this.say(
      `writes cluster state (epoch ${row.epoch}, version ${row.version}): ${row.syncNeeded}/${row.syncWished} of {${row.syncMembers.join(', ')}}, voters ${row.voters.map((voter) => voter.name).join(' ')}`,
    );
    this.around.watcher.rowWritten(this);
    this.around.watcher.flushed(this);
    this.around.notify(this);
    return lsn;
  }
}
