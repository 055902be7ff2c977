/** `pgkeeper join`: marks a copy whose node is not registered yet, so that a repeated command recognises it. */
import { join } from 'node:path';
import { isAncestorOf } from '../../process/copy/ancestor.js';
import { removeFile, replaceFile } from '../../process/files/durable.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';

/** Exists in a copy until its node is registered. It has the node's name, because a further copy takes it along. */
const markIn = (folder: string): string => join(folder, 'pgkeeper.joining');

export function markJoining(folder: string, name: string): void {
  replaceFile(markIn(folder), name);
}

export function forgetJoining(dataDirectory: string): void {
  removeFile(markIn(dataDirectory));
}

export const isJoining = (dataDirectory: string, name: string): boolean =>
  readFileOrEmpty(markIn(dataDirectory)) === name;

/** The copy of an attempt that failed, which has nothing that the master lacks. Keeping each would fill the disk. */
export async function isUnusedCopy(dataDirectory: string, name: string, master: string): Promise<boolean> {
  return isJoining(dataDirectory, name) && (await isAncestorOf(dataDirectory, master));
}
