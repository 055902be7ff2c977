/**
 * The file in the data directory that says that `pgkeeper stop` has stopped this server. `pgkeeper start`
 * renames it, and the worker removes it when the node is back in its role.
 */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { moveEntry, replaceFile } from './files/durable.js';
import { removeEntryAsync } from './files/durable-async.js';
import { readFileOrEmpty } from './read-file-or-empty.js';

const stoppedFile = (dataDirectory: string): string => join(dataDirectory, 'pgkeeper.stopped');
const startingFile = (dataDirectory: string): string => join(dataDirectory, 'pgkeeper.starting');

/** `endsPause`: the stop has paused the cluster, so this node ends the pause when it is master again. */
export function markStopped(dataDirectory: string, endsPause: boolean): void {
  replaceFile(stoppedFile(dataDirectory), `${JSON.stringify({ endsPause })}\n`);
}

export function isMarkedStopped(dataDirectory: string): boolean {
  return existsSync(stoppedFile(dataDirectory));
}

export function markStarting(dataDirectory: string): void {
  try {
    moveEntry(stoppedFile(dataDirectory), startingFile(dataDirectory));
  } catch (error) {
    // The command and the worker may both try.
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
  }
}

/** For a server that a major upgrade has stopped, and starts again by itself. */
export function markResuming(dataDirectory: string, endsPause: boolean): void {
  replaceFile(startingFile(dataDirectory), `${JSON.stringify({ endsPause })}\n`);
}

/** Null unless a start is unfinished. */
export function readStarting(dataDirectory: string): { readonly endsPause: boolean } | null {
  const text = readFileOrEmpty(startingFile(dataDirectory));
  return text === '' ? null : { endsPause: /"endsPause":true/.test(text) };
}

export function forgetStart(dataDirectory: string): Promise<void> {
  return removeEntryAsync(startingFile(dataDirectory));
}
