/** Decides whether `--install` hands this host's proxies to the local worker, and makes the folders for that. */

import { lstatSync } from 'node:fs';
import { dataPathsInEnvironment, dataPathsOnHost } from '../../../cluster/connection/local-data-paths.js';
import { type Account, accountOwning, lookUpAccount } from '../../../process/accounts.js';
import { withRightsOf } from '../../../process/change-user.js';
import { lastValue } from '../../../process/configuration-file.js';
import { findDataDirectory, resolveDataPath } from '../../../process/data-directory.js';
import { makeFolder, removeEntry } from '../../../process/files/durable.js';
import { managedProxyFolder } from '../../../process/systemd/proxy-units.js';
import { controlFolder, workerFolder } from '../../files/managed.js';
import type { ProxyRequest } from '../options.js';

export interface Manager {
  readonly dataDirectory: string;
  /** The owner of the data directory, as whom the worker runs. */
  readonly owner: Account;
  readonly haproxyUser: Account;
}

export const lowestUnprivilegedPort = 1024;

/**
 * `nodes` are the names of the cluster's nodes with an address of this host. `poolUser` is that of PgBouncer's unit, or
 * null without a pool. Returns the reason if the proxies must stay manual.
 */
export function findManager(
  { writePort, readPort }: ProxyRequest,
  nodes: readonly string[],
  poolUser: string | null,
): Manager | string {
  const local = localNode(nodes);
  if (local === null) return 'no node of the cluster runs on this host';
  if (Math.min(writePort, readPort) < lowestUnprivilegedPort)
    return `only root can open a port below ${lowestUnprivilegedPort}`;
  // Root must not load a file that the server's user can write.
  const haproxyUser = lookUpAccount('haproxy');
  if (haproxyUser === null || haproxyUser.uid === 0) return 'this host has no user haproxy';
  if (poolUser !== null && (lookUpAccount(poolUser)?.uid ?? 0) === 0)
    return "PgBouncer's unit starts it as root";
  return { ...local, haproxyUser };
}

/** The owner comes from a path that root has chosen, and never from the server's own settings. */
function localNode(nodes: readonly string[]): Omit<Manager, 'haproxyUser'> | null {
  for (const path of [...dataPathsInEnvironment(), ...dataPathsOnHost()]) {
    const owner = accountOwning(path);
    if (owner === null) continue;
    const dataDirectory = withRightsOf(owner, () => {
      const name = lastValue(findDataDirectory(path)?.contents.entries ?? [], 'pg_keeper.node_name');
      return nodes.includes(name ?? '') ? resolveDataPath(path) : null;
    });
    if (dataDirectory !== null) return { dataDirectory, owner };
  }
  return null;
}

export const lacksManagedFolders = (): boolean =>
  [workerFolder, controlFolder].some(
    (path) => lstatSync(path, { throwIfNoEntry: false })?.isDirectory() !== true,
  );

/** Both lie in a folder of root's, so the server's user cannot put a link in their place. */
export function makeManagedFolders({ owner, haproxyUser }: Manager): void {
  makeFolder(managedProxyFolder, 0o755);
  const folders = [
    { path: workerFolder, mode: 0o755, ids: owner },
    { path: controlFolder, mode: 0o770, ids: { uid: owner.uid, gid: haproxyUser.gid } },
  ];
  const umask = process.umask(0);
  try {
    for (const { path, mode, ids } of folders) {
      const there = lstatSync(path, { throwIfNoEntry: false });
      if (there !== undefined && !there.isDirectory()) removeEntry(path);
      makeFolder(path, mode, ids);
    }
  } finally {
    process.umask(umask);
  }
}
