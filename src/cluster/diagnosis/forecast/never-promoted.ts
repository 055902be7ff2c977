/** Detects that every possible successor of the master has priority 0, and gives the fix. Pure. */

import { priorityOf } from '../../../core/model/plan.js';
import { answerOf, type ClusterPoll } from '../../polls/cluster-poll.js';
import type { Advice } from '../finding.js';
import { missingCommitsText } from './missing-commits.js';

/**
 * Uses the priority that each reachable node reports, and the one from set_priority for the others. Returns
 * null if some node may be promoted, or if no priority is known.
 */
export function neverPromoted(cluster: ClusterPoll): Advice | null {
  const { registry, nodes } = cluster;
  const pollOf = (name: string) => answerOf({ nodes }, name)?.observation;
  const master = registry.master ?? '';
  // A former master that is now a standby counts like any other node.
  const others = registry.nodes.filter(
    ({ name, kind }) => kind === 'node' && (name !== master || pollOf(name)?.inRecovery === true),
  );
  const priorities = others.flatMap(({ name, priority }) => {
    const poll = pollOf(name);
    const known = poll === undefined ? priority : priorityOf(registry, name, poll.priority);
    return known === undefined ? [] : [known];
  });
  const answering = others.filter(({ name }) => pollOf(name) !== undefined);
  const first =
    answering.find(({ name }) => missingCommitsText(cluster, name) === null) ?? answering[0] ?? others[0];
  if (first === undefined || priorities.length === 0 || priorities.some((priority) => priority > 0))
    return null;
  const isAlive = pollOf(master)?.inRecovery === false;
  const missing = missingCommitsText(cluster, first.name);
  const restart = pollOf(master) === undefined ? `start ${master} again; if it is lost, ` : '';
  const advice = isAlive
    ? `allow one with: pgkeeper priority ${first.name} 100`
    : `${restart}pgkeeper failover ${first.name} promotes that node despite its priority`;
  const standbys = priorities.length < others.length ? 'every standby that answers' : 'every standby';
  return {
    text: `no node may be promoted: ${standbys} has priority 0`,
    fix: missing === null ? advice : `${advice} (${missing})`,
  };
}
