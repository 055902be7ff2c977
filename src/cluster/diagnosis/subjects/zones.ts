/** Checks that commits are in two zones, and says what the loss of each zone would do. Pure. */

import { formatStandbyNames } from '../../../core/formats/standby-names.js';
import {
  areCommitsInTwoZones,
  hasZones,
  isInOtherZone,
  spansZones,
  zoneOf,
} from '../../../core/model/zones.js';
import { autoNeeded } from '../../../core/replication/sync-plan.js';
import { shellWord } from '../../../terminal/command-advice.js';
import { type ClusterPoll, masterOf, syncOf } from '../../polls/cluster-poll.js';
import { mastersOfOneZone, nodeNamesOf, nodesWithoutZone, zoneModeOf } from '../../polls/zones.js';
import { about, condition, type Finding, findingOf, nodeFinding } from '../finding.js';
import { zoneLossesOf } from '../forecast/zone-loss.js';
import { zoneWaitOf } from './held-commits.js';

const topic = 'zones';
const oneZone = condition('one-zone', 'warning', topic, 'none');
const idleZoneMode = condition('idle-zone-mode', 'warning', 'zone_mode', 'none');

const lacksZone = condition('lacks-zone', 'warning', topic, 'none', ['check']);
/** `check` prints these lines also if they are no warnings. */
export const survivedLoss = condition('zone-loss', 'ok', topic, 'none', ['check']);
const harmfulLoss = condition('zone-loss', 'warning', topic, 'none', ['check']);

export function zoneFindings(cluster: ClusterPoll): readonly Finding[] {
  const ofMode = modeFindings(cluster);
  if (!hasZones(cluster.registry)) return ofMode;
  const isKnown = masterOf(cluster) !== null && zoneOf(cluster.registry, cluster.registry.master) !== null;
  const losses = isKnown ? zoneLossesOf(cluster) : [];
  return [
    ...ofMode,
    ...memberFindings(cluster),
    ...commitFindings(cluster),
    ...losses.map(({ text, fix }) => findingOf(fix === null ? survivedLoss : harmfulLoss, null, text, fix)),
  ];
}

function modeFindings(cluster: ClusterPoll): readonly Finding[] {
  const { registry } = cluster;
  if (zoneModeOf(cluster) !== 'strict') return [];
  const idle = (why: string, fix: string): readonly Finding[] => [
    findingOf(idleZoneMode, null, `zone_mode = strict has no effect: ${why}`, fix),
  ];
  if (!hasZones(registry))
    return idle(
      'no node has a zone',
      'pgkeeper set pg_keeper.zone_mode=auto; give each node its zone with pgkeeper zone; then set strict again',
    );
  if (registry.syncWished === 0)
    return idle(
      'synchronous replication is off',
      'add a standby in another zone if there is none, then run: pgkeeper set pg_keeper.auto_sync=on',
    );
  return [
    about('ok', null, 'zone_mode', 'zone_mode is strict: without a standby in another zone, commits wait'),
  ];
}

function memberFindings(cluster: ClusterPoll): readonly Finding[] {
  const { registry } = cluster;
  const witnesses = registry.nodes.filter(({ kind, zone }) => kind === 'witness' && zone === undefined);
  const fix = 'pgkeeper zone NAME ZONE';
  return [
    ...nodesWithoutZone(registry).map((name) =>
      nodeFinding(lacksZone, name, "has no zone, so it counts as in the master's zone", fix),
    ),
    ...witnesses.map(({ name }) =>
      nodeFinding(lacksZone, name, 'has no zone, so the forecasts assume that it survives each loss', fix),
    ),
  ];
}

/** A degraded cluster, and one whose commits wait, have findings of their own. */
function commitFindings(cluster: ClusterPoll): readonly Finding[] {
  const { registry } = cluster;
  const { master } = registry;
  if (!spansZones(registry) || syncOf(registry) === 'degraded' || zoneWaitOf(cluster) !== null) return [];
  const unfit = mastersOfOneZone(cluster);
  const withZone = unfit.filter((name) => zoneOf(registry, name) !== null);
  if (areCommitsInTwoZones(registry) === true) {
    const outcome = zoneModeOf(cluster) === 'strict' ? 'wait' : 'be in one zone only';
    const text = `with ${withZone.join(' or ')} as master, commits would ${outcome}`;
    return [
      about('ok', null, topic, 'every commit is in two zones'),
      ...(withZone.length === 0 ? [] : [about('warning', null, topic, text, listFix(cluster))]),
    ];
  }
  const home = zoneOf(registry, master);
  if (home === null)
    return [
      findingOf(
        oneZone,
        null,
        `commits may be in one zone only: the master ${master} has no zone`,
        `pgkeeper zone ${shellWord(master ?? '')} ZONE`,
      ),
    ];
  const away = nodeNamesOf(registry).filter((name) => isInOtherZone(registry, master, name));
  const fix = unfit.includes(master ?? '') ? listFix(cluster) : `restore replication to ${away.join(' or ')}`;
  return [findingOf(oneZone, null, `commits may be in zone ${home} only, and would be lost with it`, fix)];
}

/** A list that suits every master. */
function listFix({ registry }: ClusterPoll): string {
  const names = nodeNamesOf(registry);
  const needed = Math.max(...names.map((name) => autoNeeded(registry, name)));
  const value = formatStandbyNames({ method: 'quorum', needed, names });
  return `remove synchronous_standby_names and use pg_keeper.auto_sync = on, or run: pgkeeper set ${shellWord(`synchronous_standby_names=${value}`)}`;
}
