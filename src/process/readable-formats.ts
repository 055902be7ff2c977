/** Tells whether this release can read the files of a server. A step asks before it stops that server or changes its data. */
import { UnknownFormat } from '../core/formats/unknown-format.js';
import { readControlFile } from './control-file.js';
import { writtenSegments } from './copy/wal-files.js';

/** Other errors are left to the step itself, because a missing or damaged file is no unknown format. */
function unknownFormatOf(read: () => unknown): UnknownFormat | null {
  try {
    read();
    return null;
  } catch (error) {
    return error instanceof UnknownFormat ? error : null;
  }
}

export function unknownControlFormat(dataDirectory: string): UnknownFormat | null {
  return unknownFormatOf(() => readControlFile(dataDirectory));
}

/** Of pg_control, or else of the WAL. */
export function unknownFormatIn(dataDirectory: string): UnknownFormat | null {
  return unknownControlFormat(dataDirectory) ?? unknownFormatOf(() => writtenSegments(dataDirectory));
}
