/**
 * A replica's worker has no session on most nodes. When it loses the master, it asks one other server at a
 * time for a newer cluster state. Its number of sessions therefore does not grow with the cluster.
 */
import { linkOf, livingMaster, masterLink, observe } from '../links/links.js';
import { due, type Turn } from '../links/turn.js';
import { isReplica, replicasOf } from '../model/replicas.js';
import type { Keeper } from '../model/state.js';

/** The time for each server. The search also waits this long first, to leave the processors to the election. */
const askForMs = 500;
/** A server that neither answers nor refuses gets this long. */
const silentMs = 2000;

/** Runs before the links are matched with the cluster state. */
export function searchMaster(k: Keeper, turn: Turn): void {
  if (!isReplica(k) || livingMaster(k) !== undefined) {
    if (k.search !== null) k.linksMatch = undefined;
    k.search = null;
    return;
  }
  k.search ??= { asked: null, since: k.now, round: 0 };
  const { asked, since, round } = k.search;
  const link = asked === null ? undefined : linkOf(k, asked);
  for (const each of [masterLink(k), link]) if (each !== undefined) observe(k, turn, each, askForMs / 2);
  const isSilent = link !== undefined && link.observation === null && link.failure === null;
  if (!due(k, turn, since + (isSilent ? silentMs : askForMs))) return;
  k.search = { asked: serverFor(k, round), since: k.now, round: round + 1 };
  k.linksMatch = undefined;
  due(k, turn, k.now + askForMs);
}

/** Nodes and replicas take turns. Another replica knows the master if a second site has taken over. */
function serverFor({ registry, settings }: Keeper, round: number): string | null {
  const nodes = registry?.nodes.filter(({ kind, name }) => kind === 'node' && name !== registry.master) ?? [];
  const replicas = replicasOf(registry).filter(({ name }) => name !== settings.name);
  const groups = [nodes, replicas].filter((group) => group.length > 0);
  const group = groups[round % groups.length];
  return group?.[Math.floor(round / groups.length) % group.length]?.name ?? null;
}
