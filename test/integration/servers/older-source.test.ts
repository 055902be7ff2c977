/** `pgkeeper rejoin` from a server that takes writes in an epoch which this node has left behind. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { pgkeeper } from '../../support/command-line.js';
import { failed } from '../../support/outcomes.js';
import { RegistryServers } from '../../support/registry-servers.js';

const servers = new RegistryServers();
before(async () => {
  await servers.create(['n1', 'n2']);
  await servers.add('n1', servers.master.conninfo());
  await servers.untilStreaming('n2');
});
after(() => servers.remove());

test('it is refused, and what only this node has stays', async () => {
  const [kept, passedBy] = [servers.master, servers.get('n2')];
  await passedBy.query('select pg_promote()');
  // As a master that keeps its place: a new epoch, and no ballot that would tell of it.
  await kept.query(`update pgkeeper.cluster_state set epoch = epoch + 2, version = version + 1;
    create table only_here ()`);
  await kept.stop();
  const from = ['--from', passedBy.conninfo()];
  const outcome = await pgkeeper(['rejoin', '-D', kept.dataDirectory, '-d', kept.conninfo(), ...from]);
  failed(outcome, 4, /this node has epoch 3, and that server is master of epoch 1/);
  assert.deepEqual(await kept.query('select from only_here'), []);
});
