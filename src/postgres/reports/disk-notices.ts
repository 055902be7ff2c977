/**
 * How `status` and `check` learn of a stalled or full disk on another host. While the trouble lasts, the
 * worker shows it on every node (notice-sessions.ts).
 */
import { NoticeSessions } from './notice-sessions.js';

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

/** PostgreSQL cuts application_name at 63 bytes. Node names are ASCII. */
function noticeOf({ kind, place }: DiskTrouble, node: string): string {
  return `pgkeeper disk ${kind} ${place} ${node}`.slice(0, 63);
}

/** The most serious trouble that these application_names report for `node`. */
export function parseDiskNotice(notices: readonly string[], node: string): DiskTrouble | null {
  return allTroubles.find((trouble) => notices.includes(noticeOf(trouble, node))) ?? null;
}

export class DiskNotices {
  readonly #node: string;
  readonly #sessions: NoticeSessions;

  constructor(node: string, conninfos: () => readonly string[]) {
    this.#node = node;
    this.#sessions = new NoticeSessions(conninfos);
  }

  /** Call it regularly: it opens lost sessions again. Without troubles it ends all sessions. */
  show(troubles: readonly DiskTrouble[]): void {
    const notices = troubles.map((trouble) => noticeOf(trouble, this.#node));
    const worst = parseDiskNotice(notices, this.#node);
    void this.#sessions.show(worst === null ? null : noticeOf(worst, this.#node));
  }
}
