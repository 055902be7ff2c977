/** Why `pgkeeper set` refuses a change after which zone_mode = strict would stop commits, or not be kept. Pure. */
import { hasZones, isInTwoZones } from '../../../core/model/zones.js';
import { streamOf } from '../../../core/switchover/switchover-checks.js';
import type { Changes } from '../../../postgres/registry/cluster-settings.js';
import { standbyNames } from '../../../settings/cluster/names.js';
import { answerOf, type ClusterPoll, masterOf } from '../../polls/cluster-poll.js';
import {
  mastersOfOneZone,
  nodeNamesOf,
  nodesIgnoringZones,
  nodesWithoutZone,
  syncSetUnder,
  zoneModeOf,
} from '../../polls/zones.js';

const zoneMode = 'pg_keeper.zone_mode';

export function zoneModeProblems(cluster: ClusterPoll, changes: Changes): readonly string[] {
  const { registry } = cluster;
  const wasStrict = zoneModeOf(cluster) === 'strict';
  const isStrict = Object.hasOwn(changes, zoneMode)
    ? changes[zoneMode]?.trim().toLowerCase() === 'strict'
    : wasStrict;
  const names = changes[standbyNames] ?? null;
  if (!isStrict || (wasStrict && names === null) || !hasZones(registry)) return [];
  const older = wasStrict ? [] : nodesIgnoringZones(cluster);
  if (older.length > 0)
    return [
      `the worker of ${older.join(', ')} is of an older release, and would ignore ${zoneMode}; upgrade it first`,
    ];
  const unzoned = nodesWithoutZone(registry);
  if (unzoned.length > 0)
    return [
      `${zoneMode} = strict needs a zone for ${unzoned.join(', ')}; give it with pgkeeper zone NODE ZONE`,
    ];
  if (names === null ? registry.syncWished === 0 : names.trim() === '') return [];
  const master = registry.master ?? '';
  const source = masterOf(cluster)?.observation;
  const streaming = nodeNamesOf(registry).filter(
    (name) =>
      source !== undefined && streamOf(source, name) !== undefined && answerOf(cluster, name) !== null,
  );
  const waits = `with ${zoneMode} = strict, every commit would wait`;
  if (!isInTwoZones(registry, master, syncSetUnder(cluster, master, streaming, names)))
    return [
      `${waits}: no standby outside the zone of ${master} would have to confirm it; pgkeeper check names the fix`,
    ];
  const unfit = mastersOfOneZone(cluster, names);
  return unfit.length === 0
    ? []
    : [
        `${waits} as soon as ${unfit.join(' or ')} is master; raise the count in ${standbyNames}, or use auto_sync`,
      ];
}
