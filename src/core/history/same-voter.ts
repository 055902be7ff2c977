/** Is it the same server that votes under that name? */
import { keywordOf } from '../formats/conninfo.js';
import type { Keeper } from '../model/state.js';
import type { Registry, Voter } from '../model/types.js';

const addressKeywords = ['host', 'hostaddr', 'port'] as const;

/**
 * Whoever is reached at another address may be another server, as a witness is that was added anew: it is another voter, or
 * two majorities that share nobody could be made in one step.
 */
export function isSameVoter(a: Voter, b: Voter): boolean {
  if (a.name !== b.name || a.kind !== b.kind) return false;
  if (a.kind === 'witness') return a.identity?.token === b.identity?.token;
  if (a.conninfo === b.conninfo) return true;
  return addressKeywords.every(
    (keyword) => keywordOf(a.conninfo, keyword) === keywordOf(b.conninfo, keyword),
  );
}

/** A voter whose place another server under its name is to take: it leaves R, then the voters, before that one counts. */
export function isReplaced({ voters, nodes, master }: Registry, name: string): boolean {
  const voter = voters.find((one) => one.name === name);
  return name !== master && voter !== undefined && !nodes.some((node) => isSameVoter(node, voter));
}

/** This host was given up: its name votes at an address of which the own server knew nothing. */
export function votesAnotherByItsName({ registry, settings, lastOwnRow }: Keeper): boolean {
  const voter = registry?.voters.find(({ name }) => name === settings.name);
  if (voter === undefined || lastOwnRow === null) return false;
  return ![...lastOwnRow.nodes, ...lastOwnRow.voters].some((known) => isSameVoter(known, voter));
}

/** And that one is the master. */
export function leadsAnotherByItsName(k: Keeper): boolean {
  return k.registry?.master === k.settings.name && votesAnotherByItsName(k);
}
