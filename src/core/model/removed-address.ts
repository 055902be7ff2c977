/** Where a node ran that a take-over or a forced failover has removed. The events must not hold its conninfo. */
import { keywordOf } from '../formats/conninfo.js';
import type { Voter } from './types.js';

export interface RemovedAddress {
  readonly name: string;
  readonly host: string | null;
  readonly hostaddr: string | null;
  readonly port: string | null;
}

export function removedAddresses(voters: readonly Voter[]): readonly RemovedAddress[] {
  return voters
    .filter(({ kind }) => kind === 'node')
    .map(({ name, conninfo }) => {
      const part = (keyword: string): string | null => keywordOf(conninfo, keyword) ?? null;
      return { name, host: part('host'), hostaddr: part('hostaddr'), port: part('port') };
    });
}
