/** Looks at paths that may not exist. */
import { existsSync, readdirSync, realpathSync } from 'node:fs';
import { join } from 'node:path';

/** Sorted. Empty if the folder cannot be read. */
export function listNames(folder: string): readonly string[] {
  try {
    return readdirSync(folder).sort();
  } catch {
    return [];
  }
}

export const listPaths = (folder: string): readonly string[] =>
  listNames(folder).map((name) => join(folder, name));

export const realOf = (path: string): string => (existsSync(path) ? realpathSync(path) : path);
