/** The pools of `pgkeeper run --pools` that its nodes do not reach. Pure. */

import { type Finding, nodeFinding } from '../../cluster/diagnosis/finding.js';
import { notApplied } from '../../cluster/diagnosis/subjects/unapplied.js';
import { answeringNodes, type ClusterPoll, workerStateOf } from '../../cluster/polls/cluster-poll.js';
import { formatHostPort } from '../../core/formats/conninfo.js';
import type { MissingPool } from '../../postgres/reports/missing-pools.js';
import { runTopics } from '../../postgres/reports/run-report.js';
import type { PoolFault } from '../../postgres/reports/worker-report.js';
import { poolConsole } from '../../postgres/upkeep/pool-login.js';
import { splitConsoles } from '../../settings/pgbouncer.js';

const addressOf = (pool: MissingPool): string => formatHostPort(poolConsole(pool));

/**
 * The pools that every running node expects, and none reaches. To scale the pools down, the nodes get another list
 * one after the other. So a pool counts as removed on purpose as soon as one node no longer names it.
 */
export function lostPools(
  cluster: ClusterPoll,
): readonly { readonly conninfo: string; readonly fault: PoolFault }[] {
  const [first = [], ...others] = answeringNodes(cluster)
    .filter(({ voter }) => workerStateOf(cluster, voter.name) !== null)
    .map(({ poll }) => poll.missingPools ?? []);
  return first
    .filter((pool) => others.every((list) => list.some((one) => addressOf(one) === addressOf(pool))))
    .map((pool) => ({
      conninfo: poolConsole(pool),
      fault: {
        address: addressOf(pool),
        kind: pool.isAbsent ? 'stopped' : 'console',
        isOwn: true,
        detail: pool.why,
      },
    }));
}

/** A pool that works for another node. As master, this node could not pause it. */
export function silentPoolFindings(cluster: ClusterPoll): readonly Finding[] {
  const nodes = answeringNodes(cluster);
  const listed = nodes.flatMap(({ poll }) =>
    splitConsoles(poll.keeperSettings['pgbouncer'] ?? '').map(formatHostPort),
  );
  return nodes.flatMap(({ voter, poll }) => {
    const silent = (poll.missingPools ?? []).filter(
      (one) => !one.isAbsent && listed.includes(addressOf(one)),
    );
    const reason = silent.map((one) => `${addressOf(one)}: ${one.why}`).join('; ');
    const fix =
      "let this node reach the pool's port; until then a switchover gives the pool's clients errors";
    return silent.length === 0
      ? []
      : nodeFinding(notApplied, voter.name, `has not applied ${runTopics.pools}: ${reason}`, fix);
  });
}
