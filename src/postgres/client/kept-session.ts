/**
 * A session for work that is repeated every few seconds. It stays open between uses, because each new
 * connection starts a server process and log_connections would flood the log. It allows one use at a time.
 */
import type pg from 'pg';
import { discardClient, type OpenOptions, openClient } from './connect.js';
import { preparesQueries } from './prepared.js';

export class KeptSession {
  readonly #applicationName: string;
  readonly #options: Pick<OpenOptions, 'adminConsole'>;
  #conninfo = '';
  #client: pg.Client | null = null;

  constructor(applicationName: string, options: Pick<OpenOptions, 'adminConsole'> = {}) {
    this.#options = options;
    this.#applicationName = applicationName;
  }

  /**
   * Runs `work`, and first connects if there is no session for this conninfo. Throws if connecting takes
   * longer than `timeoutMs`. If `work` throws, the session is closed and the error is passed on.
   */
  async run<T>(conninfo: string, timeoutMs: number, work: (client: pg.Client) => Promise<T>): Promise<T> {
    if (this.#conninfo !== conninfo) this.end();
    const client = this.#client ?? (await this.#open(conninfo, timeoutMs));
    try {
      return await work(client);
    } catch (error) {
      this.#giveUp(client);
      throw error;
    }
  }

  /** That of the open session, or null. */
  get conninfo(): string | null {
    return this.#client === null ? null : this.#conninfo;
  }

  /** Replaces the session. Throws if the server accepts no new one. */
  async reconnect(conninfo: string, timeoutMs: number): Promise<void> {
    this.end();
    await this.#open(conninfo, timeoutMs);
  }

  end(): void {
    if (this.#client !== null) this.#giveUp(this.#client);
  }

  async #open(conninfo: string, timeoutMs: number): Promise<pg.Client> {
    const client = await openClient(conninfo, {
      ...this.#options,
      applicationName: this.#applicationName,
      connectTimeoutMs: timeoutMs,
      // It would keep a WAL sender from the sessions that hold votes.
      whenFull: 'fail',
    });
    // Forget a session that the server has ended, so that the next use reconnects instead of failing.
    client.once('end', () => this.#forget(client));
    this.#conninfo = conninfo;
    this.#client = client;
    return preparesQueries(client);
  }

  #giveUp(client: pg.Client): void {
    this.#forget(client);
    // `end` sends the Terminate message. Without it, the server logs a reset connection.
    client.end().catch(() => undefined);
    discardClient(client);
  }

  #forget(client: pg.Client): void {
    if (this.#client === client) this.#client = null;
  }
}
