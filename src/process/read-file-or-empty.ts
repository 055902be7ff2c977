/** Reads files that may be missing or unreadable. */
import { readUsersFile } from './files/user-rights.js';

/** Returns '' if the file cannot be read. */
export function readFileOrEmpty(path: string): string {
  try {
    return readUsersFile(path).toString('utf8');
  } catch {
    return '';
  }
}
