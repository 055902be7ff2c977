/** Where the data directories of this host's servers may be. */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { textOf } from '../../process/text-of.js';

const unitFolder = '/etc/systemd/system';
const workerEnvironment = '/etc/pgkeeper.env';
const debianClusters = '/etc/postgresql';

export function placesInEnvironment(): readonly string[] {
  const { PGDATA: ofServer, PGKEEPER_DATA_DIRECTORY: ofWorker } = process.env;
  return [ofServer, ofWorker].flatMap((place) => place || []);
}

/** Data directories and Debian's configuration folders. Two of them may lead to the same server. */
export function placesOnHost(): readonly string[] {
  const byHand = /^PGKEEPER_DATA_DIRECTORY=["']?([^"'\n]+)/m.exec(textOf(workerEnvironment))?.[1];
  const debian = pathsIn(debianClusters).flatMap((version) => pathsIn(version));
  return [...placesInUnits(unitFolder), ...(byHand === undefined ? [] : [byHand]), ...debian];
}

/** `init` and `join` name the data directory in the first line of the worker's unit. */
export function placesInUnits(folder: string): readonly string[] {
  const units = pathsIn(folder).filter((path) => /\/pgkeeper[^/]*\.service$/.test(path));
  return units.flatMap((unit) => {
    const quoted = /^# Written by pgkeeper for the server in (".*")\./.exec(textOf(unit))?.[1];
    try {
      return quoted === undefined ? [] : [String(JSON.parse(quoted))];
    } catch {
      return [];
    }
  });
}

function pathsIn(folder: string): readonly string[] {
  try {
    return readdirSync(folder).map((name) => join(folder, name));
  } catch {
    return [];
  }
}
