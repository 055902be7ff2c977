/** Checks that commits wait for as many standbys as they should. Pure. */

import { formatStandbyNames } from '../../../core/formats/standby-names.js';
import type { Registry } from '../../../core/model/types.js';
import { neededForMinority, resolveDesiredSync } from '../../../core/replication/sync-plan.js';
import { counted } from '../../../terminal/output.js';
import { shellWord } from '../../../text/shell-word.js';
import { answerOf, type ClusterPoll, settingsOfNode, syncOf } from '../../polls/cluster-poll.js';
import { syncSetOf } from '../../polls/sync-set.js';
import { nodeNamesOf } from '../../polls/zones.js';
import type { Advice } from '../finding.js';
import { about, condition, type Finding, findingOf, problemOf } from '../finding.js';
import { heldCommitsOf } from './held-commits.js';
import { slowCommitFindings, waitingSince } from './slow-commits.js';
import { weakenedSyncFindings } from './weakened-sync.js';

export const commitsWait = condition('commits-wait', 'problem', 'sync', 'none', [
  'status',
  'check',
  'explain',
]);
const degraded = condition('degraded', 'problem', 'sync', 'polled');
const tooFewStandbys = condition('too-few-standbys', 'warning', 'sync', 'none');

export function syncFindings(cluster: ClusterPoll): readonly Finding[] {
  const held = heldCommitsOf(cluster);
  if (held.length > 0)
    return held.map(({ text, fix }) => findingOf(commitsWait, null, text + waitingSince(cluster), fix));
  const weakened = weakenedSyncFindings(cluster);
  return [...slowCommitFindings(cluster), ...weakened, ...syncSetFindings(cluster, weakened.length > 0)];
}

function syncSetFindings(cluster: ClusterPoll, isWeakened: boolean): readonly Finding[] {
  const { registry } = cluster;
  if (syncOf(registry) === 'degraded')
    return [
      findingOf(
        degraded,
        null,
        'synchronous replication is degraded: if the master fails now, no standby can take over without losing commits',
        'bring back a standby that is listed in synchronous_standby_names',
      ),
    ];
  const tooFew = tooFewSync(registry);
  if (tooFew !== null) return [findingOf(tooFewStandbys, null, tooFew.text, tooFew.fix)];
  if (isWeakened) return [];
  if (!isLeftOff(cluster)) return minorityFindings(registry);
  const text =
    'synchronous replication is off: a failover loses the commits that the master had not yet sent';
  if (!isUnchosen(cluster))
    return [about('warning', null, 'sync', text, `unless that is intended, ${setNames(anyOfAll(registry))}`)];
  const fix = [
    'nobody has chosen that. Run the first command to make each commit wait for a standby, or the second to accept the loss:',
    'pgkeeper set pg_keeper.auto_sync=on',
    'pgkeeper set pg_keeper.auto_sync=off',
  ];
  return [problemOf('none', null, 'sync', text, fix.join('\n'))];
}

/** Asynchronous replication was the default before release 0.10.0, and an upgrade does not end it. */
function isUnchosen(cluster: ClusterPoll): boolean {
  const { master, syncWish } = cluster.registry;
  const poll = answerOf(cluster, master);
  if (master === null || poll === null || syncWish !== '' || poll.configuredNames === '') return false;
  return settingsOfNode(poll, master).settings?.autoSync === null;
}

function minorityFindings(registry: Registry): readonly Finding[] {
  const { syncWished: wished, syncWish, voters } = registry;
  const needed = neededForMinority(registry);
  if (wished === 0 || wished >= needed) return [];
  const text = `commits wait for ${counted(wished, 'standby', 'standbys')} (${syncWish}): if the master and ${counted(wished, 'synchronous standby', 'synchronous standbys')} are lost together, no node is promoted, although ${voters.length - wished - 1} of ${voters.length} voters are a majority`;
  return [
    about(
      'warning',
      null,
      'sync',
      text,
      `to survive the loss of any ${needed} nodes, ${setNames(anyOfAll(registry))}`,
    ),
  ];
}

function anyOfAll(registry: Registry): string {
  return formatStandbyNames({
    method: 'quorum',
    needed: neededForMinority(registry),
    names: nodeNamesOf(registry),
  });
}

function setNames(names: string): string {
  return `run: pgkeeper set ${shellWord(`synchronous_standby_names=${names}`)}`;
}

/**
 * Sync also counts as on if the master has a synchronous_standby_names that the cluster state does not record
 * yet.
 */
function isLeftOff(cluster: ClusterPoll): boolean {
  const { registry, nodes } = cluster;
  const master = answerOf({ nodes }, registry.master)?.observation;
  const isSet = master === undefined || master.inRecovery || master.names !== '';
  return syncOf(registry) === 'off' && !isSet && nodeNamesOf(registry).length > 1;
}

/** Warns if commits wait for fewer standbys than configured. Degraded mode has its own warning. */
function tooFewSync(registry: Registry): Advice | null {
  const { needed, wished, members } = syncSetOf(registry);
  if (needed === 0 || needed >= wished) return null;
  const desiredSync = resolveDesiredSync(registry.syncWish, registry.master ?? '', null, registry.nodes);
  const named = desiredSync.kind === 'desired-sync' ? desiredSync.members : [];
  const missing = named.filter((name) => !members.includes(name));
  const text = `commits wait for ${counted(needed, 'standby', 'standbys')}, but synchronous_standby_names asks for ${wished}`;
  return {
    text,
    fix:
      named.length < wished
        ? `the setting lists only ${counted(named.length, 'other registered node')}: correct the names, or ask for fewer standbys`
        : `restore replication to ${missing.join(', ') || 'every standby that it lists'}`,
  };
}
