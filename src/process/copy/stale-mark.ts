/**
 * The file that marks a node's data as stale (I36). Rewinds and copies preserve it. It is empty, so a full disk
 * accepts it.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { replaceFile } from '../files/durable.js';
import { removeEntryAsync } from '../files/durable-async.js';

const pathOf = (dataDirectory: string): string => join(dataDirectory, 'pgkeeper.stale');

export function hasStaleMark(dataDirectory: string): boolean {
  return existsSync(pathOf(dataDirectory));
}

/** An empty directory may be waiting for a base backup, and stays empty. */
export function markStale(dataDirectory: string): void {
  if (existsSync(join(dataDirectory, 'PG_VERSION')) && !hasStaleMark(dataDirectory))
    replaceFile(pathOf(dataDirectory), '');
}

export function clearStaleMark(dataDirectory: string): Promise<void> {
  return removeEntryAsync(pathOf(dataDirectory));
}
