/**
 * The settings of a cluster's archive, backups, alerts and hosts. `init` writes them into postgresql.conf, which a
 * backup of Debian's layout lacks. So the worker records them with the formats before each backup.
 */
import { join } from 'node:path';
import { readFileOrEmpty } from './read-file-or-empty.js';

type Values = Readonly<Record<string, string>>;

const names = [
  ...['archive_mode', 'archive_command', 'archive_library', 'archive_timeout'],
  ...'backup_command clone_command restore_test_every event_command event_mode host_setup http_listen'
    .split(' ')
    .map((name) => `pg_keeper.${name}`),
];

export function setupSettings(values: Iterable<readonly [string, unknown]>): Values {
  return Object.fromEntries(
    [...values].flatMap(([name, value]) =>
      names.includes(name) && typeof value === 'string' ? [[name, value]] : [],
    ),
  );
}

/** A backup from before release 0.9.0 has none. */
export function recordedSetupSettings(folder: string): Values {
  const text = readFileOrEmpty(join(folder, 'pgkeeper.formats.json'));
  return text === '' ? {} : setupSettings(Object.entries(JSON.parse(text) as object));
}
