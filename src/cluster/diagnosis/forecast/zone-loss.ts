/** Predicts what the loss of a whole zone would do, and names the smallest change that would avoid the harm. Pure. */

import { majorityOf, neededOf } from '../../../core/lease/lease.js';
import { isPair } from '../../../core/lease/two-nodes.js';
import type { Registry } from '../../../core/model/types.js';
import { isInTwoZones, zoneOf } from '../../../core/model/zones.js';
import { shellWord } from '../../../terminal/command-advice.js';
import { answerOf, type ClusterPoll, type NodePoll, syncOf } from '../../polls/cluster-poll.js';
import { syncModeOf } from '../../polls/durability.js';
import { nodesWithoutFencing, quorumOf, quorumsInUse, usesTieBreak } from '../../polls/quorum.js';
import { syncSetOf } from '../../polls/sync-set.js';
import { needsTwoZones, nodeNamesOf, syncSetUnder, zoneModeOf } from '../../polls/zones.js';
import { type Forecast, forecastOf } from './forecast.js';
import { type PlacedVoter, witnessFix } from './zone-majority.js';

export interface ZoneLoss {
  readonly text: string;
  /** Null if the cluster goes on by itself, and loses nothing. */
  readonly fix: string | null;
}

/** What happens to the commits after the loss. */
type Commits = 'two-zones' | 'one-zone' | 'one-node' | 'wait';

const gone: NodePoll['poll'] = { kind: 'silent', failure: { kind: 'timeout', message: 'its zone is lost' } };

/** Needs a running master. A node without a zone counts as in the master's zone. */
export function zoneLossesOf(cluster: ClusterPoll): readonly ZoneLoss[] {
  const zones = new Set(cluster.registry.nodes.flatMap(({ zone }) => zone ?? []));
  return [...zones].sort().map((zone) => lossOf(cluster, zone));
}

function placedVoters(registry: Registry): readonly PlacedVoter[] {
  const home = zoneOf(registry, registry.master);
  return registry.voters.map(({ name, kind }) => ({
    name,
    isWitness: kind === 'witness',
    zone: zoneOf(registry, name) ?? (kind === 'node' ? home : null),
  }));
}

function votersIn(registry: Registry, zone: string): readonly string[] {
  return placedVoters(registry).flatMap((voter) => (voter.zone === zone ? voter.name : []));
}

function lossOf(cluster: ClusterPoll, zone: string): ZoneLoss {
  const { registry } = cluster;
  const lost = votersIn(registry, zone);
  const nodes = cluster.nodes.map((node) =>
    lost.includes(node.voter.name) ? { ...node, poll: gone } : node,
  );
  const after = { ...cluster, nodes };
  const master = registry.master ?? '';
  const outcome = lost.includes(master) ? withoutMaster(after, zone) : withMaster(after, zone, master);
  const text = `if zone ${zone} is lost, ${outcome.text}`;
  if (lost.length !== 1 || !isPair(registry)) return { ...outcome, text };
  if (lost.includes(master) && usesTieBreak(after, null) && nodesWithoutFencing(cluster).length === 0)
    return { ...outcome, text: `${text}; no operator is needed if fencing_command still succeeds` };
  if (!quorumsInUse(cluster).includes('survivor')) return { ...outcome, text };
  return {
    text: `${text}; but a broken link between the zones gives two masters`,
    fix: majorityFix(after, zone),
  };
}

function withMaster(after: ClusterPoll, zone: string, master: string): ZoneLoss {
  const { registry } = after;
  const left = registry.voters.filter(({ name }) => answerOf(after, name) !== null).length;
  if (left < neededOf(registry, quorumOf(after, master)))
    return {
      text: `no majority is left, so writes stop until an operator runs ${failoverCommand(master)}${wayOutOfWait(after, master)}; no commit is lost`,
      fix: majorityFix(after, zone),
    };
  const commits = commitsUnder(after, master);
  const text = `${master} stays master; ${commitTexts[commits]}`;
  return { text, fix: waitFix(after, commits) };
}

