/** Finds this program's npm package, for its version and its files. Works from source, build and bundle. */
import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

const ownFolder = dirname(fileURLToPath(import.meta.url));

interface OwnPackage {
  readonly folder: string;
  readonly version: string;
}

function ownPackage(start: string): OwnPackage | null {
  for (let folder = start, level = 0; level < 5; folder = dirname(folder), level += 1) {
    try {
      const { name, version } = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8')) as {
        name?: string;
        version?: string;
      };
      if (name === 'pgkeeper' && version !== undefined) return { folder, version };
    } catch {
      // No readable package.json here: try the parent folder.
    }
  }
  return null;
}

export function programVersion(start: string = ownFolder): string {
  return ownPackage(start)?.version ?? 'unknown';
}

/** The installed path of a file that the package ships, such as one in deploy/. */
export function shippedFile(name: string): string {
  return join(ownPackage(ownFolder)?.folder ?? 'pgkeeper', name);
}
