/** Polls every server that the connected one knows of, directly or through another replica. Changes nothing. */

import type { Session } from '../../../cluster/connection/session.js';
import { answered, type NodePoll, pollAsked, pollDirectly } from '../../../cluster/polls/cluster-poll.js';
import type { Answered } from '../../../cluster/polls/server-poll.js';
import { witnessKeyOf } from '../../../core/history/foreign-server.js';
import { replicasOf } from '../../../core/model/replicas.js';
import { compareRegistry, isDrill, type Registry, type Voter } from '../../../core/model/types.js';
import { refused } from '../../../terminal/exit-codes.js';

export interface Inspection {
  readonly own: Answered;
  /** The cluster state of the connected server. */
  readonly registry: Registry;
  /** The nodes and witnesses. */
  readonly voters: readonly NodePoll[];
  readonly replicas: readonly NodePoll[];
}

export async function inspectCluster(session: Session): Promise<Inspection> {
  const own = await pollAsked(session);
  const { registry } = own.observation;
  if (registry === null) throw refused('no node is registered in this database');
  const polls = new Map<string, Promise<NodePoll>>();
  const pollOnce = (voter: Voter, known: Registry): Promise<NodePoll> => {
    const key = JSON.stringify([voter.name, voter.conninfo, witnessKeyOf(known, voter)]);
    const poll =
      polls.get(key) ?? pollDirectly(known, voter, voter.kind === 'node').then((poll) => ({ voter, poll }));
    polls.set(key, poll);
    return poll;
  };
  const pollAll = async (known: Registry): Promise<Inspection> => {
    const listed = new Map([...known.voters, ...known.nodes].map((voter) => [voter.name, voter]));
    const others = replicasOf(known).map(
      ({ name, conninfo, seqno }): Voter => ({ name, conninfo, seqno, kind: 'node', database: '' }),
    );
    const [voters = [], replicas = []] = await Promise.all(
      [[...listed.values()], others].map((list) => Promise.all(list.map((one) => pollOnce(one, known)))),
    );
    return { own, registry, voters, replicas };
  };
  const first = await pollAll(registry);
  // A replica that lags does not know the nodes that were added since.
  const newest = [...first.voters, ...first.replicas]
    .flatMap((server) => answered(server)?.observation.registry ?? [])
    .filter((one) => one.systemIdentifier === registry.systemIdentifier && isDrill(one) === isDrill(registry))
    .reduce((a, b) => (compareRegistry(b, a) > 0 ? b : a), registry);
  const second = await pollAll(newest);
  return {
    ...first,
    voters: [...new Set([...first.voters, ...second.voters])],
    replicas: [...new Set([...first.replicas, ...second.replicas])],
  };
}
