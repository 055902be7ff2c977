/**
 * A client that writes continuously and records which server acknowledged each write, and when. Given several
 * servers, it writes to the writable one, like a multi-host conninfo with target_session_attrs=read-write.
 * Given one server, it stays there, which exposes any acknowledgement by a deposed master.
 */
import { setTimeout as delay } from 'node:timers/promises';
import pg from 'pg';
import { discardClient } from '../postgres/client/connect.js';
import type { TestServer } from './server.js';

export interface Acknowledged {
  readonly id: number;
  readonly server: string;
  /**
   * Start time of the acknowledging server. A deposed master can become master again only after a restart.
   */
  readonly serverStart: string;
  /** When the write was sent and its acknowledgement seen, performance.now(). */
  readonly sentAt: number;
  readonly at: number;
}

export type WriteTarget = Pick<TestServer, 'name' | 'host' | 'port'>;

export interface WriterOptions {
  readonly servers: readonly WriteTarget[];
  /** Separates the ids of several writers. */
  readonly number: number;
  /** Pause between writes, ms. */
  readonly pauseMs: number;
  /** Pause between checks of whether a server is writable, ms. */
  readonly pollMs?: number;
  /**
   * The writer leaves a server that acknowledges nothing for this long, like tcp_user_timeout or a statement
   * timeout.
   */
  readonly maxWaitMs?: number;
  /** The same for a login, and for the check of whether a server is writable. */
  readonly connectTimeoutMs?: number;
  /**
   * Multiplies both pauses, except after `hurry` and at the start of a session. A write costs CPU time on
   * every server, and only the writes around a fault can expose one.
   */
  readonly slowdown?: number;
}

export const writesTable = 'pgkeeper_writes';
const idsPerWriter = 100_000_000;
/**
 * Pause after a failed connection. Every attempt forks a process, which would keep a stopping server busy.
 */
const refusedPauseMs = 200;
const defaults = { pollMs: 10, maxWaitMs: 1000, connectTimeoutMs: 1000, slowdown: 1 };
/** The length of the full pace after `hurry`. */
const hurryMs = 1000;

export async function createWritesTable(server: TestServer): Promise<void> {
  await server.query(
    `create table if not exists ${writesTable} (id bigint primary key, written_at timestamptz not null default clock_timestamp())`,
  );
}

interface Session {
  readonly server: WriteTarget;
  readonly serverStart: string;
  readonly client: pg.Client;
}

export class Writer {
  readonly acknowledged: Acknowledged[] = [];
  readonly #options: Required<WriterOptions>;
  readonly #servers: WriteTarget[];
  #next: number;
  #stopped = false;
  #hurriesUntil = 0;
  #sessions = new Set<pg.Client>();
  #done: Promise<void> | null = null;

  constructor(options: WriterOptions) {
    this.#options = { ...defaults, ...options };
    this.#servers = [...options.servers];
    this.#next = options.number * idsPerWriter;
  }

  start(): void {
    this.#done ??= this.#run();
  }

  /** Includes `server` in future searches for the master. */
  add(server: WriteTarget): void {
    this.#servers.push(server);
  }

  /** Works at full pace for the next `ms`. */
  hurry(ms = hurryMs): void {
    this.#hurriesUntil = Math.max(this.#hurriesUntil, performance.now() + ms);
  }

  /** Ends the effect of `hurry`. */
  relax(): void {
    this.#hurriesUntil = 0;
  }

  #pause(ms: number): Promise<void> {
    return delay(performance.now() < this.#hurriesUntil ? ms : ms * this.#options.slowdown);
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    for (const client of this.#sessions) discardClient(client);
    await this.#done;
  }

  /** The first write acknowledged after `since` by a server other than `except`; null = none yet. */
  firstSince(since: number, except: string | null = null): Acknowledged | null {
    const earlier = this.acknowledged.findLastIndex(({ at }) => at <= since);
    return this.acknowledged.slice(earlier + 1).find(({ server }) => server !== except) ?? null;
  }

  async #run(): Promise<void> {
    while (!this.#stopped) {
      const session = await this.#findMaster();
      if (session === null) return;
      this.hurry();
      try {
        await this.#write(session);
      } catch {
        // The outcome of this write is unknown. Only acknowledged writes are counted.
      } finally {
        this.#close(session.client);
      }
    }
  }

