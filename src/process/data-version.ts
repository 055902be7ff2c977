/** The major version of a data directory. */
import { join } from 'node:path';
import { textOf } from './text-of.js';

/** 0 if PG_VERSION is missing. */
export const majorOfData = (dataDirectory: string): number =>
  Number(textOf(join(dataDirectory, 'PG_VERSION')));
