/** Predicts what the loss of a whole zone would do, and names the smallest change that would avoid the harm. Pure. */

import { neededOf } from '../../../core/lease/lease.js';
import type { Registry } from '../../../core/model/types.js';
import { isInTwoZones, zoneOf } from '../../../core/model/zones.js';
import { shellWord } from '../../../terminal/command-advice.js';
import { counted } from '../../../terminal/output.js';
import { answerOf, type ClusterPoll, type NodePoll, syncOf } from '../../polls/cluster-poll.js';
import { syncModeOf } from '../../polls/durability.js';
import { quorumOf } from '../../polls/quorum.js';
import { needsTwoZones, nodeNamesOf, syncSetUnder, zoneModeOf } from '../../polls/zones.js';
import { type Forecast, forecastOf } from './forecast.js';

export interface ZoneLoss {
  readonly zone: string;
  /** The master after the loss. Null if there is none until an operator acts. */
  readonly master: string | null;
  /** No acknowledged commit is lost, also if an operator has to promote a node. */
  readonly keepsCommits: boolean;
  /** What happens to later commits. Null without a master. */
  readonly commits: 'two-zones' | 'one-zone' | 'one-node' | 'wait' | null;
  readonly text: string;
  /** Null if the cluster goes on by itself, and loses nothing. */
  readonly mend: string | null;
}

const gone: NodePoll['poll'] = { kind: 'silent', failure: { kind: 'timeout', message: 'its zone is lost' } };

/** Needs a running master. A node without a zone counts as in the master's zone. */
export function zoneLossesOf(cluster: ClusterPoll): readonly ZoneLoss[] {
  const zones = new Set(cluster.registry.nodes.flatMap(({ zone }) => zone ?? []));
  return [...zones].sort().map((zone) => lossOf(cluster, zone));
}

function votersIn(registry: Registry, zone: string): readonly string[] {
  const home = zoneOf(registry, registry.master);
  return registry.voters
    .filter(({ name, kind }) => (zoneOf(registry, name) ?? (kind === 'node' ? home : null)) === zone)
    .map(({ name }) => name);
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
  return { zone, ...outcome, text: `zone ${zone} lost: ${outcome.text}` };
}

type Outcome = Omit<ZoneLoss, 'zone'>;

function withMaster(after: ClusterPoll, zone: string, master: string): Outcome {
  const { registry } = after;
  const left = registry.voters.filter(({ name }) => answerOf(after, name) !== null).length;
  if (left < neededOf(registry, quorumOf(after, master)))
    return {
      master: null,
      keepsCommits: true,
      commits: null,
      text: `no majority is left, so writes stop until an operator runs ${failoverCommand(master)}; no commit is lost`,
      mend: majorityMend(after, zone),
    };
  const commits = commitsUnder(after, master);
  const text = `${master} stays master; ${commitTexts[commits]}`;
  return { master, keepsCommits: true, commits, text, mend: waitMend(after, commits) };
}

