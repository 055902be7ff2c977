/** A host's answer to `pgkeeper upgrade --check`. The command reads it through the server, as a file. */
import type { UpgradePlan } from '../../postgres/registry/upgrade.js';
import type { Archive } from './private-server.js';

export const reportName = 'pgkeeper.upgrade.json';

/** The worker passes the input to the process of the check in this variable, because it may hold a password. */
export const checkInputVariable = 'PGKEEPER_UPGRADE_CHECK';

export interface CheckInput {
  readonly id: string;
  readonly plan: UpgradePlan;
  readonly node: string;
  readonly dataDirectory: string;
  readonly ownConninfo: string;
  readonly masterConninfo: string | null;
  readonly cloneCommand: string;
  /** The flag or variable that sets bin_directory for the worker, or null. */
  readonly binDirectoryFrom: string | null;
}

export interface Findings {
  /** Each of these stops the upgrade. */
  readonly problems: readonly string[];
  readonly warnings: readonly string[];
  /** In short, the warnings that stop the upgrade without --accept-data-loss. A worker of 0.9.0 reports none. */
  readonly losses?: readonly string[];
}

export interface HostReport extends Findings {
  readonly id: string;
  readonly node: string;
  /** The version of the new programs. */
  readonly version?: string;
  readonly archive?: Archive;
  /** `pgkeeper upgrade` of 0.9.0 refuses a worker without it. */
  readonly provesLinks?: boolean;
  /** The settings that read backups or WAL of the old version, with their values. */
  readonly readers?: Readonly<Record<string, string>>;
}

/** A report and a journal are read through a server, which returns the first megabyte. */
const maxBytes = 200_000;

/** Cuts the longest messages, if all of them together are too long. */
export function truncateMessages(messages: readonly string[]): readonly string[] {
  const ending = ' ... (cut short)';
  let result = messages;
  for (let max = maxBytes; Buffer.byteLength(JSON.stringify(result)) > maxBytes; max >>= 1) {
    // A command that is cut in the middle could do something else.
    const cut = (text: string): string => text.slice(0, max).replace(/\n.*$/, '\n --') + ending;
    if (max < 500)
      return [...truncateMessages(result.slice(0, result.length >> 1)), `more messages${ending}`];
    result = messages.map((text) => (text.length > max ? cut(text) : text));
  }
  return result;
}

export function joinFindings(all: readonly Partial<Findings>[]): Required<Findings> {
  return {
    problems: all.flatMap(({ problems = [] }) => problems),
    warnings: all.flatMap(({ warnings = [] }) => warnings),
    losses: all.flatMap(({ losses = [] }) => losses),
  };
}
