/**
 * The settings that decide what values and queries mean. With another lc_monetary, for example, 12.34 is read as 1234.
 * A backup of Debian's layout has no postgresql.conf, so the worker records them in the data directory before each backup.
 */
import { join } from 'node:path';
import { replaceFileAsync } from './files/durable-async.js';
import { readFileOrEmpty } from './read-file-or-empty.js';
import { setupSettings } from './setup-settings.js';
import { settingsOfServer } from './start-configuration.js';

type Values = Readonly<Record<string, string>>;

const fileName = 'pgkeeper.formats.json';

const names =
  `lc_monetary lc_numeric lc_time datestyle intervalstyle timezone timezone_abbreviations extra_float_digits
  bytea_output xmlbinary xmloption client_encoding default_text_search_config search_path standard_conforming_strings
  backslash_quote array_nulls transform_null_equals lo_compat_privileges gin_fuzzy_search_limit`.split(/\s+/);

export function formatSettings(values: Iterable<readonly [string, string]>): Values {
  return Object.fromEntries([...values].filter(([name]) => names.includes(name)));
}

export async function recordFormatSettings(dataDirectory: string): Promise<void> {
  const values = settingsOfServer(dataDirectory);
  const text = JSON.stringify({ ...formatSettings(values), ...setupSettings(values) });
  await replaceFileAsync(join(dataDirectory, fileName), text);
}

/** Null if the backup in `folder` has no record. */
export function recordedFormatSettings(folder: string): Values | null {
  const text = readFileOrEmpty(join(folder, fileName));
  return text === '' ? null : formatSettings(Object.entries(JSON.parse(text) as Values));
}
