/** Finds the log of a server that is down. */
import { statSync } from 'node:fs';
import { join, resolve } from 'node:path';
import type { DataDirectory } from '../../process/data-directory.js';
import { fallbackLogFiles, rememberedLogFile } from '../../process/log-file.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';

/** Of the files to which the server may log, the one that was written last. Null if none exists. */
export async function findLatestLog({ path, configFile }: DataDirectory): Promise<string | null> {
  const [, collected] = /^\w+ (.+)$/m.exec(readFileOrEmpty(join(path, 'current_logfiles'))) ?? [];
  const [, version, cluster] = /^\/etc\/postgresql\/([\d.]+)\/([^/]+)\//.exec(configFile) ?? [];
  const files = [
    collected === undefined ? null : resolve(path, collected),
    await rememberedLogFile(path),
    version === undefined ? null : `/var/log/postgresql/postgresql-${version}-${cluster}.log`,
    ...fallbackLogFiles(path),
  ];
  const written = files.flatMap((file) => (file === null ? [] : writtenAt(file)));
  return written.toSorted((a, b) => b.at - a.at)[0]?.file ?? null;
}

function writtenAt(file: string): readonly { readonly file: string; readonly at: number }[] {
  try {
    return [{ file, at: statSync(file).mtimeMs }];
  } catch {
    return [];
  }
}
