/**
 * Keeps a vote through a short network cut. TCP doubles its pause between retransmissions, so a connection
 * can stay silent for as long again as the cut lasted. When the cut ends, the vote therefore moves to a new
 * connection, and the unanswered command runs again there. The core sees one late answer.
 */
import type pg from 'pg';
import { isSocketHost } from '../../core/formats/conninfo-rules.js';
import type { Command } from '../../core/model/effects.js';
import type { Answer } from '../../core/model/events.js';
import { discardClient, parseTarget } from '../client/connect.js';
import { untilCutEnds } from './cut-probe.js';
import { CommandError, type SessionContext } from './session-context.js';
import { type Backend, type Connection, type HeldVote, transferVote } from './vote-transfer.js';

export interface RecoveryHost {
  /** Opens another connection to the voter, with the session's name and settings. */
  readonly connect: () => Promise<Connection>;
  /** Makes that context the session's. */
  readonly adopt: (context: SessionContext) => void;
}

type Run<T> = (context: SessionContext) => Promise<T>;

/** After a shorter cut, TCP's own retransmission comes before the deadline. */
function probeAfterMs(timeoutMs: number): number {
  return Math.max(300, timeoutMs / 3);
}

function probeEveryMs({ ttlMs }: HeldVote): number {
  return Math.max(20, ttlMs / 100);
}

function voteLost(): CommandError {
  return new CommandError('closed', 'the session lost its vote during a network cut');
}

/** Runs the commands of one session on a remote voter. */
export class CutRecovery {
  /** A cut has ended during the current command, and its answer is expected on a new connection. */
  isMoving = false;
  readonly #host: RecoveryHost;
  #backend: Backend;
  /** Null while the session holds no vote. */
  #ttlMs: number | null = null;
  #probing: AbortController | null = null;
  /** Connections that were opened for a transfer. */
  readonly #spares = new Set<pg.Client>();
  /** Set during a transfer, which terminates the old connection on purpose. */
  #leaving: { readonly client: pg.Client; hasEnded: boolean } | null = null;

  constructor(backend: Backend, host: RecoveryHost) {
    this.#backend = backend;
    this.#host = host;
  }

  /** Call it when a connection ends. True = a transfer is under way, and will report a loss if there is one. */
  absorbsEndOf(client: pg.Client): boolean {
    if (this.#leaving?.client !== client) return false;
    this.#leaving.hasEnded = true;
    return true;
  }

  /** Stops probing, and closes every connection except the session's own. */
  cancel(): void {
    this.#probing?.abort();
    this.#probing = null;
    for (const client of this.#spares) discardClient(client);
    this.#spares.clear();
  }

  async run<T extends { readonly answer: Answer }>(
    context: SessionContext,
    { kind }: Command,
    timeoutMs: number,
    run: Run<T>,
  ): Promise<T> {
    this.isMoving = false;
    if (this.#ttlMs !== null && (kind === 'renew' || kind === 'observe')) {
      const key = context.witness?.systemIdentifier ?? null;
      return this.#runRepeatable(context, { holder: this.#backend, key, ttlMs: this.#ttlMs }, timeoutMs, run);
    }
    const outcome = await run(context);
    const { answer } = outcome;
    if (answer.kind === 'vote') this.#ttlMs = answer.granted ? (answer.ttlMs ?? null) : null;
    if (answer.kind === 'released') this.#ttlMs = null;
    return outcome;
  }

  async #runRepeatable<T>(
    context: SessionContext,
    vote: HeldVote,
    timeoutMs: number,
    run: Run<T>,
  ): Promise<T> {
    const first = run(context);
    const settled = first.then(
      () => null,
      () => null,
    );
    let timer: NodeJS.Timeout | undefined;
    const reconnected = new Promise<readonly [Connection, Connection] | null>((resolve) => {
      const begin = (): void => resolve(this.#reconnect(context, vote).catch(() => null));
      timer = setTimeout(begin, probeAfterMs(timeoutMs));
    });
    let moved: SessionContext | null = null;
    try {
      const pair = await Promise.race([settled, reconnected]);
      // From here on the old connection's answer must wait, or the core could send a change on it.
      if (pair !== null) moved = await this.#transfer(context, vote, ...pair);
    } finally {
      clearTimeout(timer);
      this.cancel();
    }
    return moved === null ? first : run(moved);
  }

  /** Returns two new connections as soon as a cut has ended. Null if there was no cut. */
  async #reconnect(context: SessionContext, vote: HeldVote): Promise<[Connection, Connection] | null> {
    const target = parseTarget(context.conninfo);
    if (isSocketHost(target.host)) return null;
    this.#probing = new AbortController();
    const { signal } = this.#probing;
    if (!(await untilCutEnds(target, probeEveryMs(vote), signal)) || signal.aborted) return null;
    this.isMoving = true;
    const connect = async (): Promise<Connection> => {
      const connection = await this.#host.connect();
      if (signal.aborted) discardClient(connection.client);
      else this.#spares.add(connection.client);
      return connection;
    };
    return Promise.all([connect(), connect()]);
  }

  /** Returns the session's new context, or null if the vote stays on the old connection. */
  async #transfer(
    context: SessionContext,
    vote: HeldVote,
    next: Connection,
    helper: Connection,
  ): Promise<SessionContext | null> {
    const leaving = { client: context.client, hasEnded: false };
    this.#leaving = leaving;
    // If the helper fails, the old connection may still answer.
    const result = await transferVote(vote, next, helper.client).catch(() => 'kept');
    this.#leaving = null;
    if (result === 'kept' && !leaving.hasEnded) return null;
    // `next` is no spare any more if the session was closed meanwhile.
    if (result !== 'moved' || !this.#spares.delete(next.client)) throw voteLost();
    this.#backend = next.backend;
    const moved = { ...context, client: next.client, backendPid: next.backend.pid };
    this.#host.adopt(moved);
    discardClient(context.client);
    return moved;
  }
}
