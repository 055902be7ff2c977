/** Where in the WAL a real server writes the first cluster state of a new epoch. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { parseLsn } from '../../../src/core/formats/lsn.js';
import { runCommand } from '../../../src/postgres/voting/commands.js';
import { RegistryServers } from '../../support/registry-servers.js';
import { contextOf } from '../../support/session-context.js';

const servers = new RegistryServers();
before(async () => {
  await servers.create(['n1']);
  await servers.add('n1', servers.master.conninfo());
});
after(() => servers.remove());

test('the epoch is written beyond all WAL ever received, which a disconnected standby may still report', async () => {
  const client = await servers.master.connect();
  try {
    // Simulate a promotion that forked 2.5 MB before the end of the received WAL.
    await client.query(`create schema moment;
      create table moment.received as select pg_current_wal_insert_lsn() + 2500000 as at;
      create function moment.pg_last_wal_receive_lsn() returns pg_lsn language sql as 'select at from moment.received';
      set search_path = moment, pg_catalog`);
    const session = contextOf(client);
    const poll = await runCommand(session, { kind: 'observe' }, 5000);
    assert.ok(poll.kind === 'observed' && poll.observation.registry !== null);
    const basis = poll.observation.registry;
    const sync = { desiredSync: '', members: [], needed: 0, wished: 0 };
    const epoch = basis.epoch + 1;
    const answer = await runCommand(
      session,
      { kind: 'write-epoch', epoch, sync, promoted: true, basis },
      5000,
    );
    assert.ok(answer.kind === 'written');
    const { rows } = await client.query<{ at: string }>('select at::text from moment.received');
    assert.ok(
      answer.lsn > parseLsn(rows[0]?.at ?? ''),
      'the cluster state is written beyond the received WAL',
    );
  } finally {
    await client.end();
  }
});
