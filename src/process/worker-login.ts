/** How the worker logs in to the server of a data directory that `init` or `join` has set up. */

import { keywordOf, withKeywords } from '../core/formats/conninfo.js';
import { lastValue } from './configuration-file.js';
import { localConninfo, readDataDirectory } from './data-directory.js';

/** Throws while the data directory is being replaced. */
export function workerLogin(dataDirectory: string): string {
  const directory = readDataDirectory(dataDirectory);
  const local = localConninfo(directory);
  return withKeywords(lastValue(directory.contents.entries, 'pg_keeper.conninfo') ?? '', {
    host: keywordOf(local, 'host') ?? null,
    port: keywordOf(local, 'port') ?? null,
  });
}
