/**
 * Gives the local server the TCP keepalives that nobody has set. They go to the top of postgresql.conf, so that any value of
 * the operator's overrides them, also a later one.
 */
import { constants } from 'node:fs';
import { access, readFile, stat } from 'node:fs/promises';
import type pg from 'pg';
import { queryRows } from '../../postgres/registry/cluster-settings.js';
import { settingLine } from '../../process/configuration-change.js';
import type { DataDirectory } from '../../process/data-directory.js';
import { rewriteFileAsync } from '../../process/files/durable-async.js';
import { serverKeepalives } from '../../settings/keepalives.js';
import { messageOf } from '../../text/error-text.js';

const heading = '# pgkeeper: these end the sessions of a lost host. Any later line overrides them.';

const stateSql = `select array(select name from pg_settings where name = any($1) and source = 'default') as unset,
  array(select setting from pg_settings where name in ('hba_file', 'ident_file')) as "ruleFiles",
  extract(epoch from pg_conf_load_time())::float8 * 1000 as "loadedMs"`;

interface State {
  readonly unset: readonly string[];
  readonly ruleFiles: readonly string[];
  readonly loadedMs: number;
}

export class KeepalivesNotWritten extends Error {}

/** Returns the names that it has written. The server must then reload. */
export async function addDefaultKeepalives(
  client: pg.Client,
  directory: () => DataDirectory,
): Promise<readonly string[]> {
  const [state] = await queryRows<State>(client, stateSql, [Object.keys(serverKeepalives)]);
  // Elsewhere, PostgreSQL may refuse to start with these settings.
  if (state === undefined || state.unset.length === 0 || process.platform !== 'linux') return [];
  const missing = Object.entries(serverKeepalives).filter(([name]) => state.unset.includes(name));
  const lines = missing.map(([name, value]) => settingLine(name, value));
  await prependLines(directory(), lines, state).catch((error: unknown) => {
    throw new KeepalivesNotWritten(
      `a lost host can keep its locks for hours, because the worker could not set TCP keepalives: ${messageOf(error)}; add these lines to postgresql.conf, and reload: ${lines.join(', ')}`,
    );
  });
  return missing.map(([name]) => name);
}

async function prependLines(
  { configFile, contents }: DataDirectory,
  lines: readonly string[],
  { ruleFiles, loadedMs }: State,
): Promise<void> {
  // The operator may have made the file read-only.
  await access(configFile, constants.W_OK);
  const text = await readFile(configFile);
  for (const path of new Set([...contents.entries.map((one) => one.path), ...ruleFiles, configFile]))
    if (((await stat(path).catch(() => null))?.mtimeMs ?? 0) > loadedMs)
      throw new Error(`it waits for a reload, which would also apply your last change of ${path}`);
  const added = Buffer.from(`${[heading, ...lines].join('\n')}\n\n`);
  await rewriteFileAsync(configFile, Buffer.concat([added, text]));
}
