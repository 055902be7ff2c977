/** The replicas of a benchmark cluster. */
import { keeperRole, type TestCluster, type TestNode } from '../../src/testbed/cluster.js';
import { until } from '../../src/testbed/until.js';

/** Copies n1, which must be the master. */
export async function addReplica(cluster: TestCluster, name: string): Promise<void> {
  const { server: master } = cluster.node('n1');
  const { server, worker } = await cluster.addServer(name);
  await server.copyOf(master, keeperRole);
  await server.start();
  const values = [name, server.conninfo(keeperRole)];
  await master.query('select pgkeeper.add_replica($1, $2)', values);
  worker.start();
}

export async function untilReplicasStream({ name, server }: TestNode): Promise<void> {
  const missingSql = `select from pgkeeper.replica_info r
    where not exists (select from pg_stat_replication where application_name = r.name and state = 'streaming')
      or not exists (select from pg_stat_activity where application_name = 'pgk replica:streaming ' || r.name)`;
  await until(
    `every replica streams from ${name}`,
    async () => (await server.poll(missingSql)).length === 0,
    90_000,
    200,
  );
}
