/** Reads a few bytes of a file at an offset. */
import { closeSync, openSync, readSync } from 'node:fs';

/** Bytes past the end of the file are zero. Throws if the file cannot be read. */
export function readBytesAt(path: string, offset: number, length: number): Buffer {
  const bytes = Buffer.alloc(length);
  const file = openSync(path, 'r');
  try {
    readSync(file, bytes, 0, length, offset);
  } finally {
    closeSync(file);
  }
  return bytes;
}
