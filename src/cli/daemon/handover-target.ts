/** Chooses the node to which a master hands over when its unit stops. Pure. */
import { neededOf } from '../../core/lease/lease.js';
import { isInMaintenance, pauseOf, priorityOf } from '../../core/model/plan.js';
import { answered, type ClusterPoll, workerStateOf } from '../cluster/cluster-poll.js';
import { hostConditionsOf, isReplaced } from '../cluster/host-findings.js';
import { quorumOf } from '../cluster/quorum.js';
import { bestOf, rehearsalOf } from '../commands/switchover/rehearsal.js';

export type HandoverChoice = { readonly target: string } | { readonly target: null; readonly why: string };

/** `lossesAt` names what would not survive a switchover to a node. */
export function handoverTarget(
  cluster: ClusterPoll,
  self: string,
  lossesAt: (name: string) => readonly string[],
): HandoverChoice {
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
  const lossless = candidates.filter((name) => lossesAt(name).length === 0);
  // A node that fails a check now may pass it within seconds, as after its own restart. The worker waits for that.
  const ready = lossless.filter((name) => rehearsalOf(cluster, name).would_be_done);
  const target = bestOf(cluster, ready) ?? bestOf(cluster, lossless);
  if (target !== null) return { target };
  return none(candidates.flatMap(lossesAt)[0] ?? 'no standby that keeps running can become master');
}
