/** A standby that takes or gives up its slot must connect to the master again. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { slotNameOf } from '../../../src/core/formats/slot-names.js';
import { KeptSession } from '../../../src/postgres/client/kept-session.js';
import { reconcileSlots } from '../../../src/postgres/upkeep/slots.js';
import { until } from '../../../src/testbed/until.js';
import { RegistryServers } from '../../support/registry-servers.js';

for (const givesUp of [false, true])
  test(`a standby does not ${givesUp ? 'give up' : 'take'} its slot while the master is in a smart shutdown`, async (context) => {
    const servers = new RegistryServers();
    context.after(() => servers.remove());
    await servers.create(['n1', 'n2']);
    const [master, standby] = [servers.master, servers.get('n2')];
    await servers.untilStreaming('n2');
    for (const server of [master, standby])
      await master.query('select pgkeeper.add_node($1, $2)', [server.name, server.conninfo()]);
    await master.query('select pg_create_physical_replication_slot($1, true)', [slotNameOf('n2')]);
    await until(
      'n2 has the registry',
      async () => (await standby.poll('table pgkeeper.node_info')).length === 2,
    );

    const [local, application] = [await standby.connect(), await master.connect()];
    const toMaster = new KeptSession('test');
    const store = { read: async () => ({ copies: [], foreign: [], asMaster: [] }), write: async () => {} };
    const reconcile = (isEverywhere: boolean, manages = true) =>
      reconcileSlots(
        local,
        toMaster,
        { name: 'n2', manages, isEverywhere, isLeftAlone: false },
        store,
        30_000,
      );
    try {
      assert.deepEqual((await reconcile(givesUp)).failures, []);
      const usesSlot = `select from pg_stat_wal_receiver where status = 'streaming' and slot_name <> ''`;
      if (givesUp) await until('n2 uses its slot', async () => (await standby.poll(usesSlot)).length > 0);
      master.beginSmartShutdown();
      await until('the shutdown has begun', () => master.log().includes('received smart shutdown request'));
      assert.match(
        (await reconcile(true, !givesUp)).failures.join(),
        givesUp ? /streaming without a slot.*shutting down/ : /streaming through slot .*shutting down/,
      );
      await application.query('create table late ()');
      const arrived = `select from pg_class where relname = 'late'`;
      await until('n2 has the commit', async () => (await standby.poll(arrived)).length > 0);
    } finally {
      toMaster.end();
      await Promise.all([local.end(), application.end()]);
    }
  });
