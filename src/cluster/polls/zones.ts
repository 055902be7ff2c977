/** What the zones mean for the commits of the cluster now. Pure. */

import type { SyncState } from '../../core/model/effects.js';
import { priorityOf } from '../../core/model/plan.js';
import type { Registry } from '../../core/model/types.js';
import { hasZones, isInTwoZones, zoneOf } from '../../core/model/zones.js';
import { autoList, isAutoByDefault, resolveDesiredSync } from '../../core/replication/sync-plan.js';
import type { ZoneMode } from '../../postgres/reports/zone-notice.js';
import { answeringNodes, answerOf, type ClusterPoll, settingsOfNode, workerStateOf } from './cluster-poll.js';

/** What the node's worker reports, or else what its server has. Null for a node that does not answer. */
export function zoneModeOfNode(cluster: ClusterPoll, name: string): ZoneMode | null {
  const poll = answerOf(cluster, name);
  return poll === null ? null : (poll.zoneMode ?? settingsOfNode(poll, name).settings?.zoneMode ?? 'auto');
}

/** The master's mode is the one in force. Without a master, that of the first node that answers. */
export function zoneModeOf(cluster: ClusterPoll): ZoneMode {
  const names = [cluster.registry.master ?? '', ...answeringNodes(cluster).map(({ voter }) => voter.name)];
  return names.flatMap((name) => zoneModeOfNode(cluster, name) ?? [])[0] ?? 'auto';
}

/** True if commits under this master must be in two zones, and wait otherwise. */
export function needsTwoZones(cluster: ClusterPoll, master: string | null): boolean {
  const { registry } = cluster;
  return hasZones(registry) && registry.syncWished > 0 && zoneModeOfNode(cluster, master ?? '') === 'strict';
}

/** The nodes whose running worker has not noticed the first zone yet. */
export function nodesUnawareOfZones(cluster: ClusterPoll): readonly string[] {
  return answeringNodes(cluster)
    .filter(
      ({ poll: { zoneMode, observation } }) => !zoneMode && hasZones(observation.registry ?? { nodes: [] }),
    )
    .map(({ voter }) => voter.name)
    .filter((name) => workerStateOf(cluster, name)?.isCalm === true);
}

export function nodesWithoutZone(registry: Registry): readonly string[] {
  return nodeNamesOf(registry).filter((name) => zoneOf(registry, name) === null);
}

export function nodeNamesOf({ nodes }: Registry): readonly string[] {
  return nodes.filter(({ kind }) => kind === 'node').map(({ name }) => name);
}

/** Settings that `pgkeeper set` is about to give every node. */
export interface NewDesiredSync {
  readonly names?: string | undefined;
  readonly autoSync?: boolean | undefined;
}

/** True if that node, as master, takes its desired configuration from auto_sync, which follows the zones. */
export function usesAutoSync(cluster: ClusterPoll, name: string, { autoSync }: NewDesiredSync = {}): boolean {
  const poll = answerOf(cluster, name) ?? answeringNodes(cluster)[0]?.poll;
  const { registry } = cluster;
  if (
    poll === undefined ||
    !(autoSync ?? settingsOfNode(poll, name).settings?.autoSync ?? isAutoByDefault(registry))
  )
    return false;
  if (poll.configuredNames !== undefined) return poll.configuredNames === null;
  return registry.syncWish === autoList(registry, registry.master);
}

/** R and k under `master`, while only the nodes in `available` stream. */
export function syncSetUnder(
  cluster: ClusterPoll,
  master: string,
  available: readonly string[],
  change: NewDesiredSync = {},
): Pick<SyncState, 'members' | 'needed'> {
  const { registry } = cluster;
  const ownList =
    (master !== registry.master && answerOf(cluster, master)?.configuredNames) || registry.syncWish;
  const text = change.names ?? (usesAutoSync(cluster, master, change) ? autoList(registry, master) : ownList);
  const desiredSync = resolveDesiredSync(
    text,
    master,
    master === registry.master ? null : registry.master,
    registry.nodes,
  );
  if (desiredSync.kind === 'refused') return { members: [], needed: 0 };
  const members = desiredSync.members.filter((name) => available.includes(name));
  return { members, needed: Math.min(desiredSync.needed, members.length) };
}

/** The nodes under which commits would stay in one zone, although every standby streams. */
export function mastersOfOneZone(cluster: ClusterPoll, change: NewDesiredSync = {}): readonly string[] {
  const { registry } = cluster;
  const all = nodeNamesOf(registry);
  const mayLead = (name: string): boolean =>
    name === registry.master ||
    priorityOf(registry, name, answerOf(cluster, name)?.observation.priority ?? 1) > 0;
  return all.filter(
    (name) => mayLead(name) && !isInTwoZones(registry, name, syncSetUnder(cluster, name, all, change)),
  );
}
