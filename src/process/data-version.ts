/** The major version of a data directory. */
import { join } from 'node:path';
import { readFileOrEmpty } from './read-file-or-empty.js';

/** 0 if PG_VERSION is missing. */
export const readDataMajor = (dataDirectory: string): number =>
  Number(readFileOrEmpty(join(dataDirectory, 'PG_VERSION')));