function withoutMaster(after: ClusterPoll, zone: string): ZoneLoss {
  const forecast = forecastOf(after);
  const { would_promote: master, blockers, places } = forecast;
  const keepsCommits = syncOf(after.registry) === 'on' && forecast.commits.satisfied;
  const loss = keepsCommits ? 'no commit is lost' : 'acknowledged commits can be lost';
  const lossFix = keepsCommits ? [] : [commitFix(after, zone)];
  if (master !== null) {
    const commits = commitsUnder(after, master);
    // The node with the most WAL at that moment wins.
    const able = places.flatMap(({ name, place }) => (place === null ? [] : [name])).sort();
    const text = `${able.join(' or ')} takes over, and ${loss}; ${commitTexts[commits]}`;
    return { text, fix: lossFix[0] ?? waitFix(after, commits) };
  }
  if (places.every(({ name }) => answerOf(after, name) === null))
    return { text: 'no node is left', fix: noNodeFix(after, zone) };
  const best = places.find(({ name }) => answerOf(after, name) !== null)?.name ?? '';
  const causes = [...new Set(blockers.map(({ code, text }) => causeTexts[code] ?? text))];
  const needsConsent = blockers.some(({ code }) => code === 'no-majority' || code === 'missing-commits');
  const command = needsConsent ? failoverCommand(best) : `pgkeeper failover ${shellWord(best)}`;
  const fixes = [...blockers.flatMap(({ code }) => blockerFix(after, zone, code, best)), ...lossFix];
  return {
    text: `${causes.join(' and ')}, so writes stop until an operator runs ${command}${wayOutOfWait(after, best)}; ${loss}`,
    fix: fixes.join('; ') || 'pgkeeper explain shows what blocks a failover',
  };
}

type BlockerCode = Forecast['blockers'][number]['code'];

const causeTexts: Partial<Record<BlockerCode, string>> = {
  'no-majority': 'no majority is left',
  'missing-commits': 'too few synchronous standbys are left',
  'no-candidate': 'no node that may lead is left',
  paused: 'the cluster is paused',
};

function failoverCommand(node: string): string {
  return `pgkeeper failover ${shellWord(node)} --accept-data-loss`;
}

function blockerFix(after: ClusterPoll, zone: string, code: BlockerCode, best: string): readonly string[] {
  if (code === 'no-majority') return [majorityFix(after, zone)];
  if (code === 'paused') return ['pgkeeper resume'];
  if (code !== 'no-candidate') return [];
  return [`let ${best} lead: it needs a running worker, a priority above 0 and no maintenance`];
}

function commitFix(after: ClusterPoll, zone: string): string {
  const { registry } = after;
  const all = nodeNamesOf(registry);
  const master = registry.master ?? '';
  const outside = all.filter((name) => !votersIn(registry, zone).includes(name));
  const isMissing = (name: string): boolean =>
    !syncSetOf(registry).members.includes(name) || answerOf(after, name) === null;
  return isInTwoZones(registry, master, syncSetUnder(after, master, all))
    ? `restore replication to ${outside.filter(isMissing).join(' and ')}`
    : 'make commits wait for a standby in another zone';
}

function noNodeFix({ registry }: ClusterPoll, zone: string): string {
  const others = nodeNamesOf(registry).filter((name) => !votersIn(registry, zone).includes(name));
  return others.length === 0 ? 'add a node in another zone' : `bring back ${others.join(' or ')}`;
}

function majorityFix(after: ClusterPoll, zone: string): string {
  const { registry } = after;
  const lost = votersIn(registry, zone);
  const away = registry.voters.filter(({ name }) => !lost.includes(name) && answerOf(after, name) === null);
  const missing = majorityOf(registry.voters) - (registry.voters.length - lost.length - away.length);
  const comeBack = `bring back ${missing < away.length ? `${missing} of ` : ''}${away.map(({ name }) => name).join(', ')}`;
  return 2 * lost.length < registry.voters.length
    ? comeBack
    : (witnessFix(placedVoters(registry)) ?? comeBack);
}

const commitTexts: Readonly<Record<Commits, string>> = {
  'two-zones': 'commits stay in two zones',
  'one-zone': 'commits are then in one zone',
  'one-node': 'commits then wait for no standby',
  wait: 'commits then wait, because of strict mode',
};

function commitsUnder(after: ClusterPoll, master: string): Commits {
  const { registry } = after;
  const available = nodeNamesOf(registry).filter((name) => answerOf(after, name) !== null);
  const set = syncSetUnder(after, master, available);
  if (isInTwoZones(registry, master, set)) return 'two-zones';
  if (needsTwoZones(after, master)) return 'wait';
  if (set.needed > 0) return 'one-zone';
  return registry.syncWished > 0 && syncModeOf(after) === 'strict' ? 'wait' : 'one-node';
}

function endOfStrictModes(after: ClusterPoll): string {
  const modes = [
    ...(zoneModeOf(after) === 'strict' ? ['pg_keeper.zone_mode=auto'] : []),
    ...(syncModeOf(after) === 'strict' ? ['pg_keeper.sync_mode=auto'] : []),
  ];
  return `pgkeeper set ${modes.join(' ')}`;
}

function wayOutOfWait(after: ClusterPoll, master: string): string {
  return commitsUnder(after, master) === 'wait' ? ` and then ${endOfStrictModes(after)}` : '';
}

function waitFix(after: ClusterPoll, commits: Commits): string | null {
  return commits === 'wait'
    ? `add a node in a further zone; or, after such a loss: ${endOfStrictModes(after)}`
    : null;
}
