/** Where the data directories of this host's servers may be. */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { manualDataDirectory, markedFiles } from '../../process/systemd/installed-units.js';

const debianClusters = '/etc/postgresql';

export function dataPathsInEnvironment(): readonly string[] {
  const { PGDATA: ofServer, PGKEEPER_DATA_DIRECTORY: ofWorker } = process.env;
  return [ofServer, ofWorker].flatMap((place) => place || []);
}

/** Data directories and Debian's configuration folders. Two of them may lead to the same server. */
export function dataPathsOnHost(): readonly string[] {
  const byHand = manualDataDirectory();
  const debian = pathsIn(debianClusters).flatMap((version) => pathsIn(version));
  return [...markedFiles().keys(), ...(byHand === undefined ? [] : [byHand]), ...debian];
}

function pathsIn(folder: string): readonly string[] {
  try {
    return readdirSync(folder).map((name) => join(folder, name));
  } catch {
    return [];
  }
}
