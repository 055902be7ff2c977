/**
 * The five settings of which a standby needs at least as much as its master. When the master raises one, the
 * standby pauses replay, shuts down as soon as replay is resumed, and does not start again with its old
 * value.
 */
import { join } from 'node:path';
import { limitDefaults } from '../core/formats/postgres-versions.js';
import type { Note } from '../core/model/reasons.js';
import { parseInteger } from '../text/setting-values.js';
import { changeConfiguration } from './configuration-change.js';
import { type ControlFile, limitNames, readControlFile, readIdentity } from './control-file.js';
import { readDataMajor } from './data-version.js';
import { unknownControlFormat } from './readable-formats.js';
import { configuredSettings } from './start-configuration.js';

export const standbyLimits = limitNames;

export interface MasterLimit {
  readonly name: string;
  readonly value: number;
  /** PostgreSQL's default. */
  readonly initial: number;
}

/** The master's limits in a pg_control of the data in `dataDirectory`. */
export function masterLimits({ limits }: ControlFile, dataDirectory: string): readonly MasterLimit[] {
  const defaults = limitDefaults(readDataMajor(dataDirectory));
  return limits.map(({ name, value }) => ({ name, value, initial: defaults[name] }));
}

/**
 * Raises each limit that is below the master's value. Replay stores the master's values in pg_control before
 * it checks them. Returns what to log, or null if nothing was changed.
 */
export function raiseLimits(dataDirectory: string): Note | null {
  // The server's own error says better what is missing or damaged.
  if (readIdentity(dataDirectory).systemIdentifier === null) return null;
  // The server starts unless a limit is too low, and then its error names the value that it needs.
  if (unknownControlFormat(dataDirectory) !== null) return null;
  const setting = configuredSettings(dataDirectory);
  const tooLow = masterLimits(readControlFile(dataDirectory), dataDirectory)
    .map(({ name, initial, value }) => ({
      name,
      present: parseInteger(setting(name) ?? '') ?? initial,
      needed: value,
    }))
    .filter(({ present, needed }) => present < needed);
  if (tooLow.length === 0) return null;
  changeConfiguration(
    join(dataDirectory, 'postgresql.auto.conf'),
    Object.fromEntries(tooLow.map(({ name, needed }) => [name, String(needed)])),
  );
  const now = configuredSettings(dataDirectory);
  const stuck = tooLow.find(({ name, needed }) => now(name) !== String(needed));
  if (stuck !== undefined)
    throw new Error(
      `${stuck.name} must be at least ${stuck.needed}, as on the master, but the server's command line sets it to ${stuck.present}; start the server by hand without that option`,
    );
  const changes = tooLow.map(({ name, present, needed }) => `${name} from ${present} to ${needed}`);
  return { code: 'limits-raised', details: { changes: changes.join(', ') } };
}
