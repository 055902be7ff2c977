/** Creates folders owned by the user who runs the test servers. */
import { chownSync, mkdirSync, statSync } from 'node:fs';
import { join } from 'node:path';

/** Creates a folder with the same owner as its parent. */
export function freshFolder(parent: string, name: string): string {
  const folder = join(parent, name);
  mkdirSync(folder, { mode: 0o755 });
  const { uid, gid } = statSync(parent);
  if (process.getuid?.() === 0) chownSync(folder, uid, gid);
  return folder;
}
