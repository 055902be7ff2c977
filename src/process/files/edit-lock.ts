/** Lets one process at a time read and rewrite a file. The lock is a folder beside it. */

import { mkdir, rmdir, stat } from 'node:fs/promises';
import { setTimeout as delay } from 'node:timers/promises';
import { hasCode } from './access.js';

/** The holder of an older lock was killed. */
const staleMs = 10_000;
const retryMs = 20;

async function tryLock(lock: string): Promise<boolean> {
  try {
    await mkdir(lock);
    return true;
  } catch (error) {
    if (!hasCode(error, 'EEXIST')) throw error;
  }
  const held = await stat(lock).catch(ignoreMissing);
  if (held !== undefined && Math.abs(Date.now() - held.mtimeMs) > staleMs)
    await rmdir(lock).catch(ignoreMissing);
  return false;
}

function ignoreMissing(error: unknown): undefined {
  if (!hasCode(error, 'ENOENT')) throw error;
}

export async function withEditLock(path: string, edit: () => Promise<void>): Promise<void> {
  const lock = `${path}.lock`;
  while (!(await tryLock(lock))) await delay(retryMs);
  try {
    await edit();
  } finally {
    await rmdir(lock).catch(ignoreMissing);
  }
}
