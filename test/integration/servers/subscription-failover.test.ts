/** A subscription loses no row in a failover, although its commits wait for no standby. */
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { freePort } from '../../../src/testbed/free-port.js';
import { TestServer } from '../../../src/testbed/server.js';
import { until } from '../../../src/testbed/until.js';
import { gateControls } from '../../support/gate-controls.js';
import { gateFolder, gateSettings, whyNoGate } from '../../support/gate-module.js';
import { installation, ServerPair } from '../../support/server-pair.js';

const folder = gateFolder(installation);
const skip = folder === null && whyNoGate;
if (skip) console.error(`!! NOT TESTED: ${skip}`);
const { major } = installation;

/** Each name is that of a table, its publication, its subscription and its slot. */
const optionsOf: Readonly<Record<string, string>> = {
  plain: '',
  streamed: `with (streaming = ${major >= 16 ? 'parallel' : 'on'})`,
  prepared: major >= 15 ? 'with (two_phase)' : '',
};
const names = Object.keys(optionsOf);

describe('subscriptions on a master with a standby', { concurrency: false, skip }, () => {
  const pair = new ServerPair();
  const { run, order, session, waitFor, endSessions } = gateControls(pair);
  let publisher: TestServer;

  const untilRow = (server: TestServer, sql: string) =>
    until(sql, async () => (await server.poll(sql)).length > 0);
  const untilCount = (table: string, count: number) =>
    untilRow(pair.master, `select from public.${table} having count(*) = ${count}`);

  async function position(): Promise<string> {
    const [row] = await publisher.query<{ lsn: string }>('select pg_current_wal_flush_lsn()::text as lsn');
    return row?.lsn ?? '';
  }

  const confirmedUpTo = (lsn: string): string =>
    `select slot_name from pg_replication_slots where slot_name = any('{${names}}') and confirmed_flush_lsn >= '${lsn}'`;

  /** Returns when these workers have flushed all their commits, and have answered a keepalive since. */
  async function untilReported(workers: readonly string[]): Promise<void> {
    await run('checkpoint');
    await publisher.query('set synchronous_commit = local; insert into t values (1)');
    await untilRow(
      publisher,
      `select from pg_stat_replication where application_name = any('{${workers}}') and write_lsn >= '${await position()}'
        having count(*) = ${workers.length}`,
    );
  }

  async function subscribe(name: string): Promise<void> {
    await publisher.query(`create publication ${name} for table ${name}`);
    await run(
      `create subscription ${name} connection '${publisher.conninfo()}' publication ${name} ${optionsOf[name] ?? ''}`,
    );
  }

  before(async () => {
    const room = { max_prepared_transactions: '5', max_replication_slots: '20', max_wal_senders: '20' };
    await pair.create({
      ...gateSettings(folder ?? ''),
      ...room,
      max_worker_processes: '20',
      max_logical_replication_workers: '12',
      // No periodic report may stand in for one that was held back.
      wal_receiver_status_interval: '1h',
      wal_receiver_timeout: '0',
    });
    const host = '127.0.0.1';
    publisher = new TestServer({
      ...{ name: 'publisher', folder: pair.folder, host, port: await freePort(host), installation },
      settings: {
        ...room,
        wal_level: 'logical',
        logical_decoding_work_mem: '64kB',
        wal_sender_timeout: '0',
        autovacuum: 'off',
        fsync: 'off',
      },
    });
    await publisher.initialise();
    await publisher.start();
    await publisher.query('create table t (g int)');
    await order('forever');
    await waitFor('*');
    for (const name of [...names, 'copied'])
      for (const server of [publisher, pair.master])
        await server.query(`create table ${name} (g int primary key)`);
    for (const name of names) await subscribe(name);
    await untilRow(pair.master, `select from pg_subscription_rel where srsubstate = 'r' having count(*) = 3`);
    if (major >= 15) await untilRow(pair.master, `select from pg_subscription where subtwophasestate = 'e'`);
  });

  after(async () => {
    await endSessions();
    await publisher?.remove();
    await pair.remove();
  });

  test('a publisher that waits for the subscription goes on once the standby has the row', async () => {
    await publisher.changeSettings({ synchronous_standby_names: 'plain' });
    await untilRow(publisher, `select from pg_stat_replication where sync_state = 'sync'`);
    await publisher.query('checkpoint');
    pair.standby.freeze();
    const published = publisher.query('insert into plain values (-1)');
    try {
      await untilCount('plain', 1);
      await untilReported(['plain']);
      const waiting = await publisher.query(`select from pg_stat_activity where wait_event = 'SyncRep'`);
      assert.equal(waiting.length, 1);
    } finally {
      pair.standby.thaw();
    }
    await published;
    await publisher.changeSettings({ synchronous_standby_names: '' });
  });

  test('a master that goes on without its standby confirms what it has held back', async () => {
    pair.standby.freeze();
    try {
      await publisher.query('insert into plain values (-2)');
      const end = await position();
      await untilCount('plain', 2);
      await untilReported(names);
      assert.deepEqual(await publisher.query(`${confirmedUpTo(end)} and slot_name = 'plain'`), []);
      await waitFor('');
      await untilRow(publisher, `${confirmedUpTo(end)} and slot_name = 'plain'`);
    } finally {
      pair.standby.thaw();
    }
    await waitFor('*');
  });

  test('the next master gets all that a cut-off master has applied, and finishes the copy of a table', async () => {
    await run(`create function stall() returns trigger language plpgsql
        as $$ begin perform pg_advisory_xact_lock(new.g); return new; end $$;
      create trigger stall before insert on copied for each row execute function stall();
      alter table copied enable always trigger stall`);
    const holder = await session();
    holder.on('error', () => undefined);
    const untilStalled = (g: number) =>
      untilRow(
        pair.master,
        `select from pg_locks where locktype = 'advisory' and objid = ${g} and not granted`,
      );
    await holder.query('select pg_advisory_lock(1), pg_advisory_lock(2)');
    await publisher.query('insert into copied values (1)');
    await subscribe('copied');
    await untilStalled(1);
    await publisher.query('insert into copied values (2)');
    await untilReported(['copied']);
    await holder.query('select pg_advisory_unlock(1)');
    await untilStalled(2);

    const counts = { plain: 502, streamed: 5000, prepared: 1 };
    await pair.failOver(async () => {
      await publisher.query(
        'do $$ begin for g in 1 .. 500 loop insert into plain values (g); commit; end loop; end $$',
      );
      await publisher.query('insert into streamed select generate_series(1, 5000)');
      await publisher.query(`begin; insert into prepared values (1); prepare transaction 'one'`);
      await publisher.query(`commit prepared 'one'`);
      const end = await position();
      for (const [table, count] of Object.entries(counts)) await untilCount(table, count);
      await untilReported(names);

      // A new worker begins at the origin's position, which only this server has.
      await run(
        `select pg_terminate_backend(pid, 20000) from pg_stat_subscription where subname = 'streamed'`,
      );
      await holder.query('select pg_advisory_unlock(2)');
      await untilRow(
        pair.master,
        `select from pg_stat_subscription join pg_stat_activity using (pid) where wait_event = 'SyncRep'
          having count(distinct subname) = 2`,
      );
      assert.deepEqual(await publisher.query(confirmedUpTo(end)), []);
    });
    for (const [table, count] of Object.entries({ ...counts, copied: 2 })) await untilCount(table, count);
    await untilRow(pair.master, `select from pg_subscription_rel where srsubstate = 'r' having count(*) = 4`);
    await untilRow(publisher, 'select from pg_replication_slots having count(*) = 4');
  });
});
