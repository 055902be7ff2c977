/** A server that an election has promoted takes no change of people before the row of its epoch (decision (m)). */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import pg from 'pg';
import { ballotText } from '../../src/core/votes/ballot.js';
import { nowhereConninfo } from '../../src/core/watch/following.js';
import { until } from '../../src/testbed/until.js';
import { refusal } from '../support/refusal.js';
import { RegistryServers } from '../support/registry-servers.js';

const servers = new RegistryServers();
const promoted = () => servers.get('n2');
const setPriority = (priority: number) => promoted().query(`select pgkeeper.set_priority('n1', ${priority})`);
const registry = () => promoted().query('select epoch, version, nodes from pgkeeper.cluster_state');

/** As a candidate for that epoch writes it before it asks for the promotion. */
async function standsFor(epoch: number): Promise<void> {
  const ballot = ballotText(epoch, [{ timeline: 2, epoch, promisedBy: 1 }]);
  await setConninfo(nowhereConninfo({ name: 'n2' }, '', ballot));
}

async function setConninfo(conninfo: string): Promise<void> {
  await promoted().query(`alter system set primary_conninfo = ${pg.escapeLiteral(conninfo)}`);
  await promoted().query('select pg_reload_conf()');
  await until('it is in force', async () => {
    const [row] = await promoted().query<{ primary_conninfo: string }>('show primary_conninfo');
    return row?.primary_conninfo === conninfo;
  });
}

before(async () => {
  await servers.create(['n1', 'n2']);
  await servers.untilStreaming('n2');
  for (const name of ['n1', 'n2']) await servers.add(name, servers.get(name).conninfo());
  await servers.untilStreaming('n2');
  await standsFor(7);
  await promoted().query('select pg_promote()');
});
after(() => servers.remove());

test('functions and statements by hand are refused, and nothing of them is stored', async () => {
  const earlier = await registry();
  for (const change of [
    () => setPriority(5),
    () => promoted().query(`update pgkeeper.node_info set conninfo = conninfo || ' sslmode=disable'`),
  ])
    assert.match((await refusal(change())).message, /has just been promoted/);
  assert.deepEqual(await registry(), earlier);
});

test('a server that has left its cluster takes them, as does a restored one with the ballot of a finished election', async () => {
  await setConninfo('');
  await setPriority(6);
  await standsFor(1);
  await setPriority(7);
});

test('the worker writes its row, and from then on people do', async () => {
  await standsFor(7);
  await promoted().query(
    `set application_name = 'pgk standby:electing n2'; update pgkeeper.cluster_state set epoch = 7`,
  );
  await setPriority(8);
});
