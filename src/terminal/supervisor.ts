/**
 * `pgkeeper run` starts `join` as a child process with an IPC channel. The child reports its failure there as data,
 * and prints no plan and no advice that is meant for a person at a terminal.
 */
import type { FailureCode } from './exit-codes.js';

export interface ReportedFailure {
  readonly code: FailureCode | null;
  /** The message and the hints, on one line. */
  readonly why: string;
}

/** The channel alone proves nothing, because any Node.js program that forks this one opens it. */
export const supervisedVariable = 'PGKEEPER_SUPERVISED';

/** Tells the worker that `run` has started the node with its former options. */
export const refusedOptionVariable = 'PGKEEPER_REFUSED_OPTION';

export const isSupervised = (): boolean => process.connected === true && supervisedVariable in process.env;

export function reportToSupervisor(lines: readonly string[], code: FailureCode | null): void {
  const failure: ReportedFailure = { code, why: lines.join(' ').replace(/\s*\n\s*/g, ' ') };
  process.send?.(failure);
}

/** The flags of `init` and `join` that `run` lacks. */
const lackedFlags =
  `accept-losses async backup before-xid clone-command cluster dbname delay dry-run force from from-patroni json
  no-password no-service password replica replication-host restart target-lsn target-name target-timeline timeout
  upstream username witness node-only pooler repository reuse-repository s3-ca-file s3-endpoint s3-region s3-uri-style
  secrets-file accept-other-collation`.split(/\s+/);

/** Leaves out the hints that the user of `run` cannot follow. A hint that gives a whole command stays. */
export function hintsForRun(hints: readonly string[]): readonly string[] {
  const lacked = new RegExp(`(?<!pgkeeper [a-z]+ [^.]*)--(${lackedFlags.join('|')})(?![\\w-])`);
  return hints.filter((hint) => !lacked.test(hint));
}
