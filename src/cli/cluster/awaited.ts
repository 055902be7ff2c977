/**
 * Whom an election waits for that may miss acknowledged commits. The core counts members of R; the last master is none, but its data
 * have every acknowledged commit, so it ends the wait as well. Pure.
 */
import type { Restriction } from '../../core/history/ranking.js';
import type { Registry } from '../../core/model/types.js';

/** The last master comes last, unless it is the only one that helps. */
export function awaitedOf(
  { master, syncNeeded }: Registry,
  { satisfied, awaited }: Restriction,
  here: ReadonlySet<string>,
): readonly string[] {
  if (satisfied || master === null) return awaited;
  // Nobody but the master acknowledged them.
  if (syncNeeded === 0) return [master];
  return here.has(master) || awaited.includes(master) ? awaited : [...awaited, master];
}

/** 'n2', 'n2 or n3', '2 of n2, n3, n4', each perhaps with ', or for n1, the last master'. */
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
