/**
 * How `status` and `check` learn of a stalled or full disk on another host. While the trouble lasts, the
 * worker keeps a session on every node and puts the trouble into its application_name. That needs no write,
 * and it works while the local server is down.
 */
import { queryWithDeadline } from './connect.js';
import { KeptSession } from './kept-session.js';

export interface DiskTrouble {
  readonly kind: 'stalled' | 'full';
  /** 'data' includes pg_wal where both are on one file system. */
  readonly place: 'data' | 'wal';
}

/** The most serious comes first, because a session can show only one. */
const allTroubles: readonly DiskTrouble[] = [
  { kind: 'stalled', place: 'wal' },
  { kind: 'stalled', place: 'data' },
  { kind: 'full', place: 'wal' },
  { kind: 'full', place: 'data' },
];

const deadlineMs = 3000;

/** PostgreSQL cuts application_name at 63 bytes. Node names are ASCII. */
function noticeOf({ kind, place }: DiskTrouble, node: string): string {
  return `pgkeeper disk ${kind} ${place} ${node}`.slice(0, 63);
}

/** The most serious trouble that these application_names report for `node`. */
export function troubleIn(notices: readonly string[], node: string): DiskTrouble | null {
  return allTroubles.find((trouble) => notices.includes(noticeOf(trouble, node))) ?? null;
}

export class DiskNotices {
  readonly #node: string;
  readonly #conninfos: () => readonly string[];
  /** By conninfo. */
  readonly #sessions = new Map<string, KeptSession>();
  readonly #busy = new Set<KeptSession>();
  #notice: string | null = null;

  constructor(node: string, conninfos: () => readonly string[]) {
    this.#node = node;
    this.#conninfos = conninfos;
  }

  /** Call it regularly: it opens lost sessions again. Without troubles it ends all sessions. */
  show(troubles: readonly DiskTrouble[]): void {
    const notices = troubles.map((trouble) => noticeOf(trouble, this.#node));
    const worst = troubleIn(notices, this.#node);
    const notice = worst === null ? null : noticeOf(worst, this.#node);
    if (notice !== this.#notice) {
      for (const session of this.#sessions.values()) session.end();
      this.#sessions.clear();
      this.#notice = notice;
    }
    if (notice !== null) for (const conninfo of this.#conninfos()) void this.#keepOpen(conninfo, notice);
  }

  async #keepOpen(conninfo: string, notice: string): Promise<void> {
    const session = this.#sessions.get(conninfo) ?? new KeptSession(notice);
    this.#sessions.set(conninfo, session);
    if (this.#busy.has(session)) return;
    this.#busy.add(session);
    await session
      .run(conninfo, deadlineMs, (client) => queryWithDeadline(client, 'select', [], deadlineMs))
      .catch(() => undefined);
    this.#busy.delete(session);
    // The trouble ended while the session was being opened.
    if (this.#sessions.get(conninfo) !== session) session.end();
  }
}
