/** Files that options name. Root opens them before it becomes the server's owner, who may not read them. */
import { openSync } from 'node:fs';

/** The options whose value is a file to read. */
const fileOptions = ['file', 'passwordFile'];
const opened = new Map<string, number>();

export function openGivenFiles(options: Readonly<Record<string, unknown>>): void {
  for (const path of fileOptions.map((name) => options[name])) {
    if (typeof path !== 'string') continue;
    try {
      opened.set(path, openSync(path, 'r'));
    } catch {
      // The command reports the problem when it opens the file itself.
    }
  }
}

/** Returns a descriptor, which the caller closes. */
export function openGivenFile(path: string): number {
  const descriptor = opened.get(path) ?? openSync(path, 'r');
  opened.delete(path);
  return descriptor;
}
