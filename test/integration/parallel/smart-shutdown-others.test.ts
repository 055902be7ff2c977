/** A server that is not master gets no signal, and no session of pgkeeper holds up its smart shutdown. */
import assert from 'node:assert/strict';
import { after, before } from 'node:test';
import { keeperRole } from '../../../src/testbed/cluster.js';
import type { TestServer } from '../../../src/testbed/server.js';
import { until } from '../../../src/testbed/until.js';
import { pgkeeper, start } from '../../support/command-line.js';
import { FailoverCluster, stepsOn } from '../../support/failover-cluster.js';
import { Witness } from '../../support/witness.js';

let two: FailoverCluster;
let witness: Witness;
const step = stepsOn(() => two);

before(async () => {
  [two, witness] = await Promise.all([FailoverCluster.create({ nodes: 2 }), Witness.create()]);
  await two.writer.stop();
  const added = await pgkeeper([
    'add-witness',
    'w',
    witness.conninfo,
    '-d',
    two.node('n1').server.conninfo(keeperRole),
  ]);
  assert.equal(added.code, 0, added.err);
  await two.untilAllVote('n1');
});

after(() => Promise.all([two.remove(), witness.remove()]));

/** A client's session must outlast all of pgkeeper's. */
async function shutDown(server: TestServer): Promise<void> {
  const client = await server.connect();
  server.beginSmartShutdown();
  const sql = `select from pg_stat_activity where backend_type = 'client backend'`;
  await until('only the client is left', async () => (await client.query(sql)).rows.length === 1, 60_000);
  await client.end();
  await until('the server is down', () => !server.isRunning());
  assert.equal((await two.master()).name, 'n1');
}

step('a standby, with events --follow', async (context) => {
  const { server, worker } = two.node('n2');
  const follower = start(['events', '--follow', '-d', server.conninfo(keeperRole)]);
  context.after(() => follower.child.kill());
  await until('the command prints', () => follower.out() !== '');
  await shutDown(server);
  await worker.untilDecision('smart-shutdown');
  await server.start();
  await two.untilAllVote('n1');
});

step('a witness', async () => {
  await shutDown(witness.server);
  await witness.server.start();
  await two.untilAllVote('n1');
});

step('a replica, and a standby without a worker', async () => {
  const [master, standby] = [two.node('n1').server, two.node('n2')];
  const { server, worker } = await two.cluster.addServer('r1');
  await server.copyOf(master, keeperRole);
  await server.start();
  await master.query('select pgkeeper.add_replica($1, $2, $3)', ['r1', server.conninfo(keeperRole), 'n2']);
  worker.start();
  await worker.untilDecision('replica-started');
  await standby.worker.stop();
  await shutDown(standby.server);
  await shutDown(server);
});
