/** Finds and reads the file that pgBackRest takes beside a server: on this host, or through a node's server. */
import { createHash } from 'node:crypto';
import { existsSync, readdirSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import type pg from 'pg';
import { queryRows } from '../../postgres/registry/cluster-settings.js';
import { withRightsOf } from '../../process/change-user.js';
import { hasCode, type Ids } from '../../process/files/access.js';
import { readUsersFile } from '../../process/files/user-rights.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { environmentBeside, parseEnvironment } from '../../process/start-configuration.js';
import { stanza } from './config-text.js';

export interface ConfigFile {
  readonly path: string;
  /** Null if it is missing. */
  readonly text: string | null;
  /** What conf.d and the server's variables add, as further lines of the file. */
  readonly added?: string;
}

export interface HostConfig extends ConfigFile {
  /** The server's user has chosen the path, so only that user's rights apply to it. */
  readonly isChosen: boolean;
  /** The files and variables that add to it. */
  readonly additions: readonly string[];
}

export const configVariable = 'PGBACKREST_CONFIG';
/** pgBackRest takes the first that exists. Debian's packages and the RPMs install the second. */
const [preferredPath, packagePath] = ['/etc/pgbackrest/pgbackrest.conf', '/etc/pgbackrest.conf'] as const;

type Variables = Readonly<Record<string, string>>;

export const wholeText = ({ text, added = '' }: ConfigFile): string => `${text ?? ''}${added}`;

/** The folder whose files pgBackRest reads too. A chosen file turns the default off. */
function includeFolderOf(variables: Variables): string | null {
  const { PGBACKREST_CONFIG_INCLUDE_PATH: given, PGBACKREST_CONFIG_PATH: base } = variables;
  if (given !== undefined) return given;
  if (base !== undefined) return join(base, 'conf.d');
  return configVariable in variables ? null : '/etc/pgbackrest/conf.d';
}

function chosenFileOf({
  [configVariable]: file,
  PGBACKREST_CONFIG_PATH: base,
}: Variables): string | undefined {
  return file ?? (base === undefined ? undefined : join(base, 'pgbackrest.conf'));
}

/** A variable overrides every file, as the stanza's last line does. */
function addedBy(files: readonly ConfigFile[], variables: Variables): string {
  const lines = Object.entries(variables).flatMap(([name, value]) => {
    const option = /^PGBACKREST_((REPO|PG1).*)/.exec(name)?.[1];
    return option === undefined ? [] : `[${stanza}]\n${option.toLowerCase().replaceAll('_', '-')}=${value}`;
  });
  return [...files.map(({ text }) => text ?? ''), ...lines].map((text) => `\n${text}`).join('');
}

/** pgBackRest itself reports a folder or a file there that the server's user cannot read. */
function includedFilesIn(folder: string, owner: Ids): readonly string[] {
  try {
    const names = withRightsOf(owner, () => readdirSync(folder));
    return names
      .filter((name) => name.endsWith('.conf'))
      .toSorted()
      .map((name) => join(folder, name));
  } catch (error) {
    if (hasCode(error, 'ENOENT', 'ENOTDIR', 'EACCES')) return [];
    throw error;
  }
}

/** `serverConfig` is the server's postgresql.conf. Debian's file `environment` beside it may name another file. */
export function readHostConfig(serverConfig: string, owner: Ids): HostConfig {
  const variables = environmentBeside(serverConfig);
  const names = Object.keys(variables).filter((name) => /^PGBACKREST_(REPO|PG1|CONFIG_)/.test(name));
  const [chosen, folder] = [chosenFileOf(variables), includeFolderOf(variables)];
  const read = (path: string): ConfigFile => ({
    path,
    text: existsSync(path) ? readUsersFile(path).toString('utf8') : null,
  });
  const included = (folder === null ? [] : includedFilesIn(folder, owner)).map((path) => ({
    path,
    text: withRightsOf(owner, () => readFileOrEmpty(path)),
  }));
  return {
    ...(chosen === undefined
      ? read(existsSync(preferredPath) ? preferredPath : packagePath)
      : withRightsOf(owner, () => read(chosen))),
    added: addedBy(included, variables),
    isChosen: chosen !== undefined,
    additions: [...included.map(({ path }) => path), ...names],
  };
}

/** For advice, which must not fail a restore. Null if the server's user may not read the file. */
export function readableHostConfig(serverConfig: string, owner: Ids): HostConfig | null {
  try {
    return readHostConfig(serverConfig, owner);
  } catch (error) {
    if (hasCode(error, 'EACCES')) return null;
    throw error;
  }
}

/** What `readNodeConfig` gives in place of a secret. */
export const secretDigest = (secret: string): string => createHash('sha256').update(secret).digest('hex');

/** The server replaces each secret by its digest, so that none crosses the network. Only a variable has quotes. */
const maskedFileSql = String.raw`select decode(string_agg(case
    when name !~* $r$^[\s#;]*[\w-]*(pass|passphrase|password|key|secret|token)\s*$$r$ or line !~ '=' or value = '...' then line
    when name ~ '_' then name || '=' || encode(sha256(decode(
      replace(regexp_replace(value, $r$^'(.*)'.*$r$, $r$\1$r$), $$''$$, $$'$$), 'escape')), 'hex')
    else name || '=' || encode(sha256(decode(value, 'escape')), 'hex') end, chr(10) order by n), 'escape') as bytes
  from regexp_split_to_table(encode(pg_read_binary_file($1, 0, 1048576, true), 'escape'), chr(10))
      with ordinality as file (line, n),
    split_part(line, '=', 1) as name,
    regexp_replace(substr(line, length(name) + 2), $r$^\s+|\s+$$r$, '', 'g') as value`;

/**
 * The session's role needs pg_read_server_files. That does not let it list conf.d, so it looks for files with the
 * names of `ownAdditions`, which are those of this host.
 */
export async function readNodeConfig(
  client: pg.Client,
  serverConfig: string,
  ownAdditions: readonly string[] = [],
): Promise<ConfigFile> {
  const read = async (path: string): Promise<ConfigFile> => {
    const [row] = await queryRows<{ bytes: Buffer | null }>(client, maskedFileSql, [path]);
    return { path, text: row?.bytes?.toString('utf8') ?? null };
  };
  const variables = parseEnvironment((await read(join(dirname(serverConfig), 'environment'))).text ?? '');
  const [chosen, folder] = [chosenFileOf(variables), includeFolderOf(variables)];
  const included: ConfigFile[] = [];
  if (folder !== null)
    for (const path of ownAdditions.filter((one) => one.endsWith('.conf')))
      included.push(await read(join(folder, basename(path))));
  const first = await read(chosen ?? preferredPath);
  const file = chosen === undefined && first.text === null ? await read(packagePath) : first;
  return { ...file, added: addedBy(included, variables) };
}