function withoutMaster(after: ClusterPoll, zone: string): Outcome {
  const forecast = forecastOf(after);
  const { would_promote: master, blockers, places } = forecast;
  const keepsCommits = syncOf(after.registry) === 'on' && forecast.commits.satisfied;
  const loss = keepsCommits ? 'no commit is lost' : 'acknowledged commits can be lost';
  const lossMend = keepsCommits ? [] : ['make commits wait for a standby in another zone'];
  if (master !== null) {
    const commits = commitsUnder(after, master);
    // The node with the most WAL at that moment wins.
    const able = places.flatMap(({ name, place }) => (place === null ? [] : [name])).sort();
    const text = `${able.join(' or ')} takes over, and ${loss}; ${commitTexts[commits]}`;
    return { master, keepsCommits, commits, text, mend: lossMend[0] ?? waitMend(after, commits) };
  }
  const stopped = { master: null, keepsCommits, commits: null };
  if (places.every(({ name }) => answerOf(after, name) === null))
    return { ...stopped, keepsCommits: false, text: 'no node is left', mend: noNodeMend(after, zone) };
  const best = places.find(({ name }) => answerOf(after, name) !== null)?.name ?? '';
  const causes = [...new Set(blockers.map(({ code, text }) => causeTexts[code] ?? text))];
  const needsConsent = blockers.some(({ code }) => code === 'no-majority' || code === 'missing-commits');
  const command = needsConsent ? failoverCommand(best) : `pgkeeper failover ${shellWord(best)}`;
  const mends = [...blockers.flatMap(({ code }) => blockerMend(after, zone, code, best)), ...lossMend];
  return {
    ...stopped,
    text: `${causes.join(' and ')}, so writes stop until an operator runs ${command}; ${loss}`,
    mend: mends.join('; ') || 'pgkeeper explain shows what blocks a failover',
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

function blockerMend(after: ClusterPoll, zone: string, code: BlockerCode, best: string): readonly string[] {
  if (code === 'no-majority') return [majorityMend(after, zone)];
  if (code === 'paused') return ['pgkeeper resume'];
  if (code !== 'no-candidate') return [];
  return [`let ${best} lead: it needs a running worker, a priority above 0 and no maintenance`];
}

function noNodeMend({ registry }: ClusterPoll, zone: string): string {
  const others = nodeNamesOf(registry).filter((name) => !votersIn(registry, zone).includes(name));
  return others.length === 0 ? 'add a node in another zone' : `bring back ${others.join(' or ')}`;
}

/** Witnesses in a further zone must outnumber what the largest zone has more than the others together. */
function majorityMend(after: ClusterPoll, zone: string): string {
  const { registry } = after;
  const lost = votersIn(registry, zone);
  const { length: total } = registry.voters;
  const away = registry.voters.filter(({ name }) => !lost.includes(name) && answerOf(after, name) === null);
  if (2 * lost.length < total) return `bring back ${away.map(({ name }) => name).join(', ')}`;
  const witnesses = registry.voters
    .filter(({ name, kind }) => kind === 'witness' && lost.includes(name))
    .map(({ name }) => name);
  if (witnesses.length === lost.length) return `spread ${witnesses.join(', ')} over more zones`;
  const missing = 2 * lost.length - total + 1;
  const moved = witnesses.slice(0, Math.ceil(missing / 2));
  const added = missing - 2 * moved.length;
  const steps = [
    ...(moved.length > 0 ? [`move ${moved.join(', ')}`] : []),
    ...(added > 0 ? [`add ${counted(added, 'witness', 'witnesses')}`] : []),
  ];
  const hasThird = new Set(registry.nodes.flatMap((node) => node.zone ?? [])).size > 2;
  return hasThird
    ? `${steps.join(' and ')} outside zone ${zone}`
    : `${steps.join(' and ')}, in a third zone; with only two zones, no layout fails over by itself in both directions`;
}

const commitTexts: Readonly<Record<NonNullable<ZoneLoss['commits']>, string>> = {
  'two-zones': 'commits stay in two zones',
  'one-zone': 'commits are then in one zone',
  'one-node': 'commits then wait for no standby',
  wait: 'commits then wait, because of strict mode',
};

function commitsUnder(after: ClusterPoll, master: string): NonNullable<ZoneLoss['commits']> {
  const { registry } = after;
  const available = nodeNamesOf(registry).filter((name) => answerOf(after, name) !== null);
  const set = syncSetUnder(after, master, available);
  if (isInTwoZones(registry, master, set)) return 'two-zones';
  if (needsTwoZones(after, master)) return 'wait';
  if (set.needed > 0) return 'one-zone';
  return registry.syncWished > 0 && syncModeOf(after) === 'strict' ? 'wait' : 'one-node';
}

function waitMend(after: ClusterPoll, commits: ZoneLoss['commits']): string | null {
  if (commits !== 'wait') return null;
  const modes = [
    ...(zoneModeOf(after) === 'strict' ? ['pg_keeper.zone_mode=auto'] : []),
    ...(syncModeOf(after) === 'strict' ? ['pg_keeper.sync_mode=auto'] : []),
  ];
  return `add a node in a further zone; or, after such a loss: pgkeeper set ${modes.join(' ')}`;
}
