/**
 * Simulated clients. Each server has a local writer, which is never cut off and writes whenever the server
 * accepts writes. A commit counts as acknowledged when the server sends the answer, even if it never arrives.
 */
import { passGate } from './gate.js';
import { Connection } from './network.js';
import type { Server } from './server.js';
import type { Session } from './session.js';
import { beforeAnswer, waitForStandbys } from './sync-replication.js';
import type { World } from './world.js';

export class Writer {
  readonly #server: Server;
  readonly #world: World;
  /** The current upper bound of the pause before the next write, in ms. */
  readonly #pauseMs: () => number;
  /** The client has set synchronous_commit = local. */
  readonly #isLocal: boolean;
  #session: Session | null = null;
  #pending = false;
  #stopped = false;
  /** The time of the next write. Infinity while the server accepts no writes. */
  #nextAt = Number.POSITIVE_INFINITY;

  constructor(server: Server, pauseMs: () => number, isLocal = false) {
    this.#isLocal = isLocal;
    this.#server = server;
    this.#world = server.around.world;
    this.#pauseMs = pauseMs;
    this.wake();
  }

  /**
   * Schedules the next write, or moves it forward. Called when the server becomes writable or the rate rises.
   */
  wake(): void {
    if (!this.#server.writable) return;
    const longest = this.#pauseMs();
    const at = this.#world.now + this.#world.random.between(0.08, 1) * longest;
    if (at >= this.#nextAt) return;
    this.#nextAt = at;
    this.#world.at(at, () => {
      if (this.#nextAt === at) this.#write();
    });
  }

  stop(): void {
    this.#stopped = true;
  }

  #write(): void {
    this.#nextAt = Number.POSITIVE_INFINITY;
    if (this.#stopped) return;
    const server = this.#server;
    if (!server.writable) return;
    this.wake();
    if (server.frozen) return;
    const session = this.#session;
    if (session === null || !session.alive) return this.#connect();
    if (this.#pending) return;
    this.#pending = true;
    session.running = true;
    passGate(server, (isOpen) => (isOpen ? this.#commit(session) : this.#finish()));
  }

  #commit(session: Session): void {
    const server = this.#server;
    server.after(server.diskMs + this.#world.random.tail(1, 30), () => {
      if (!session.alive || server.inRecovery) return this.#finish();
      const lsn = server.append(100);
      if (!this.#isLocal) return waitForStandbys(server, session, lsn, () => this.#finish());
      beforeAnswer(session, lsn, (mayAnswer) => {
        // Without the lease, such a commit has every guarantee of a synchronous one.
        if (mayAnswer && server.gate?.hasLease === false)
          server.around.watcher.acknowledged(server, lsn, null);
        else if (mayAnswer) server.around.acknowledgedLocally(server);
        this.#finish();
      });
    });
  }

  #finish(): void {
    this.#pending = false;
  }

  #connect(): void {
    const server = this.#server;
    const connection = new Connection(server.around.network, server.machine, server.machine);
    connection.onEnd[0] = () => undefined;
    server.accept(connection, 'client', 'app', (result) => {
      if (typeof result === 'string') return;
      this.#session = result;
      this.#pending = false;
    });
  }
}

/** Starts a long query that blocks replay on a standby, as with max_standby_streaming_delay = -1. */
export function runLongQuery(server: Server, forMs: number): void {
  if (server.life !== 'up' || !server.inRecovery) return;
  const connection = new Connection(server.around.network, server.machine, server.machine);
  server.accept(connection, 'client', 'app', (session) => {
    if (typeof session === 'string') return;
    session.blocksReplay = true;
    server.say(`a query blocks replay for ${Math.round(forMs)} ms`);
    server.after(forMs, () => server.forgetSession(session));
  });
}
