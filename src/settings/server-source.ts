/**
 * Reads the settings from a running server: those in its configuration files, and those that only a session
 * shows. It uses one short session and changes nothing.
 */
import type pg from 'pg';
import { queryWithTimeout, withClient } from '../postgres/client/connect.js';
import { fileSettingNameSql } from '../postgres/client/file-settings.js';
import type { FileEntry } from '../process/configuration-file.js';
import { textOfBytes } from '../process/raw-text.js';
import { definitions, secretSettings } from './settings.js';
import type { SettingEntry } from './sources.js';

export interface ServerSettings {
  readonly lines: readonly FileEntry[];
  /**
   * Values that only the session shows. They were set on the server's command line or for the role, or the
   * role may not read the files.
   */
  readonly session: readonly SettingEntry[];
  /** null = this role may not see it. */
  readonly dataDirectory: string | null;
}

const insufficientPrivilege = '42501';

/** The server keeps the bytes of its files whatever the database's encoding is, so they must not be converted. */
export const bytesSql = (text: string): string =>
  `decode(replace(${text}, chr(92), repeat(chr(92), 2)), 'escape')`;

/** The value of the setting pg_keeper.`name`, where `name` is SQL. Null if this role may not see it. */
export const visibleSettingSql = (name: string): string =>
  `case when ${name} <> all('{${secretSettings}}') or pg_has_role('pg_read_all_settings', 'usage')
    then current_setting('pg_keeper.' || ${name}, true) end`;

export async function readServerSettings(conninfo: string, timeoutMs: number): Promise<ServerSettings> {
  return withClient(
    conninfo,
    {
      applicationName: 'pgkeeper settings',
      connectTimeoutMs: timeoutMs,
      whenFull: 'any-sender',
    },
    async (client) => {
      return await querySettings(client, timeoutMs);
    },
  );
}

export async function querySettings(client: pg.Client, timeoutMs: number): Promise<ServerSettings> {
  const lines = await formatLines(client, timeoutMs);
  const names = definitions.flatMap(({ name, aliases }) => [name, ...(aliases ?? [])]);
  const { rows } = await queryWithTimeout(
    client,
    `select n.name, ${bytesSql(visibleSettingSql('n.name'))} as bytes,
       case when pg_has_role('pg_read_all_settings', 'usage') then current_setting('data_directory', true) end as data_directory
     from unnest($1::text[]) as n(name)`,
    [names],
    timeoutMs,
  );
  const inFiles = new Set(lines.map((line) => line.name));
  const session = (rows as readonly { name: string; bytes: Buffer | null }[]).flatMap(({ name, bytes }) => {
    const text = bytes === null ? '' : textOfBytes(bytes);
    const definition = definitions.find((one) => one.name === name || one.aliases?.includes(name));
    if (text === '' || definition === undefined || inFiles.has(`pg_keeper.${name}`)) return [];
    return [{ name: definition.name, text, source: { kind: 'session' as const } }];
  });
  const dataDirectory = (rows[0] as { data_directory?: string | null } | undefined)?.data_directory ?? null;
  return { lines, session, dataDirectory };
}

/**
 * Every line whose name has a prefix, so that a misspelt prefix is found too. pg_settings does not have such
 * names. A role without the right to read pg_file_settings sees only the session's values.
 */
async function formatLines(client: pg.Client, timeoutMs: number): Promise<readonly FileEntry[]> {
  try {
    const { rows } = await queryWithTimeout(
      client,
      `select ${bytesSql(fileSettingNameSql)} as name, ${bytesSql("coalesce(setting, '')")} as value,
         ${bytesSql('sourcefile')} as path, sourceline as line
       from pg_file_settings where name like '%.%' order by seqno`,
      [],
      timeoutMs,
    );
    return (rows as readonly { name: Buffer; value: Buffer; path: Buffer; line: number }[]).map((row) => ({
      name: textOfBytes(row.name),
      value: textOfBytes(row.value),
      path: textOfBytes(row.path),
      line: row.line,
    }));
  } catch (error) {
    if ((error as { readonly code?: unknown }).code === insufficientPrivilege) return [];
    throw error;
  }
}