  async #write({ server, serverStart, client }: Session): Promise<void> {
    while (!this.#stopped) {
      const id = this.#next++;
      const sentAt = performance.now();
      await withTimeout(
        client.query(`insert into ${writesTable} (id) values ($1)`, [id]),
        this.#options.maxWaitMs,
      );
      this.acknowledged.push({ id, server: server.name, serverStart, sentAt, at: performance.now() });
      await this.#pause(this.#options.pauseMs);
    }
  }

  /** Polls all servers in parallel, and returns a session on the first writable one. */
  #findMaster(): Promise<Session | null> {
    const servers = [...this.#servers];
    return new Promise((resolve) => {
      let left = servers.length;
      let found = false;
      const isOver = () => found || this.#stopped;
      for (const server of servers) {
        void this.#watch(server, isOver).then((session) => {
          left -= 1;
          if (session !== null && !found) {
            found = true;
            resolve(session);
          } else if (session !== null) this.#close(session.client);
          if (left === 0 && !found) resolve(null);
        });
      }
    });
  }

  async #watch(server: WriteTarget, isOver: () => boolean): Promise<Session | null> {
    while (!isOver()) {
      const client = this.#newClient(server);
      try {
        await client.connect();
        while (!isOver()) {
          const { rows } = await withTimeout(
            client.query<{ writable: boolean; start: string }>(
              'select not pg_is_in_recovery() as writable, pg_postmaster_start_time()::text as start',
            ),
            this.#options.connectTimeoutMs,
          );
          if (rows[0]?.writable === true) return { server, serverStart: rows[0].start, client };
          await this.#pause(this.#options.pollMs);
        }
      } catch {
        // The connection was refused, lost or timed out. Retry.
      }
      this.#close(client);
      if (!isOver()) await delay(refusedPauseMs);
    }
    return null;
  }

  #newClient(server: WriteTarget): pg.Client {
    const client = new pg.Client({
      host: server.host,
      port: server.port,
      user: 'postgres',
      database: 'postgres',
      connectionTimeoutMillis: this.#options.connectTimeoutMs,
      application_name: 'writer',
    });
    client.on('error', () => undefined);
    this.#sessions.add(client);
    return client;
  }

  #close(client: pg.Client): void {
    this.#sessions.delete(client);
    discardClient(client);
  }
}

function withTimeout<T>(promise: Promise<T>, timeoutMs: number): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(new Error(`no answer in ${timeoutMs} ms`)), timeoutMs);
    void promise.then(resolve, reject).then(() => clearTimeout(timer));
  });
}

export interface WriteAudit {
  readonly acknowledged: number;
  /** Ids that were acknowledged but are missing on the audited server. */
  readonly lost: readonly number[];
  /** For how long two servers acknowledged at the same time, ms; 0 = never. */
  readonly overlapMs: number;
}

/** Checks that every acknowledged row is on `server`, and measures any overlap between masters. */
export async function auditWrites(writers: readonly Writer[], server: TestServer): Promise<WriteAudit> {
  const all = writers.flatMap((writer) => writer.acknowledged);
  return { acknowledged: all.length, lost: await auditRows(all, server), overlapMs: overlapOf(all) };
}

/** Returns the ids of the acknowledged rows that are missing on `server`. */
export async function auditRows(
  acknowledged: readonly Pick<Acknowledged, 'id'>[],
  server: TestServer,
): Promise<readonly number[]> {
  const rows = await server.query<{ id: string }>(`select id from ${writesTable}`);
  const present = new Set(rows.map(({ id }) => Number(id)));
  return acknowledged.map(({ id }) => id).filter((id) => !present.has(id));
}

/**
 * Measures how long a deposed master kept writing: from its successor's first acknowledgement to its own last
 * write. A restarted server counts as a different one. A write happens between its sending and its
 * acknowledgement, and normally counts at the acknowledgement. If `missing` (the rows that the final master
 * lacks) is given, all other rows count at their sending. The final master received those before its
 * promotion, however late a frozen server acknowledged them.
 */
export function overlapOf(all: readonly Acknowledged[], missing: ReadonlySet<number> | null = null): number {
  const terms = new Map<string, { readonly server: string; first: number; last: number }>();
  // Sort by send time, because a frozen server may acknowledge its last write after its successor has begun
  // writing.
  for (const { id, server, serverStart, sentAt, at } of [...all].sort((a, b) => a.sentAt - b.sentAt)) {
    const written = missing === null || missing.has(id) ? at : sentAt;
    const term = terms.get(`${server} ${serverStart}`);
    if (term === undefined) terms.set(`${server} ${serverStart}`, { server, first: at, last: written });
    else {
      term.first = Math.min(term.first, at);
      term.last = Math.max(term.last, written);
    }
  }
  const inOrder = [...terms.values()];
  const overlaps = inOrder.flatMap((next, i) =>
    inOrder
      .slice(0, i)
      .filter(({ server }) => server !== next.server)
      .map(({ last }) => last - next.first),
  );
  return Math.max(0, ...overlaps);
}
