/** Witnesses that were replaced, are behind, or are shared. Pure. */

import { isForeign } from '../../../core/history/foreign-server.js';
import { compareRegistry } from '../../../core/model/types.js';
import type { Neighbours } from '../../../postgres/voting/witness.js';
import { howTo } from '../../../text/platform-advice.js';
import type { ClusterPoll } from '../../polls/cluster-poll.js';
import { answered } from '../../polls/cluster-poll.js';
import type { Finding } from '../finding.js';
import { about, condition, findingOf } from '../finding.js';

const foreignWitness = condition('foreign-witness', 'problem', 'witness', 'election');

/** Each witness must still be the server that was added, and must store the current cluster state. */
export function witnessFindings(cluster: ClusterPoll): readonly Finding[] {
  const { registry } = cluster;
  return cluster.nodes.flatMap((node) => {
    const poll = answered(node);
    const { name, kind } = node.voter;
    if (kind !== 'witness' || poll === null) return [];
    const { observation } = poll;
    if (isForeign(registry, node.voter, observation))
      return [
        findingOf(
          foreignWitness,
          name,
          `a different server answers at the address of witness ${name} (timeline ${observation.timeline}, address ${observation.address || 'a local socket'}): its vote does not count`,
          `pgkeeper add-witness under another name, then pgkeeper del-witness ${name}`,
        ),
      ];
    if (!registry.voters.some((voter) => voter.name === name)) return [];
    const kept = observation.registry;
    const stored = kept === null ? 'nothing yet' : `cluster state ${kept.epoch}.${kept.version}`;
    const isPresent = kept !== null && compareRegistry(kept, registry) >= 0;
    return [
      ...neighbourFindings(cluster, name, poll.neighbours),
      isPresent
        ? about('ok', name, 'witness', `votes and stores ${stored}`)
        : about(
            'warning',
            name,
            'witness',
            `stores ${stored}; ${registry.epoch}.${registry.version} is the newest`,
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
    const fix = `on the host of a removed node: ${howTo('disable-worker')}; a copy needs a witness of its own: on its master pgkeeper del-witness ${witness}`;
    found.push(about('warning', witness, 'witness', text, fix));
  }
  const ownName = neighbours?.ownName ?? null;
  if (ownName !== null) {
    const text = `its server is a node of a cluster of its own (${ownName}): when another node is master there, it is a standby and its vote does not count`;
    const fix = 'use a server that is not part of another failover cluster';
    found.push(about('warning', witness, 'witness', text, fix));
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
