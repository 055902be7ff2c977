/** A worker's answer to `pgkeeper hba`. Like the answer to `pgkeeper set`, it is a file in the data directory. */

export const hbaReportFileName = 'pgkeeper.hba.json';

export interface HbaVerdict {
  /** Errors in the rules, or on this host. */
  readonly problems: readonly string[];
  /** The logins of workers and WAL receivers that the rules would break. */
  readonly lockouts: readonly string[];
  readonly warnings: readonly string[];
}

export interface HbaReport {
  readonly node: string;
  readonly trial: (HbaVerdict & { readonly setAt: string }) | null;
  /** The time of the rules that the server has loaded. */
  readonly applied: string | null;
  /** The place of a line of the node's own that stands above the shared rules. */
  readonly overriddenBy: string | null;
  /** Why the stored rules are not applied. */
  readonly problems: readonly string[];
}
