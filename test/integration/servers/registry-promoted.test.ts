/** A promoted server refuses an operator's changes until its new epoch is written. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { isDrill } from '../../../src/core/model/types.js';
import { readStoredRegistry } from '../../../src/postgres/upkeep/addresses.js';
import { adoptUpgraded } from '../../../src/postgres/upkeep/adopt-upgraded.js';
import { refusal } from '../../support/refusal.js';
import { RegistryServers } from '../../support/registry-servers.js';

const servers = new RegistryServers();
const onPromoted = (statement: string) => servers.get('n2').query(statement);
const setPriority = (priority: number) => `select pgkeeper.set_priority('n1', ${priority})`;
const registry = () => onPromoted('select epoch, version, nodes from pgkeeper.cluster_state');

before(async () => {
  await servers.create(['n1', 'n2']);
  await servers.untilStreaming('n2');
  for (const name of ['n1', 'n2']) await servers.add(name, servers.get(name).conninfo());
  await servers.untilStreaming('n2');
  await onPromoted('select pg_promote()');
});
after(() => servers.remove());

test('functions and manual statements are refused, and store nothing', async () => {
  const earlier = await registry();
  for (const change of [
    setPriority(5),
    `update pgkeeper.node_info set conninfo = conninfo || ' sslmode=disable'`,
  ])
    assert.match((await refusal(onPromoted(change))).message, /is not the master yet/);
  assert.deepEqual(await registry(), earlier);
});

test('the setting that the hint names allows the change in that session', async () => {
  const earlier = await registry();
  await onPromoted(`set pg_keeper.edit_promoted = on; ${setPriority(6)}`);
  assert.notDeepEqual(await registry(), earlier);
});

test('the worker can write the new epoch, and operators can make changes afterwards', async () => {
  await refusal(onPromoted(setPriority(7)));
  await onPromoted(`set application_name = 'pgk standby:electing n2';
    update pgkeeper.cluster_state set epoch = 2, promotions = promotions || '{"timeline": 2, "id": "x"}'`);
  await onPromoted(setPriority(7));
});

test('a major upgrade keeps the mark of a drill, and gives it to no other cluster', async () => {
  const client = await servers.get('n2').connect();
  const isDrillAfterUpgrade = async (): Promise<boolean> => {
    const plan = { newBin: '', copy: true, changes: {}, keepArchive: null, archives: false };
    const id = crypto.randomUUID();
    await adoptUpgraded(client, {
      id,
      plan,
      master: 'n1',
      fromMajor: 14,
      toMajor: 14,
      linked: [],
      slots: [],
    });
    return isDrill(await readStoredRegistry(client));
  };
  try {
    await client.query('set pg_keeper.edit_promoted = on');
    assert.equal(await isDrillAfterUpgrade(), false);
    await client.query(`update pgkeeper.cluster_state set system_identifier = null,
      promotions = jsonb_set(promotions, '{-1,drill}', to_jsonb(system_identifier))`);
    assert.equal(await isDrillAfterUpgrade(), true);
  } finally {
    await client.end();
  }
});
