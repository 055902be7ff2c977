/** Finds the server of this host that `backup setup` is for. It may be a node, or one that `join` or `init` is yet to fill. */
import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { dataPathsInEnvironment, dataPathsOnHost } from '../../cluster/connection/local-data-paths.js';
import { type Session, withSession } from '../../cluster/connection/session.js';
import { keywordOf, withKeywords } from '../../core/formats/conninfo.js';
import { ownerFor, type ServerOwner } from '../../host/machine/owner.js';
import { isRunning } from '../../host/node/local-server.js';
import { defaultPort } from '../../postgres/client/node-address.js';
import { actingAs } from '../../process/change-user.js';
import { lastValue } from '../../process/configuration-file.js';
import {
  type DataDirectory,
  dataDirectoryNamedIn,
  findDataDirectory,
  localConninfo,
  resolveDataPath,
} from '../../process/data-directory.js';
import { localPlatform } from '../../process/platform.js';
import { workerLogin } from '../../process/worker-login.js';
import { refused, wrongUsage } from '../../terminal/exit-codes.js';
import { maskedMessageOf } from '../../text/error-text.js';
import { type ConfigFile, wholeText } from './config-file.js';
import { type Place, parseConfig } from './config-text.js';

export interface LocalHost {
  readonly dataDirectory: string;
  /** Its postgresql.conf. */
  readonly serverConfig: string;
  readonly owner: ServerOwner;
  /** Null if it has no server yet. */
  readonly directory: DataDirectory | null;
  readonly nodeName: string | null;
}

const usualSocketFolder = /^(\/var)?\/run\/postgresql\/?$/;

const nodeNameOf = (directory: DataDirectory | null): string | null =>
  lastValue(directory?.contents.entries ?? [], 'pg_keeper.node_name') || null;

export function findLocalHost(given: string | undefined): LocalHost {
  const path = resolve(given ?? dataPathsInEnvironment()[0] ?? onlyServer());
  const dataDirectory = resolveDataPath(path);
  if (/\p{Cc}/u.test(dataDirectory))
    throw wrongUsage("-D: pgBackRest's file cannot hold a control character");
  if (localPlatform(dataDirectory) === 'run')
    throw refused('this command is for hosts, and this node runs under pgkeeper run', [
      'See docs/compose-backups.md, or docs/kubernetes-backups.md.',
    ]);
  const owner = ownerFor(dataDirectory);
  const directory = findDataDirectory(path);
  const serverConfig = directory?.configFile ?? join(path, 'postgresql.conf');
  return { dataDirectory, serverConfig, owner, directory, nodeName: nodeNameOf(directory) };
}

/** The only node, or else the only server. */
function onlyServer(): string {
  const places = dataPathsOnHost().filter(
    (path) => existsSync(join(path, 'PG_VERSION')) || dataDirectoryNamedIn(path) !== undefined,
  );
  const all = [...new Map(places.map((path) => [resolveDataPath(path), path])).values()];
  const nodes = all.filter((path) => nodeNameOf(findDataDirectory(path)) !== null);
  const [only, ...others] = nodes.length > 0 ? nodes : all;
  if (only !== undefined && others.length === 0) return only;
  throw wrongUsage(
    only === undefined
      ? 'no server was found on this host'
      : `this host has several servers: ${all.join(', ')}`,
    ['Give the directory with -D, as for init and join.'],
  );
}

export function placeOf(
  { dataDirectory, directory }: Pick<LocalHost, 'dataDirectory' | 'directory'>,
  repository: string,
): Place {
  const local = directory === null ? '' : localConninfo(directory);
  return { repository, dataDirectory, ...placeAt(keywordOf(local, 'host'), keywordOf(local, 'port')) };
}

export function placeAt(host = '', port = defaultPort): Pick<Place, 'port' | 'socketFolder'> {
  // The server's user can set both, and must not add lines to a file that root writes.
  if (/\p{Cc}/u.test(host + port))
    throw refused("the server's port or socket directory has a control character", [
      'Correct it in postgresql.conf.',
    ]);
  return {
    port: port === defaultPort ? null : port,
    socketFolder: host.startsWith('/') && !usualSocketFolder.test(host) ? host : null,
  };
}

/** A mistyped -D, or a second cluster on this host, must not take the file from a node that archives with it. */
export function refuseOtherNodesFile(config: ConfigFile, { dataDirectory }: Place): void {
  const named = parseConfig(wholeText(config)).dataDirectory;
  if (named === '' || named === dataDirectory || !isRunning(named)) return;
  const node = nodeNameOf(findDataDirectory(named));
  if (node !== null)
    throw refused(`${config.path} belongs to the node ${node} in ${named}; nothing was changed`, [
      'Correct -D. For a second cluster on one host, set up the backups by hand: docs/backups.md',
    ]);
}

/** The login of the node's worker at its own server. Use it only with the owner's rights. */
export function workerLoginOf({ dataDirectory, owner }: LocalHost): string {
  const login = workerLogin(dataDirectory);
  return withKeywords(login, {
    user: keywordOf(login, 'user') ?? owner.name,
    dbname: keywordOf(login, 'dbname') ?? 'postgres',
  });
}

/** A session as the node's worker has it. `work` has the owner's rights, so it must start no program. */
export function asWorker<T>(host: LocalHost, work: (session: Session) => Promise<T>): Promise<T> {
  const login = workerLoginOf(host);
  return actingAs(host.owner, () => withSession(login, work));
}

/** For a backup, pgBackRest logs in at the socket, as the role that is named like its user. */
export async function refuseMissingLogin({ owner }: LocalHost, directory: DataDirectory): Promise<void> {
  const conninfo = withKeywords(localConninfo(directory), { user: owner.name, dbname: 'postgres' });
  await actingAs(owner, () => withSession(conninfo, async () => undefined)).catch((error: unknown) => {
    throw refused(`pgBackRest could not log in for a backup: ${maskedMessageOf(error)}`, [
      `Admit it in pg_hba.conf: local postgres ${owner.name} peer`,
      "Or write pgBackRest's file yourself, with another role in pg1-user.",
    ]);
  });
}
