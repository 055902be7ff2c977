/** `pgkeeper rejoin` from a writable server whose epoch is older than this node's. */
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

test('a source with an older epoch is refused, and the local data is kept', async () => {
  const [kept, outdated] = [servers.master, servers.get('n2')];
  await outdated.query('select pg_promote()');
  // Simulate the re-election of a master: the epoch rises, but no ballot records it.
  await kept.query(`update pgkeeper.cluster_state set epoch = epoch + 2, version = version + 1;
    create table only_here ()`);
  await kept.stop();
  const from = ['--from', outdated.conninfo()];
  const outcome = await pgkeeper(['rejoin', '-D', kept.dataDirectory, '-d', kept.conninfo(), ...from]);
  failed(outcome, 4, /this node has epoch 3, and that server is master of epoch 1/);
  assert.deepEqual(await kept.query('select from only_here'), []);
});
