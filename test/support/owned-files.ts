/** Changes the owner of test files. */
import { chownSync } from 'node:fs';

export function giveAway(path: string, uid: number, gid: number): void {
  chownSync(path, uid, gid);
}
