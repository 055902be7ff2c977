/** Why `pgkeeper set` refuses a change after which zone_mode = strict would stop commits, or not be kept. Pure. */
import { isInTwoZones } from '../../../core/model/zones.js';
import { streamOf } from '../../../core/switchover/switchover-checks.js';
import type { Changes } from '../../../postgres/registry/cluster-settings.js';
import { standbyNames } from '../../../settings/cluster/names.js';
import { parseBoolean } from '../../../text/setting-values.js';
import { answerOf, type ClusterPoll, masterOf } from '../../polls/cluster-poll.js';
import {
  mastersOfOneZone,
  type NewDesiredSync,
  nodeNamesOf,
  nodesWithoutZone,
  syncSetUnder,
  zoneModeOf,
} from '../../polls/zones.js';

const zoneMode = 'pg_keeper.zone_mode';
const waits = `with ${zoneMode} = strict, every commit would wait`;

function isStrictAfter(cluster: ClusterPoll, changes: Changes): boolean {
  if (!Object.hasOwn(changes, zoneMode)) return zoneModeOf(cluster) === 'strict';
  return changes[zoneMode]?.trim().toLowerCase() === 'strict';
}

export function zoneModeProblems(cluster: ClusterPoll, changes: Changes): readonly string[] {
  if (!isStrictAfter(cluster, changes)) return [];
  const isNew = zoneModeOf(cluster) !== 'strict';
  const desiredSync: NewDesiredSync = {
    names: changes[standbyNames] ?? undefined,
    autoSync: parseBoolean(changes['pg_keeper.auto_sync'] ?? '') ?? undefined,
  };
  if (changes[standbyNames] === null)
    return [
      `${standbyNames} would then come from each server's files; set ${zoneMode}=auto first, and strict afterwards`,
    ];
  if (!isNew && desiredSync.names === undefined && desiredSync.autoSync !== true) return [];
  const problem = (isNew ? memberProblem(cluster) : null) ?? waitProblem(cluster, desiredSync);
  return problem === null ? [] : [problem];
}

function memberProblem(cluster: ClusterPoll): string | null {
  const unzoned = nodesWithoutZone(cluster.registry);
  if (unzoned.length > 0)
    return `${zoneMode} = strict needs a zone for ${unzoned.join(', ')}; give it with pgkeeper zone NODE ZONE`;
  const unknown = nodeNamesOf(cluster.registry).filter((name) => !answerOf(cluster, name)?.zoneMode);
  return unknown.length === 0
    ? null
    : `${zoneMode} = strict needs a running server and worker on ${unknown.join(', ')}`;
}

function waitProblem(cluster: ClusterPoll, desiredSync: NewDesiredSync): string | null {
  const { registry } = cluster;
  const master = registry.master ?? '';
  const all = nodeNamesOf(registry);
  // Strict mode has no effect while sync stays off.
  if (
    syncSetUnder(cluster, master, all, desiredSync).needed === 0 &&
    (desiredSync.names !== undefined || registry.syncWished === 0)
  )
    return null;
  const source = masterOf(cluster)?.observation;
  const streaming = all.filter(
    (name) =>
      source !== undefined && streamOf(source, name) !== undefined && answerOf(cluster, name) !== null,
  );
  if (!isInTwoZones(registry, master, syncSetUnder(cluster, master, streaming, desiredSync)))
    return `${waits}: no standby outside the zone of ${master} would have to confirm it; pgkeeper check names the fix`;
  const unfit = mastersOfOneZone(cluster, desiredSync);
  return unfit.length === 0
    ? null
    : `${waits} as soon as ${unfit.join(' or ')} is master; raise the count in ${standbyNames}, or use auto_sync`;
}
