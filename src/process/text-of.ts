/** Reads files that may be missing or unreadable. */
import { readFileSync } from 'node:fs';

/** Returns '' if the file cannot be read. */
export function textOf(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return '';
  }
}
