/** The commit gate in a modelled server. This is the model of extension/src. */
import type { PermitOrder } from '../../../src/core/model/permit.js';
import type { GateState } from '../../../src/core/model/types.js';
import { areNamesUnset, namesOf } from './configuration.js';
import { PermitModel } from './permit.js';
import type { Random } from './random.js';
import type { Server } from './server.js';
import { releaseUnheld } from './sync-replication.js';

export class GateModel {
  readonly #server: Server;
  /** The delays of orders have a stream of their own, so a run without the module draws the same numbers. */
  readonly random: Random;
  /** Changes whenever the server starts. */
  run = '';
  /** Fault: no order reaches the gate. */
  losesOrders = false;
  /** Counts the commits that got an error, or lost their connection, because the gate stayed closed. */
  failedCommits = 0;
  /** False for the module of release 0.6.0. */
  knowsPermits = true;
  /**
   * A mutation: without the lease, a commit needs no confirmation, or one from any sender. Or the watcher ends no
   * server. Or two senders of one standby both count. Or the WAL receiver compares no WAL.
   */
  mistake: 'unconfirmed' | 'any-sender' | 'never-ends' | 'counts-senders' | 'compares-no-wal' | null = null;
  permit: PermitModel;
  /** Counts the commits that were acknowledged without the lease. */
  permittedCommits = 0;
  #unconfirmed: (() => void)[] = [];
  /** The longest wait of a commit; 0 = not armed. It is durable, as the mark in the data directory is. */
  #waitMs = 0;
  #until = Number.NEGATIVE_INFINITY;
  #keepsSync = false;
  readonly #waiting = new Set<(isOpen: boolean) => void>();

  constructor(server: Server, random: Random) {
    this.#server = server;
    this.random = random;
    this.permit = new PermitModel(server, this);
  }

  /** The gate's clock. It drifts with the machine's other clocks, but it also runs during a suspension. */
  get nowMs(): number {
    return this.#server.world.now * this.#server.clock.rate;
  }

  get state(): GateState {
    if (this.#waitMs === 0) return 'unarmed';
    return this.hasLease || this.permit.isValid ? 'open' : 'closed';
  }

  get hasLease(): boolean {
    return this.#waitMs === 0 || this.nowMs < this.#until;
  }

  get waitMs(): number {
    return this.#waitMs;
  }

  /** The gate makes commits wait by the postmaster's synchronous_standby_names, however late the checkpointer is. */
  get needsStandbys(): boolean {
    const { postmasterConfiguration: configuration } = this.#server;
    if (this.#waitMs === 0) return false;
    return namesOf(configuration) !== '' || (this.#keepsSync && areNamesUnset(this.#server, configuration));
  }

  /** An armed server starts closed. */
  start(): void {
    this.run = String(this.#server.incarnation);
    this.#until = Number.NEGATIVE_INFINITY;
    this.#keepsSync = false;
    this.#waiting.clear();
    this.#unconfirmed = [];
    this.permit = new PermitModel(this.#server, this);
  }

  /** A copy or a rewind brings the mark of another server, which does not count. */
  loseMark(): void {
    this.#waitMs = 0;
  }

  /** `until` is a time of the gate's clock. */
  takeOrder(run: string, waitMs: number, until: number, permit?: PermitOrder, keepsSync = false): void {
    if (run !== this.run) return;
    const before = this.state;
    this.#waitMs = waitMs;
    this.#until = until;
    this.permit.take(permit);
    this.#keepsSync = keepsSync;
    if (waitMs === 0 || !keepsSync) releaseUnheld(this.#server);
    if (this.state !== before) this.#server.say(`the gate is ${this.state}`);
    if (this.state !== 'closed') for (const end of [...this.#waiting]) end(true);
    this.recheck();
  }

  /** The check after the commit record. Without the lease, the permitted standbys must have that record. */
  waitToAnswer(lsn: number, then: (mayAnswer: boolean) => void): void {
    this.wait((isOpen) => {
      if (!isOpen || this.hasLease) return then(isOpen);
      if (this.permit.confirmed >= lsn || this.mistake === 'unconfirmed') {
        this.permittedCommits += 1;
        then(true);
      } else this.#unconfirmed.push(() => this.waitToAnswer(lsn, then));
    });
  }

  recheck(): void {
    if (this.#unconfirmed.length > 0) for (const check of this.#unconfirmed.splice(0)) check();
  }

  /** Waits until the gate is open, or for as long as the last order allows. */
  wait(then: (isOpen: boolean) => void): void {
    if (this.state !== 'closed') return then(true);
    const end = (isOpen: boolean) => {
      if (!this.#waiting.delete(end)) return;
      if (!isOpen) {
        this.failedCommits += 1;
        this.#server.say('a commit fails, because the gate is closed');
      }
      then(isOpen);
    };
    this.#waiting.add(end);
    this.#server.after(this.#waitMs / this.#server.clock.rate, () => end(false));
  }
}

/** One check of the gate. A server without the module passes at once. */
export function passGate({ gate }: Server, then: (isOpen: boolean) => void): void {
  if (gate === null) then(true);
  else gate.wait(then);
}
