/**
 * Makes a server in an empty directory. initdb works in a subfolder, whose contents are moved up when they
 * are complete. An interruption therefore leaves nothing that looks like a data directory, and the directory
 * may be a mount point.
 */

import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { asRoot } from '../../process/change-user.js';
import { forgetAside } from '../../process/copy/kept-files.js';
import { clearUnfinished, endOrphans } from '../../process/copy/unfinished-data.js';
import { flush, moveEntry, removeEntry } from '../../process/files/durable.js';
import { endAllProcesses } from '../../process/kill.js';
import { describeFailure, runProgram } from '../../process/run-command.js';
import { makeFolderFor, makePrivate, type ServerOwner } from './owner.js';

export interface NewServerOptions {
  readonly initdbArguments: readonly string[];
  /** Makes further changes to the configured server, before it is moved into place. */
  readonly complete: (folder: string) => Promise<void>;
}

const building = 'pgkeeper-initdb';
const built = 'pgkeeper-initdb-done';
const initdbTimeoutMs = 600_000;

/** True if the directory has nothing but what an interrupted initdb left. */
export function isVacant(dataDirectory: string): boolean {
  const names = existsSync(dataDirectory) ? readdirSync(dataDirectory) : [];
  return names.every((name) => name === 'lost+found' || name === building);
}

export function makeDataDirectory(owner: ServerOwner, dataDirectory: string): void {
  asRoot(() => {
    makeFolderFor(owner, dataDirectory);
    makePrivate(owner, dataDirectory);
  });
  flush(dataDirectory);
}

/** Removes what an interrupted initdb left. */
export async function dropUnfinishedServer(dataDirectory: string): Promise<void> {
  const folder = join(dataDirectory, building);
  if (!existsSync(folder)) return;
  endOrphans(folder);
  await endAllProcesses(folder, 10_000);
  removeEntry(folder);
}

export async function createServer(
  owner: ServerOwner,
  dataDirectory: string,
  binDirectory: string,
  configure: (folder: string) => Promise<void>,
  initdbArguments: readonly string[] = [],
): Promise<void> {
  const folder = join(dataDirectory, building);
  makeDataDirectory(owner, dataDirectory);
  await dropUnfinishedServer(dataDirectory);
  // In the C locale, initdb would choose SQL_ASCII.
  const locale = process.env['LC_ALL'] || process.env['LC_CTYPE'] || process.env['LANG'] || 'C';
  const encoding = locale === 'C' || locale === 'POSIX' ? ['--encoding=UTF8'] : [];
  const args = [
    '-D',
    folder,
    '--data-checksums',
    '--auth=reject',
    '--no-instructions',
    ...encoding,
    ...initdbArguments,
  ];
  const options = { timeoutMs: initdbTimeoutMs, asOwnerOf: dataDirectory };
  const result = await runProgram(join(binDirectory, 'initdb'), args, options);
  if (!result.ok) throw new Error(describeFailure('initdb', result, initdbTimeoutMs));
  await configure(folder);
  // An earlier node in this place may have left these beside the directory. A worker would replace the new data.
  clearUnfinished(dataDirectory);
  forgetAside(dataDirectory);
  moveIntoPlace(folder, dataDirectory);
}

/** `folder` is a subfolder of the data directory, and holds a complete server. */
export function moveIntoPlace(folder: string, dataDirectory: string): void {
  moveEntry(folder, join(dataDirectory, built));
  finishNewServer(dataDirectory);
}

/** Moves a complete server into place. Does nothing if there is none. */
export function finishNewServer(dataDirectory: string): void {
  const folder = join(dataDirectory, built);
  if (!existsSync(folder)) return;
  for (const name of readdirSync(folder)) moveEntry(join(folder, name), join(dataDirectory, name));
  removeEntry(folder);
}
