/** Finds the PostgreSQL servers of this host, for commands that were given no -D. */

import { existsSync, readlinkSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { dataPathsInEnvironment, dataPathsOnHost } from '../../cluster/connection/local-data-paths.js';
import { lastValue, readConfigurationFile } from '../../process/configuration-file.js';
import { dataDirectoryNamedIn, findDataDirectory, resolveDataPath } from '../../process/data-directory.js';
import { listNames, listPaths, realOf } from '../../process/files/lookup.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { wrongUsage } from '../../terminal/exit-codes.js';

const redHatFolder = '/var/lib/pgsql';
const packagedPlace = /^\/etc\/postgresql\/\d+\/main$|^\/var\/lib\/pgsql\/(\d+\/)?data$/;

const hasData = (path: string): boolean => existsSync(join(path, 'PG_VERSION'));
const identityOf = (path: string): string => realOf(resolveDataPath(path));

/** One path for each server of a package or of pgkeeper's units. On Debian, that is its folder in /etc. */
function installedServers(): readonly string[] {
  const redHat = [redHatFolder, ...listPaths(redHatFolder)].map((folder) => join(folder, 'data'));
  const places = [...dataPathsOnHost(), ...redHat].filter(
    (path) => hasData(path) || dataDirectoryNamedIn(path) !== undefined,
  );
  // Red Hat's package makes the directory, and no server in it.
  const found = places.length > 0 ? places : redHat.filter((path) => existsSync(path));
  return [...new Map(found.map((path) => [identityOf(path), path])).values()];
}

/** The data directories of the running servers, without those in containers. */
function runningServers(): readonly string[] {
  const linkOf = (pid: string, name: string): string | null => {
    try {
      return readlinkSync(`/proc/${pid}/${name}`);
    } catch {
      // The process has exited, or belongs to another user.
      return null;
    }
  };
  return listNames('/proc')
    .filter((pid) => Number(pid) > 0 && /^(postgres|postmaster)\n/.test(readFileOrEmpty(`/proc/${pid}/comm`)))
    .filter((pid) => ['ns/mnt', 'ns/net'].every((name) => linkOf(pid, name) === linkOf('self', name)))
    .flatMap((pid) => linkOf(pid, 'cwd') ?? [])
    .filter(hasData);
}

/** The servers of this host apart from the one at `path`. */
export function otherServers(path: string): readonly string[] {
  const all = [...runningServers(), ...installedServers()];
  const byIdentity = new Map(all.map((one) => [identityOf(one), one]));
  byIdentity.delete(identityOf(path));
  return [...byIdentity.values()].filter((one) => hasData(resolveDataPath(one)));
}

/** True if a host with the same package would find a server at `path` without -D. */
export function isPackagedDefault(path: string): boolean {
  const [only, ...others] = installedServers();
  return (
    only !== undefined &&
    others.length === 0 &&
    packagedPlace.test(only) &&
    identityOf(only) === identityOf(path)
  );
}

/** Debian's configuration also has the name while the data directory is empty. */
export function nodeNameAt(path: string): string | null {
  const { entries } =
    findDataDirectory(path)?.contents ?? readConfigurationFile(join(path, 'postgresql.conf'));
  return lastValue(entries, 'pg_keeper.node_name') || null;
}

/** The server that `init` and `join` take. Any user can start a process, so a running server is never chosen for that alone. */
export function defaultServer(): string {
  const [named] = dataPathsInEnvironment();
  if (named !== undefined) return resolve(named);
  const installed = installedServers();
  const [first] = installed;
  return onlyOf(first === undefined ? [] : [...new Set([...installed, ...otherServers(first)])]);
}

/** The only node, or else the only server. */
export function defaultNode(): string {
  const [named] = dataPathsInEnvironment();
  if (named !== undefined) return resolve(named);
  const installed = installedServers();
  const nodes = installed.filter((path) => nodeNameAt(path) !== null);
  return onlyOf(nodes.length > 0 ? nodes : installed);
}

function onlyOf(paths: readonly string[]): string {
  const [only, ...others] = paths;
  if (only === undefined)
    throw wrongUsage("no server of PostgreSQL's packages or of pgkeeper was found on this host", [
      'Give the data directory with -D.',
    ]);
  if (others.length > 0)
    throw wrongUsage(`this host has several servers: ${paths.join(', ')}`, ['Name one of them with -D.']);
  // The server's user can name Debian's folders, and root writes the path into units.
  if (!/^[\w./-]+$/.test(only))
    throw wrongUsage(`the only server of this host has an unusual path: ${JSON.stringify(only)}`, [
      'If that is the right one, give it with -D.',
    ]);
  return only;
}
