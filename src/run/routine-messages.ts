/**
 * PostgreSQL logs some of pgkeeper's routine steps as WARNING or FATAL, and no setting changes that for them alone. Such
 * a line gets the level LOG and its reason. The same message with another cause stays as it is. Pure.
 */

/** The process id is that of the default log_line_prefix. */
const entry = /^(.*?\[(\d+)\].*?)\b(LOG|WARNING|FATAL): {2}(.*)$/;
/** The statement with which a worker proves that commits wait. */
const testCommit =
  /\[(\d+)\][^[\n]*STATEMENT: {2}set synchronous_commit = on; select pg_logical_emit_message\(true, 'pgkeeper', 'marker'\)$/gm;
const subjects =
  /administrator command|database system is|WAL receiver process|started streaming|received SIGHUP/;
const longestLine = 1000;

export class RoutineMessages {
  #isFirstStart: boolean;
  #restartsReceiver = false;
  readonly #testSessions = new Set<string>();

  constructor(isFirstStart: boolean) {
    this.#isFirstStart = isFirstStart;
  }

  /** `following` is the text after `lines`. */
  relabel(lines: string, following: string): string {
    if (!subjects.test(lines)) return lines;
    for (const [, pid = ''] of (lines + following).matchAll(testCommit)) this.#testSessions.add(pid);
    return lines.replace(/^.+$/gm, (line) => {
      const [, prefix, pid = '', level, message = ''] = (line.length < longestLine && entry.exec(line)) || [];
      if (level === 'LOG') this.#notice(message);
      const reason = level === 'LOG' ? null : this.#reasonFor(pid, message);
      return reason === null ? line : `${prefix}LOG:  ${message} (pgkeeper: ${reason})`;
    });
  }

  #notice(message: string): void {
    // A client that came before the server was ready may be refused after that, so the first start ends with `run`'s reload.
    if (message.startsWith('received SIGHUP')) this.#isFirstStart = false;
    if (message.startsWith('started streaming')) this.#restartsReceiver = false;
    if (message === 'WAL receiver process shutdown requested') this.#restartsReceiver = true;
  }

  #reasonFor(pid: string, message: string): string | null {
    if (
      this.#isFirstStart &&
      /^the database system is (starting up|not yet accepting connections)$/.test(message)
    )
      return 'the new node is not ready yet';
    if (!message.endsWith('due to administrator command')) return null;
    if (this.#restartsReceiver && message.startsWith('terminating walreceiver'))
      return 'it starts again with its new settings';
    if (!this.#testSessions.has(pid)) return null;
    if (message.startsWith('terminating')) this.#testSessions.delete(pid);
    return "this was the worker's test commit, which has no data";
  }
}
