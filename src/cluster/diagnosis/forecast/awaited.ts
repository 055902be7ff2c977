/**
 * The nodes that an election waits for while acknowledged commits could be missing. The core counts members
 * of the synchronous set. The last master is not a member, but it has every acknowledged commit, so its
 * return also ends the wait. Pure.
 */
import type { Restriction } from '../../../core/history/ranking.js';
import type { Registry } from '../../../core/model/types.js';

/** Lists the last master at the end, or alone if no other node can end the wait. */
export function awaitedOf(
  { master, syncNeeded }: Registry,
  { satisfied, awaited }: Restriction,
  present: ReadonlySet<string>,
): readonly string[] {
  if (satisfied || master === null) return awaited;
  // Without synchronous standbys, only the master has every acknowledged commit.
  if (syncNeeded === 0) return [master];
  return present.has(master) || awaited.includes(master) ? awaited : [...awaited, master];
}

/** Returns 'n2', 'n2 or n3' or '2 of n2, n3, n4', optionally followed by ', or for n1, the last master'. */
export function awaitedText(
  { master, syncNeeded }: Registry,
  lacking: number,
  awaited: readonly string[],
): string {
  if (syncNeeded === 0) return awaited.join(', ');
  const members = awaited.filter((name) => name !== master);
  return [membersText(lacking, members), master !== null && awaited.includes(master) && lastMaster(master)]
    .filter((part) => typeof part === 'string' && part !== '')
    .join(', or for ');
}

function lastMaster(master: string): string {
  return `${master}, the last master`;
}

function membersText(lacking: number, members: readonly string[]): string {
  if (lacking > members.length) return '';
  if (lacking === members.length) return members.join(' and ');
  return lacking === 1 ? members.join(' or ') : `${lacking} of ${members.join(', ')}`;
}
