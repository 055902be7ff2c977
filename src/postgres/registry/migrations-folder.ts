/** Where the package keeps its migrations. */
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

/**
 * Finds `migrations/` in this package: two levels up from src, three from build/src, one from a bundle in
 * dist. The folder must be beside a package.json, so that no unrelated migrations are run.
 */
export function migrationsFolder(start: string = dirname(fileURLToPath(import.meta.url))): string {
  let folder = start;
  for (let level = 0; level < 5; level += 1) {
    const candidate = join(folder, 'migrations');
    if (existsSync(candidate) && existsSync(join(folder, 'package.json'))) return candidate;
    folder = dirname(folder);
  }
  throw new Error(
    `the directory "migrations" of the pgkeeper package was not found above ${start}; reinstall the package`,
  );
}
