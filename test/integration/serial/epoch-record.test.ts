/** The first act of an epoch on a real server: where in the WAL its row is written. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { parseLsn } from '../../../src/core/formats/lsn.js';
import { runCommand } from '../../../src/postgres/commands.js';
import { RegistryServers } from '../../support/registry-servers.js';
import { contextOf } from '../../support/session-context.js';

const servers = new RegistryServers();
before(async () => {
  await servers.create(['n1']);
  await servers.add('n1', servers.master.conninfo());
});
after(() => servers.remove());

test('beyond all that was ever sent: a standby that was cut off still shows as having that', async () => {
  const client = await servers.master.connect();
  try {
    // As after a promotion that branched off 2.5 MB before the end of what was received.
    await client.query(`create schema moment;
      create table moment.received as select pg_current_wal_insert_lsn() + 2500000 as at;
      create function moment.pg_last_wal_receive_lsn() returns pg_lsn language sql as 'select at from moment.received';
      set search_path = moment, pg_catalog`);
    const session = contextOf(client);
    const look = await runCommand(session, { kind: 'observe' }, 5000);
    assert.ok(look.kind === 'observed' && look.observation.registry !== null);
    const basis = look.observation.registry;
    const sync = { wish: '', members: [], needed: 0, wished: 0 };
    const epoch = basis.epoch + 1;
    const answer = await runCommand(
      session,
      { kind: 'write-epoch', epoch, sync, promoted: true, basis },
      5000,
    );
    assert.ok(answer.kind === 'written');
    const { rows } = await client.query<{ at: string }>('select at::text from moment.received');
    assert.ok(answer.lsn > parseLsn(rows[0]?.at ?? ''), 'the row lies beyond it');
  } finally {
    await client.end();
  }
});
