/** Decides whether the server that votes under a name is still the same server. */
import { keywordOf } from '../formats/conninfo.js';
import type { Keeper } from '../model/state.js';
import type { Registry, Voter } from '../model/types.js';

const addressKeywords = ['host', 'hostaddr', 'port'] as const;

/**
 * A node at another address may be another server, and so may a witness that was added anew. Each counts as a
 * different voter. Otherwise one change could create two majorities that share no server.
 */
export function isSameVoter(a: Voter, b: Voter): boolean {
  if (a.name !== b.name || a.kind !== b.kind) return false;
  if (a.kind === 'witness') return a.identity?.token === b.identity?.token;
  if (a.conninfo === b.conninfo) return true;
  return addressKeywords.every(
    (keyword) => keywordOf(a.conninfo, keyword) === keywordOf(b.conninfo, keyword),
  );
}

/**
 * True if another server is to take this voter's name. The voter leaves R and then the voters, before the new
 * server counts.
 */
export function isReplaced({ voters, nodes, master }: Registry, name: string): boolean {
  const voter = voters.find((one) => one.name === name);
  return name !== master && voter !== undefined && !nodes.some((node) => isSameVoter(node, voter));
}

/** True if this host was given up: its name votes at an address that the local server does not know. */
export function isNameTakenByVoter({ registry, settings, lastLocalClusterState }: Keeper): boolean {
  const voter = registry?.voters.find(({ name }) => name === settings.name);
  if (voter === undefined || lastLocalClusterState === null) return false;
  return ![...lastLocalClusterState.nodes, ...lastLocalClusterState.voters].some((known) =>
    isSameVoter(known, voter),
  );
}

/** True if this host was given up, and the server that took its name is the master. */
export function isNameTakenByMaster(k: Keeper): boolean {
  return k.registry?.master === k.settings.name && isNameTakenByVoter(k);
}
