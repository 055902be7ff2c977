/** The file in the data directory by which `pgkeeper set-address` gives the worker new addresses. */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { AddressChange } from '../postgres/voting/new-addresses.js';
import { removeEntryAsync, replaceFileAsync } from './files/durable-async.js';

export interface GivenChange extends AddressChange {
  /** In ms since 1970. */
  readonly givenAt: number;
}

const pathOf = (dataDirectory: string): string => join(dataDirectory, 'pgkeeper.addresses');

/** Rejects if the file is there, but cannot be read. */
export async function readGivenChanges(dataDirectory: string): Promise<readonly GivenChange[]> {
  const text = await readFile(pathOf(dataDirectory), 'utf8').catch((error: NodeJS.ErrnoException) =>
    error.code === 'ENOENT' ? '[]' : Promise.reject(error),
  );
  return (JSON.parse(text) as readonly GivenChange[]).filter(({ from, to }) => from && to);
}

export function writeGivenChanges(dataDirectory: string, changes: readonly GivenChange[]): Promise<void> {
  const path = pathOf(dataDirectory);
  return changes.length === 0
    ? removeEntryAsync(path)
    : replaceFileAsync(path, `${JSON.stringify(changes)}\n`);
}
