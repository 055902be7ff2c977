/** The user that runs PostgreSQL's programs when pgkeeper is root and no data directory names one. */
import { readFileSync } from 'node:fs';

export interface Owner {
  readonly name: string;
  readonly uid: number;
  readonly gid: number;
}

/**
 * The user that runs PostgreSQL if this process is root: postgres, or else nobody. Null if it is not root.
 */
export function ownerOfServers(): Owner | null {
  if (process.getuid?.() !== 0) return null;
  const rows = readFileSync('/etc/passwd', 'utf8')
    .split('\n')
    .map((row) => row.split(':'));
  const rowOf = (name: string) => rows.find(([one]) => one === name);
  const [name, , uid, gid] = rowOf('postgres') ?? rowOf('nobody') ?? [];
  if (name === undefined)
    throw new Error('PostgreSQL refuses to run as root, and there is neither a user "postgres" nor "nobody"');
  return { name, uid: Number(uid), gid: Number(gid) };
}
