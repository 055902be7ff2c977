/** Checks the replicas: their state, their names, and the limits in which they must match the master. */
import { answered, type ClusterPoll, type ReplicaPoll } from '../../cluster/cluster-poll.js';
import { about, type Finding } from '../../cluster/finding.js';
import { replicaTroubles } from '../../cluster/replica-status.js';
import { factsOf, openFor, type ServerFacts } from './facts.js';
import { replicaLimitFindings } from './limits.js';

export async function replicaFindings(
  cluster: ClusterPoll,
  master: ServerFacts | undefined,
): Promise<readonly Finding[]> {
  const troubles = replicaTroubles(cluster);
  const examine = async (replica: ReplicaPoll): Promise<readonly Finding[]> => {
    const { name } = replica.voter;
    const found = [
      ...troubles.filter(({ node }) => node === name),
      ...nameFindings(replica),
      ...(master === undefined ? [] : await limitFindingsOf(replica, master)),
    ];
    return found.length > 0 ? found : [about('ok', name, 'replica', 'streams, and its worker runs')];
  };
  return (await Promise.all((cluster.replicas ?? []).map(examine))).flat();
}

function nameFindings(replica: ReplicaPoll): readonly Finding[] {
  const { name } = replica.voter;
  const own = answered(replica)?.observation.nodeName ?? name;
  if (own === name) return [];
  const text = `pg_keeper.node_name is '${own}' there, but it is registered as "${name}"`;
  return [
    about(
      'warning',
      name,
      'node_name',
      text,
      'correct that setting, or its conninfo in pgkeeper.replica_info',
    ),
  ];
}

async function limitFindingsOf(replica: ReplicaPoll, master: ServerFacts): Promise<readonly Finding[]> {
  if (answered(replica)?.observation.inRecovery !== true) return [];
  const client = await openFor(replica.voter.conninfo).catch(() => null);
  if (client === null) return [];
  const facts = await factsOf(client, replica.voter.name).catch(() => null);
  client.end().catch(() => undefined);
  return facts === null ? [] : replicaLimitFindings(master, facts);
}
