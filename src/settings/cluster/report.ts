/**
 * A worker's answer to `pgkeeper set`. A standby cannot write to a table, so the answer is a file in the data
 * directory, which the command reads through the server.
 */

export const reportFileName = 'pgkeeper.set.json';

export interface Timing {
  readonly keepaliveTimeMs: number;
  readonly keepaliveCount: number;
  readonly leaseTtlMs: number;
}

export interface Verdict {
  readonly problems: readonly string[];
  /** What the worker would run with. Null if there are problems. */
  readonly timing: Timing | null;
  /** Why the worker cannot pause each pool of `proxy-config` that the change names, or null. */
  readonly pools?: Readonly<Record<string, string | null>>;
}

export interface SetReport {
  /** A copy of a data directory has the report of its source. */
  readonly node: string;
  readonly trial: (Verdict & { readonly id: string }) | null;
  /** For each setting, the time of the change that the server's files have. */
  readonly applied: Readonly<Record<string, string>>;
  /** For each setting that a later line overrides, the place of that line. */
  readonly overridden: Readonly<Record<string, string>>;
  /** Why the other changes are not applied. */
  readonly problems: readonly string[];
  /** `pgkeeper hba` of 0.9.0 refuses a worker without it. */
  readonly knowsHba?: true;
  /** Missing in the report of a worker before 0.10.0, which does not fetch the HTTP token. */
  readonly keepsToken?: true;
}

/** Null if the text is no report of this node. */
export function parseReport<Report extends { readonly node: string } = SetReport>(
  text: string | null,
  node: string,
): Report | null {
  try {
    const report = JSON.parse(text ?? '') as Report;
    return report.node === node ? report : null;
  } catch {
    return null;
  }
}
