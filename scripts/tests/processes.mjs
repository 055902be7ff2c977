// Finds the processes of a test file in /proc.
import { existsSync, readdirSync, readFileSync, readlinkSync } from 'node:fs';

export const listPids = () =>
  existsSync('/proc/self/stat')
    ? readdirSync('/proc')
        .filter((name) => /^\d+$/.test(name))
        .map(Number)
    : [];

/** `folder` is the file's TMPDIR, whose name is unique. */
export function usesFolder(pid, folder) {
  try {
    return (
      readlinkSync(`/proc/${pid}/cwd`).startsWith(folder) ||
      readFileSync(`/proc/${pid}/environ`, 'utf8').includes(folder)
    );
  } catch {
    return false;
  }
}
