/** Checks workers, witnesses and votes. Pure. */
import { isForeign } from '../../../core/history/foreign-server.js';
import { areTwoNodes } from '../../../core/lease/two-nodes.js';
import { pauseOf, priorityOf } from '../../../core/model/plan.js';
import { compareRegistry } from '../../../core/model/types.js';
import type { Neighbours } from '../../../postgres/voting/witness.js';
import { answered, type ClusterPoll, workerStateOf } from '../../cluster/cluster-poll.js';
import { about, type Finding } from '../../cluster/finding.js';
import { mixedQuorum } from '../../cluster/quorum.js';
import { statusOf } from '../status.js';

export function findingsOfQuorum(cluster: ClusterPoll): readonly Finding[] {
  return [
    ...workerFindings(cluster),
    ...plannedFindings(cluster),
    ...witnessFindings(cluster),
    ...quorumFindings(cluster),
  ];
}

function workerFindings(cluster: ClusterPoll): readonly Finding[] {
  const found: Finding[] = [];
  for (const node of cluster.nodes) {
    const poll = answered(node);
    if (poll === null || node.voter.kind !== 'node') continue;
    const { name } = node.voter;
    const state = workerStateOf(cluster, name);
    if (state === null)
      found.push(
        about(
          'problem',
          name,
          'worker',
          poll.observation.inRecovery
            ? 'no worker runs beside it, so it cannot be promoted'
            : 'no worker runs beside it, so this master is neither monitored nor fenced',
          `on its host: pgkeeper worker (or systemctl start pgkeeper)`,
        ),
      );
    else if (poll.observation.fenced)
      found.push(about('warning', name, 'state', `is fenced (${state}): it waits to follow a master`, null));
    else found.push(about('ok', name, 'worker', `its worker reports ${state}`));
    if (!cluster.registry.voters.some((voter) => voter.name === name))
      found.push(
        about(
          'warning',
          name,
          'votes',
          "is registered but has no vote yet: the master's worker adds it when it streams",
          null,
        ),
      );
    if (priorityOf(cluster.registry, name, poll.observation.priority) === 0)
      found.push(about('warning', name, 'priority', 'has priority 0: it votes, but is never promoted', null));
  }
  return found;
}

/** Reports a pause or a maintenance that has not been ended. */
function plannedFindings({ registry }: ClusterPoll): readonly Finding[] {
  const found: Finding[] = [];
  if (pauseOf(registry) !== null)
    found.push(
      about(
        'problem',
        null,
        'pause',
        'the cluster is paused: no node is promoted or fenced automatically',
        'when the work is done: pgkeeper resume',
      ),
    );
  for (const { name, maintenance } of registry.nodes) {
    if (maintenance === true)
      found.push(
        about(
          'warning',
          name,
          'maintenance',
          'is in maintenance: it will not be promoted, and its worker leaves its server alone',
          `when the work is done: pgkeeper maintenance ${name} off`,
        ),
      );
  }
  return found;
}

/** Each witness must still be the server that was added, and must store the current cluster state. */
function witnessFindings(cluster: ClusterPoll): readonly Finding[] {
  const { registry } = cluster;
  return cluster.nodes.flatMap((node) => {
    const poll = answered(node);
    const { name, kind } = node.voter;
    if (kind !== 'witness' || poll === null) return [];
    const { observation } = poll;
    if (isForeign(registry, node.voter, observation))
      return [
        about(
          'problem',
          name,
          'witness',
          `a different server answers at its address (timeline ${observation.timeline}, address ${observation.address || 'a local socket'}): its vote does not count`,
          `pgkeeper add-witness under another name, then pgkeeper del-witness ${name}`,
        ),
      ];
    if (!registry.voters.some((voter) => voter.name === name))
      return [
        about(
          'warning',
          name,
          'votes',
          "is registered but has no vote yet: the master's worker adds it",
          null,
        ),
      ];
    const kept = observation.registry;
    const row = kept === null ? 'nothing yet' : `cluster state ${kept.epoch}.${kept.version}`;
    const isPresent = kept !== null && compareRegistry(kept, registry) >= 0;
    return [
      ...neighbourFindings(cluster, name, poll.neighbours),
      isPresent
        ? about('ok', name, 'witness', `votes and stores ${row}`)
        : about(
            'warning',
            name,
            'witness',
            `stores ${row}; ${registry.epoch}.${registry.version} is the newest`,
            null,
          ),
    ];
  });
}

