/** Settings with which the copy would not start, or could not be reached by the other nodes. */
import { existsSync } from 'node:fs';
import { isIP } from 'node:net';
import { join } from 'node:path';
import { isLoopback } from '../../core/formats/conninfo-rules.js';
import { lastValue } from '../../process/configuration-file.js';
import { refused } from '../../terminal/exit-codes.js';
import type { CloneTarget } from './target.js';

/** A setting of the source. */
export interface SourceSetting<T> {
  readonly name: string;
  readonly value: T;
  /** PostgreSQL's built-in default. */
  readonly initial: T;
  /** The value is in the source's postgresql.auto.conf, which is copied with the data. */
  readonly copied: boolean;
}

export type Limit = SourceSetting<number>;

/** What the copy is started with. */
export interface CopyConfiguration {
  readonly target: Pick<CloneTarget, 'dataDirectory' | 'entries'>;
  /** What --set puts into postgresql.auto.conf. */
  readonly set: Readonly<Record<string, string>>;
  /** The local configuration is kept, and the source's is not copied. */
  readonly keeps: boolean;
}

function valueOnCopy<T>(
  { name, value, initial, copied }: SourceSetting<T>,
  { target, set, keeps }: CopyConfiguration,
): string {
  const hasAutoConf = existsSync(join(target.dataDirectory, 'postgresql.auto.conf'));
  const comesAlong = !keeps || (copied && !hasAutoConf);
  return set[name] ?? (comesAlong ? String(value) : (lastValue(target.entries, name) ?? String(initial)));
}

/** A standby needs at least the master's value for each of these limits. */
export function refuseLowLimits(limits: readonly Limit[], copy: CopyConfiguration): void {
  const low = limits.flatMap((limit) => {
    const { name, value } = limit;
    const own = valueOnCopy(limit, copy);
    return Number(own) < value ? [{ name, value, own }] : [];
  });
  if (low.length === 0) return;
  throw refused(
    `a standby does not start with lower limits than its master: ${low.map(({ name, value, own }) => `${name} is ${own} here and ${value} there`).join(', ')}`,
    [`Add ${low.map(({ name, value }) => `--set ${name}=${value}`).join(' ')}`],
  );
}

const everywhere: ReadonlySet<string> = new Set(['*', '0.0.0.0', '::']);

/**
 * Refuses a listen_addresses under which the other nodes could not reach the copy. `address` is this host as
 * the source sees it, or null if unknown. Host names are accepted without being resolved.
 */
export function checkListenAddresses(
  listening: SourceSetting<string>,
  address: string | null,
  copy: CopyConfiguration,
): void {
  const own = valueOnCopy(listening, copy);
  const isReachable = own
    .split(',')
    .map((host) => host.trim())
    .some((host) => {
      if (everywhere.has(host)) return true;
      if (isLoopback(host)) return address !== null && isLoopback(address);
      return address === null || isIP(host) === 0 || host === address;
    });
  if (isReachable) return;
  throw refused(
    `the other nodes could not reach this one${address === null ? '' : ` at ${address}`}: its listen_addresses would be '${own}'`,
    ["Add --set listen_addresses='*', or correct it in the configuration here."],
  );
}
