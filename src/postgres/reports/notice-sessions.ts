/**
 * Shows one fact on some servers, as the application_name of a session on each. That needs no write, and it
 * works while the local server is down.
 */
import { queryWithTimeout } from '../client/connect.js';
import { KeptSession } from '../client/kept-session.js';

const timeoutMs = 3000;

export class NoticeSessions {
  readonly #conninfos: () => readonly string[];
  /** By conninfo. */
  readonly #sessions = new Map<string, KeptSession>();
  readonly #busy = new Set<KeptSession>();
  #notice: string | null = null;

  constructor(conninfos: () => readonly string[]) {
    this.#conninfos = conninfos;
  }

  /** Call it regularly: it opens lost sessions again. Null ends all sessions. `comment` must be one line. Never rejects. */
  async show(notice: string | null, comment = ''): Promise<void> {
    if (notice !== this.#notice) {
      for (const session of this.#sessions.values()) session.end();
      this.#sessions.clear();
      this.#notice = notice;
    }
    const sql = comment === '' ? 'select' : `select -- ${comment}`;
    if (notice !== null) await Promise.all(this.#conninfos().map((one) => this.#keepOpen(one, notice, sql)));
  }

  async #keepOpen(conninfo: string, notice: string, sql: string): Promise<void> {
    const session = this.#sessions.get(conninfo) ?? new KeptSession(notice);
    this.#sessions.set(conninfo, session);
    if (this.#busy.has(session)) return;
    this.#busy.add(session);
    await session
      .run(conninfo, timeoutMs, (client) => queryWithTimeout(client, sql, [], timeoutMs))
      .catch(() => undefined);
    this.#busy.delete(session);
    // The notice ended while the session was being opened.
    if (this.#sessions.get(conninfo) !== session) session.end();
  }
}
