/** A session on a modelled server: its locks, its copy of the configuration, and idle_session_timeout. */
import type { Configuration } from './configuration.js';
import type { Connection } from './network.js';
import type { Server } from './server.js';

export class Session {
  readonly server: Server;
  readonly connection: Connection;
  readonly kind: 'worker' | 'client' | 'probe';
  readonly database: string;
  /** The token under which a witness stores the state of this session's cluster. */
  token = '';
  /** The node whose worker opened this session. */
  owner = '';
  /** The name that application_name shows, if it differs from `owner`. */
  shownAs: string | null = null;
  /** The worker's application_name says that its server is not a master. */
  fenced = false;
  rejoining = false;
  isOfStandby = false;
  isOfMaster = false;
  couldTakeOver = false;
  configuration: Configuration;
  alive = true;
  /** The client has disconnected. */
  isLeft = false;
  /** The running statement continues after the client has disconnected. */
  goesOn = false;
  locked = false;
  /** The session holds its worker's resignation lock. */
  resigned = false;
  handsOver: string | undefined;
  /** The node against which this session holds a notice lock. */
  noticeTo: string | null = null;
  /** idle_session_timeout in ms of true time. 0 disables it. */
  idleTimeoutMs = 0;
  idleSince: number;
  readonly bornAt: number;
  running = false;
  /** The session runs a long query that blocks replay on a standby. */
  blocksReplay = false;
  #watched = false;

  constructor(server: Server, connection: Connection, kind: Session['kind'], database: string) {
    this.server = server;
    this.connection = connection;
    this.kind = kind;
    this.database = database;
    this.configuration = server.postmasterConfiguration;
    this.idleSince = server.around.world.now;
    this.bornAt = this.idleSince;
  }

  /** Enforces idle_session_timeout, with one pending check at a time. */
  watchIdle(): void {
    if (this.#watched || this.idleTimeoutMs <= 0 || !this.alive) return;
    this.#watched = true;
    this.server.at(this.idleSince + this.idleTimeoutMs, () => {
      this.#watched = false;
      if (!this.alive || this.idleTimeoutMs <= 0) return;
      const due = this.idleSince + this.idleTimeoutMs <= this.server.around.world.now + 1e-6;
      if (due && !this.running) this.server.endSession(this, 'speaks', 'idle_session_timeout');
      else {
        if (this.running) this.idleSince = this.server.around.world.now;
        this.watchIdle();
      }
    });
  }
}

/** Runs a statement that continues after its client is gone. The session keeps its lock until then. */
export function* toItsEnd<T>(
  session: Session,
  steps: Generator<number | null, T>,
): Generator<number | null, T> {
  session.goesOn = true;
  try {
    return yield* steps;
  } finally {
    session.goesOn = false;
    if (session.isLeft) session.server.forgetSession(session);
  }
}
