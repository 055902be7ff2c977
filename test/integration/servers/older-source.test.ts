/** A rejoin from a writable server whose epoch is older than this node's. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { bareControl } from '../../../src/process/bare-control.js';
import { markUnfinished } from '../../../src/process/copy/unfinished-data.js';
import { rememberNodes } from '../../../src/process/known-nodes.js';
import { finishUnfinished } from '../../../src/process/rejoin-server.js';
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

test('an interrupted rewind is finished only from the epoch of its source, or a later one', async () => {
  const [master, half] = [servers.master, servers.get('n2')];
  await master.query('select pg_promote() where pg_is_in_recovery()');
  await half.stop();
  const nodes = [master, half].map((server) => ({ name: server.name, conninfo: server.conninfo() }));
  rememberNodes(half.dataDirectory, nodes, null);
  const finishFrom = (epoch: number) => {
    markUnfinished(half.dataDirectory, { what: 'rewind', source: 'n3:5432', since: 'now', epoch });
    return finishUnfinished(
      bareControl(() => half.dataDirectory),
      'n2',
    );
  };
  await assert.rejects(finishFrom(4), /n1 is the master of epoch 3, .* a master of epoch 4/);
  assert.match(await finishFrom(3), /^fresh copy of n1/);
});
