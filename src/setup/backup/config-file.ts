/** Finds and reads the file that pgBackRest takes beside a server: on this host, or through a node's server. */
import { existsSync, readdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type pg from 'pg';
import { readServerFile } from '../../postgres/registry/cluster-settings.js';
import { withRightsOf } from '../../process/change-user.js';
import type { Ids } from '../../process/files/access.js';
import { readUsersFile } from '../../process/files/user-rights.js';
import { environmentBeside, parseEnvironment } from '../../process/start-configuration.js';

export interface ConfigFile {
  readonly path: string;
  /** Null if it is missing. */
  readonly text: string | null;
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
const includeFolder = '/etc/pgbackrest/conf.d';

/** `serverConfig` is the server's postgresql.conf. Debian's file `environment` beside it may name another file. */
export function readHostConfig(serverConfig: string, owner: Ids): HostConfig {
  const { [configVariable]: chosen, ...others } = environmentBeside(serverConfig);
  const variables = Object.keys(others).filter((name) => /^PGBACKREST_(REPO|PG1|CONFIG)/.test(name));
  const read = (path: string): ConfigFile => ({
    path,
    text: existsSync(path) ? readUsersFile(path).toString('utf8') : null,
  });
  if (chosen !== undefined)
    return { ...withRightsOf(owner, () => read(chosen)), isChosen: true, additions: variables };
  const included = existsSync(includeFolder) ? readdirSync(includeFolder) : [];
  const files = included.filter((name) => name.endsWith('.conf')).map((name) => join(includeFolder, name));
  const path = existsSync(preferredPath) ? preferredPath : packagePath;
  return { ...read(path), isChosen: false, additions: [...files, ...variables] };
}

/** The session's role needs pg_read_server_files. */
export async function readNodeConfig(client: pg.Client, serverConfig: string): Promise<ConfigFile> {
  const read = async (path: string): Promise<ConfigFile> => ({
    path,
    text: await readServerFile(client, path),
  });
  const environment = await read(join(dirname(serverConfig), 'environment'));
  const chosen = parseEnvironment(environment.text ?? '')[configVariable];
  if (chosen !== undefined) return read(chosen);
  const preferred = await read(preferredPath);
  return preferred.text === null ? read(packagePath) : preferred;
}
