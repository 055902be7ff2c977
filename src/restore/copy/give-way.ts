/** When a scheduled restore test gives way to the cluster. It sees one commit on the master every second. Pure. */
import type { CommitProbe } from '../../backup/sql/restore-tests.js';

/** A commit is slow if it takes this much longer than the fastest one of the test. */
const slowMs = 100;
const window = 7;
const maxSlow = 4;
/** A standby must have flushed the WAL of this many probes ago. */
const lagProbes = 5;

export class GiveWay {
  #fastestMs = Number.POSITIVE_INFINITY;
  #recent: readonly CommitProbe[] = [];

  /** The position that every standby should have. */
  get expectedLsn(): string {
    return this.#recent.at(-lagProbes)?.lsn ?? '0/0';
  }

  /** Why the test must end, or null. */
  judge(probe: CommitProbe): string | null {
    this.#fastestMs = Math.min(this.#fastestMs, probe.commitMs);
    this.#recent = [...this.#recent, probe].slice(-window);
    if (probe.behind.length > 0) return `${probe.behind.join(', ')} did not keep up with the master`;
    const slow = this.#recent.filter(({ commitMs }) => commitMs > this.#fastestMs + slowMs);
    return slow.length > maxSlow ? `the master's commits were slow (${Math.round(probe.commitMs)} ms)` : null;
  }
}
