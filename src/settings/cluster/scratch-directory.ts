/** A temporary folder that postgres takes for a data directory, so that it reads configuration files there. */
import { chown, copyFile, mkdir, mkdtemp, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** Options for messages that a program can read. */
export const plainMessages = [
  'lc_messages=C',
  'log_line_prefix=',
  'log_destination=stderr',
  'log_min_messages=warning',
  'log_error_verbosity=default',
];

/** A postmaster empties pg_notify before it reads pg_hba.conf. */
const folders = ['global', 'pg_notify'];
const copied = ['PG_VERSION', 'global/pg_control'];

/** The folder has `files` by their names, and no data. It is removed when `work` has ended. */
export async function withScratch<T>(
  dataDirectory: string,
  files: Readonly<Record<string, string | Uint8Array>>,
  work: (folder: string) => Promise<T>,
): Promise<T> {
  const folder = await mkdtemp(join(tmpdir(), 'pgkeeper-trial-'));
  try {
    const written = { 'postgresql.auto.conf': '', ...files };
    for (const name of folders) await mkdir(join(folder, name));
    for (const name of copied) await copyFile(join(dataDirectory, name), join(folder, name));
    for (const [name, content] of Object.entries(written)) await writeFile(join(folder, name), content);
    if (process.getuid?.() === 0) {
      const { uid, gid } = await stat(dataDirectory);
      for (const name of [...folders, ...Object.keys(written), ...copied, '.'])
        await chown(join(folder, name), uid, gid);
    }
    return await work(folder);
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}
