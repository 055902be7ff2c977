/** Checks the replicas: their names, their settings, and their logical slots. */

import { about, type Finding } from '../cluster/diagnosis/finding.js';
import { replicaLimitFindings } from '../cluster/diagnosis/prerequisites/limits.js';
import { leftSlotFindings } from '../cluster/diagnosis/subjects/frozen-slots.js';
import { unreadFinding } from '../cluster/diagnosis/unread.js';
import { answered, type ClusterPoll, type ReplicaPoll } from '../cluster/polls/cluster-poll.js';
import { tryLogicalPoll } from '../cluster/polls/logical-poll.js';
import { type ReadFailure, readFailureOf } from '../cluster/polls/read-failure.js';
import { openFor, readServerFacts, type ServerFacts, settingOf } from '../cluster/polls/server-facts.js';
import { applyDelaySetting } from '../process/apply-delay.js';
import { offOnReplica } from '../settings/cluster/replica-values.js';

export async function replicaFindings(
  cluster: ClusterPoll,
  master: ServerFacts | undefined,
  diagnosed: readonly Finding[],
): Promise<readonly Finding[]> {
  const examine = async (replica: ReplicaPoll): Promise<readonly Finding[]> => {
    const { name } = replica.voter;
    const found = [...nameFindings(replica), ...(await serverFindings(replica, master))];
    const isTroubled = diagnosed.some(({ node, topic }) => node === name && topic === 'replica');
    return isTroubled || found.length > 0
      ? found
      : [about('ok', name, 'replica', 'streams, and its worker runs')];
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

async function serverFindings(
  replica: ReplicaPoll,
  master: ServerFacts | undefined,
): Promise<readonly Finding[]> {
  if (answered(replica)?.observation.inRecovery !== true) return [];
  const { name, conninfo } = replica.voter;
  const unread = (failure: ReadFailure) => [unreadFinding({ ...failure, node: name, what: 'the settings' })];
  const client = await openFor(conninfo).catch(readFailureOf);
  if ('error' in client) return unread(client);
  const facts = await readServerFacts(client, name).catch(readFailureOf);
  const logical = await tryLogicalPoll(client);
  client.end().catch(() => undefined);
  if ('error' in facts) return unread(facts);
  return [
    ...(master === undefined ? [] : replicaLimitFindings(master, facts)),
    ...replicaSettingFindings(facts),
    ...leftSlotFindings(facts.name, logical, master?.slots.map(({ name }) => name) ?? []),
  ];
}

/** The worker turns these off only if they come from `pgkeeper set`. */
export function replicaSettingFindings(replica: ServerFacts): readonly Finding[] {
  const delay = settingOf(replica, applyDelaySetting);
  const effects: Readonly<Record<string, string>> = {
    sync_replication_slots: 'a replica synchronizes no slots, and its server keeps logging that it cannot',
    hot_standby_feedback: `this replica holds back vacuum on the master by its delay of ${delay}`,
  };
  return offOnReplica(/[1-9]/.test(delay))
    .filter((name) => settingOf(replica, name) === 'on')
    .map((name) =>
      about(
        'warning',
        replica.name,
        name,
        `${name} is on: ${effects[name]}`,
        `on ${replica.name}: ALTER SYSTEM SET ${name} = off; SELECT pg_reload_conf();`,
      ),
    );
}
