/** The package that this program's files belong to, from source, build and bundle alike: its version, and what it ships. */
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
      // Not here: one folder up.
    }
  }
  return null;
}

export function programVersion(start: string = ownFolder): string {
  return ownPackage(start)?.version ?? 'unknown';
}

/** A file that the package ships, such as one of deploy/: its path here. */
export function shippedFile(name: string): string {
  return join(ownPackage(ownFolder)?.folder ?? 'pgkeeper', name);
}