/**
 * Reports other users of a witness. A copy of this cluster competes for its vote. Another cluster with the
 * same role can read this cluster's conninfos.
 */
function neighbourFindings(
  { registry }: ClusterPoll,
  witness: string,
  neighbours: Neighbours | undefined,
): readonly Finding[] {
  const found: Finding[] = [];
  const foreignWorkers = (neighbours?.workers ?? []).filter(
    ({ name, places }) => places > 1 || !registry.nodes.some((node) => node.name === name),
  );
  if (foreignWorkers.length > 0) {
    const who = foreignWorkers.map(({ name, places }) =>
      places > 1 ? `${name} from ${places} addresses` : name,
    );
    const text = `workers that are not of this cluster use it under the same system identifier (${who.join(', ')}): they belong to a removed node, or to a copy of this cluster, which competes for its vote`;
    const mend = `on the host of a removed node: systemctl disable --now pgkeeper; a copy needs a witness of its own: on its master pgkeeper del-witness ${witness}`;
    found.push(about('warning', witness, 'witness', text, mend));
  }
  const ownName = neighbours?.ownName ?? null;
  if (ownName !== null) {
    const text = `its server is a node of a cluster of its own (${ownName}): when another node is master there, it is a standby and its vote does not count`;
    const mend = 'use a server that is not part of another failover cluster';
    found.push(about('warning', witness, 'witness', text, mend));
  }
  const clusters = neighbours?.clusters ?? 0;
  if (clusters > 0)
    found.push(
      about(
        'warning',
        witness,
        'witness',
        `the role and database of its conninfo are shared with ${clusters} other ${clusters === 1 ? 'cluster' : 'clusters'}: each can read the conninfos of the other, passwords included`,
        'on the witness: a database and a role for each cluster, then del-witness and add-witness',
      ),
    );
  return found;
}

function quorumFindings(cluster: ClusterPoll): readonly Finding[] {
  const { quorum, master } = statusOf(cluster);
  const { voters } = cluster.registry;
  const mixed = mixedQuorum(cluster);
  const found: Finding[] =
    mixed === null
      ? []
      : [about('problem', null, 'quorum', mixed, 'give every node the same pg_keeper.quorum, and reload')];
  if (voters.length === 1)
    found.push(
      about(
        'problem',
        null,
        'quorum',
        'there is only one voter: no node could take over',
        'run pgkeeper join on the other hosts, or register their standbys: pgkeeper add-node NAME CONNINFO',
      ),
    );
  if (areTwoNodes(voters) && mixed === null)
    found.push(
      quorum.needed === 2
        ? about(
            'problem',
            null,
            'quorum',
            'two nodes without a witness and quorum = strict: with one lost there is no majority, so no failover',
            'add a third node or a witness',
          )
        : about(
            'warning',
            null,
            'quorum',
            'two nodes without a witness: no majority is possible, so a split network can give two masters',
            'add a third node or a witness, and set fencing_command until then',
          ),
    );
  if (voters.length > 2 && voters.length % 2 === 0)
    found.push(
      about(
        'warning',
        null,
        'quorum',
        `${voters.length} voters tolerate the loss of only ${voters.length - quorum.needed}, the same as ${voters.length - 1} voters`,
        'an odd number is better: add a witness, or remove one',
      ),
    );
  if (voters.length === 2 && voters.some((voter) => voter.kind === 'witness'))
    found.push(
      about(
        'problem',
        null,
        'quorum',
        'one node and a witness: if the witness is lost, the node stops taking writes, and no other node could take over',
        'register a standby: pgkeeper add-node NAME CONNINFO; or remove the witness',
      ),
    );
  if (quorum.held < quorum.needed && workerStateOf(cluster, master ?? '') !== null)
    found.push(
      about(
        'problem',
        null,
        'lease',
        `${master ?? 'the master'} holds ${quorum.held} of ${quorum.voters} votes, and needs ${quorum.needed}`,
        'see the log of its worker',
      ),
    );
  else if (quorum.held >= quorum.needed)
    found.push(
      about(
        'ok',
        null,
        'lease',
        `${master} holds ${quorum.held} of ${quorum.voters} votes, ${quorum.needed} needed`,
      ),
    );
  return found;
}
