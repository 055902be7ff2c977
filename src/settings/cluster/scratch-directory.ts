/** A temporary folder that postgres takes for a data directory, so that it reads configuration files there. */

import { chown, mkdir, mkdtemp, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { removeScratch } from '../../process/files/scratch.js';
import { describeFailure, runProgram } from '../../process/run-command.js';

/** A postmaster empties pg_notify before it reads pg_hba.conf. */
const folders = ['global', 'pg_notify'];
const copyScript = 'cp -- "$1/PG_VERSION" "$2" && cp -- "$1/global/pg_control" "$2/global"';
const timeoutMs = 20_000;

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
    for (const [name, content] of Object.entries(written)) await writeFile(join(folder, name), content);
    if (process.geteuid?.() === 0) {
      const { uid, gid } = await stat(dataDirectory);
      for (const name of [...folders, ...Object.keys(written), '.'])
        await chown(join(folder, name), uid, gid);
    }
    // The server's user copies its own files, because root must not follow a link that this user has made.
    const args = ['-c', copyScript, 'sh', dataDirectory, folder];
    const copy = await runProgram('/bin/sh', args, { timeoutMs, asOwnerOf: dataDirectory });
    if (!copy.ok) throw new Error(describeFailure('copying pg_control', copy, timeoutMs));
    return await work(folder);
  } finally {
    if (process.geteuid?.() === 0) removeScratch(folder);
    else await rm(folder, { recursive: true, force: true });
  }
}
