/** Puts a whole data directory on the disk, with its WAL and its tablespaces. */
import { readdir } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { flushAsync } from '../files/durable-async.js';

export async function flushTree(folder: string): Promise<void> {
  for (const entry of await readdir(folder, { withFileTypes: true })) {
    const path = join(folder, entry.name);
    if (entry.name === 'lost+found') continue;
    // Only these links lead to the server's own folders.
    const isOwnLink = entry.isSymbolicLink() && (entry.name === 'pg_wal' || basename(folder) === 'pg_tblspc');
    if (entry.isDirectory() || isOwnLink) await flushTree(path);
    else if (entry.isFile()) await flushAsync(path);
  }
  await flushAsync(folder);
}
