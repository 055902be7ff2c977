/** Chooses the node to which a master hands over when its unit stops. Pure. */

import { neededOf } from '../../../core/lease/lease.js';
import { isInMaintenance, pauseOf, priorityOf } from '../../../core/model/plan.js';
import type { Observation } from '../../../core/model/types.js';
import { compareTargets } from '../../../core/switchover/target-order.js';
import { answered, answerOf, type ClusterPoll, workerStateOf } from '../../polls/cluster-poll.js';
import type { MoveFacts } from '../../polls/move-facts.js';
import { quorumOf } from '../../polls/quorum.js';
import { hostConditionsOf, isReplaced } from '../subjects/hosts.js';
import type { Loss } from './loss.js';
import { lossesOf } from './losses.js';
import { avoidedTargets, bestOf, predictSwitchover } from './switchover.js';

export type HandoverChoice = { readonly target: string } | { readonly target: null; readonly why: string };

/**
 * No loss prevents a handover, because the failover that would follow has it too. A node that keeps the logical slots
 * is preferred, then one that every proxy reaches, and then the one with the fewest losses.
 */
export function handoverTarget(facts: MoveFacts, self: string): HandoverChoice {
  const { cluster } = facts;
  const { registry } = cluster;
  const none = (why: string): HandoverChoice => ({ target: null, why });
  if (pauseOf(registry) !== null) return none('the cluster is paused');
  const staying = cluster.nodes.filter(
    (node) =>
      node.voter.name !== self &&
      answered(node) !== null &&
      !hostConditionsOf(cluster, node.voter.name).includes('stopping'),
  );
  const votes = staying.filter(({ voter }) => registry.voters.some(({ name }) => name === voter.name)).length;
  const needed = neededOf(registry, quorumOf(cluster, self));
  if (votes < needed) return none(`only ${votes} of the ${needed} needed voters would keep running`);
  const candidates = staying.flatMap((node) => {
    const { name, kind } = node.voter;
    const priority = priorityOf(registry, name, answered(node)?.observation.priority ?? 0);
    const isCandidate = kind === 'node' && priority > 0 && !isInMaintenance(registry, name);
    return isCandidate && workerStateOf(cluster, name) !== null && !isReplaced(cluster, name) ? [name] : [];
  });
  const lossesAt = (name: string, rule: Loss['handover']): readonly Loss[] =>
    lossesOf(facts, name).filter(({ handover }) => handover === rule);
  const keeping = candidates.filter((name) => lossesAt(name, 'shuns').length === 0);
  const allowed = keeping.length > 0 ? keeping : candidates;
  // A node that fails a check now may pass it within seconds, as after its own restart. The worker waits for that.
  const ready = allowed.filter((name) => predictSwitchover(cluster, name, true).would_be_done);
  const reached = ready.filter((name) => !avoidedTargets(cluster).includes(name));
  const usable = reached.length > 0 ? reached : ready;
  const fewest = Math.min(...usable.map((name) => lossesAt(name, 'avoids').length));
  const preferred = usable.filter((name) => lossesAt(name, 'avoids').length === fewest);
  const target = latestOf(cluster, preferred) ?? bestOf(cluster, allowed);
  return target === null ? none('no standby that keeps running can become master') : { target };
}

/** Among equal nodes, the one that started last. In a rolling update, it is the one that will not stop next. */
function latestOf(cluster: ClusterPoll, names: readonly string[]): string | null {
  const { registry } = cluster;
  const best = bestOf(cluster, names);
  if (best === null) return null;
  const observationOf = (name: string): Observation | undefined => answerOf(cluster, name)?.observation;
  const settingOf = (name: string): number => observationOf(name)?.priority ?? 0;
  const ageOf = (name: string): number => observationOf(name)?.birthAgeMs ?? Number.POSITIVE_INFINITY;
  const equals = names.filter((name) => compareTargets(registry, name, best, settingOf) === 0);
  return equals.reduce((latest, name) => (ageOf(name) < ageOf(latest) ? name : latest), best);
}
