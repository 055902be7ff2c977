/** The user that runs PostgreSQL's programs when pgkeeper is root and no data directory names one. */
import { type Account, lookUpAccount } from './accounts.js';

export type Owner = Omit<Account, 'home'>;

/**
 * The user that runs PostgreSQL if this process is root: postgres, or else nobody. Null if it is not root.
 */
export function ownerOfServers(): Owner | null {
  if (process.getuid?.() !== 0) return null;
  const account = lookUpAccount('postgres') ?? lookUpAccount('nobody');
  if (account === null)
    throw new Error('PostgreSQL refuses to run as root, and there is neither a user "postgres" nor "nobody"');
  return { name: account.name, uid: account.uid, gid: account.gid };
}
