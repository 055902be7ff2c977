/** The settings as the worker logs them. */
import { formatHostPort } from '../core/formats/conninfo.js';
import type { Settings } from '../settings/settings.js';

/** Leaves out what may contain a password: conninfos and the text of commands. */
export function shownSettings(settings: Settings): Readonly<Record<string, unknown>> {
  const isSet = (value: unknown, key: string) => (key.endsWith('Command') ? value !== '' : value);
  const pgbouncer = settings.pgbouncer.map(formatHostPort);
  return Object.fromEntries(
    Object.entries({ ...settings, pgbouncer })
      .filter(([key]) => key !== 'ownConninfo')
      .map(([key, value]) => [key, isSet(value, key)]),
  );
}
