/**
 * The master's worker must be able to update cluster_state. Neither an open transaction nor a commit that
 * waits for standbys may keep that row locked.
 */
import assert from 'node:assert/strict';
import { after, afterEach, before, describe, test } from 'node:test';
import type pg from 'pg';
import { grantsFor } from '../../../src/postgres/registry/grants.js';
import { writeSync } from '../../../src/postgres/voting/registry-writes.js';
import { keeperRole } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { refusal } from '../../support/refusal.js';
import { installation, RegistryServers } from '../../support/registry-servers.js';
import { contextOf } from '../../support/session-context.js';

const servers = new RegistryServers();
const clients: pg.Client[] = [];

async function client(user = 'postgres'): Promise<pg.Client> {
  const opened = await servers.master.connect(user);
  opened.on('error', () => undefined);
  clients.push(opened);
  return opened;
}

before(async () => {
  await servers.create(['n1', 'n2']);
  await servers.add('n1', servers.master.conninfo());
  await servers.untilStreaming('n2');
  await servers.add('n2', servers.get('n2').conninfo());
});
afterEach(async () => {
  for (const one of clients.splice(0)) await one.end().catch(() => undefined);
});
after(() => servers.remove());

async function shown(session: pg.Client): Promise<unknown> {
  const { rows } = await session.query(
    `select current_setting('synchronous_commit') as commit, current_setting('idle_in_transaction_session_timeout') as idle`,
  );
  return rows[0];
}

const conninfoOf = (name: string) => servers.get(name).conninfo();

/** Each statement leaves the row locked. Those that change nothing follow the one that made the change. */
const lockers: readonly (readonly [string, () => string])[] = [
  [
    'an UPDATE of a conninfo',
    () => `update pgkeeper.node_info set conninfo = conninfo || ' ' where name = 'n2'`,
  ],
  ['del_node', () => `select pgkeeper.del_node('n2')`],
  ['add_node', () => `select pgkeeper.add_node('n2', '${conninfoOf('n2')}')`],
  ['set_maintenance', () => `select pgkeeper.set_maintenance('n2', true, true)`],
  ['set_maintenance without a change', () => `select pgkeeper.set_maintenance('n2', true)`],
  ['set_maintenance back', () => `select pgkeeper.set_maintenance('n2', false)`],
  ['set_priority', () => `select pgkeeper.set_priority('n2', 7)`],
  ['set_priority without a change', () => `select pgkeeper.set_priority('n2', 7)`],
  ['pause', () => 'select pgkeeper.pause()'],
  ['pause without a change', () => 'select pgkeeper.pause()'],
  ['resume', () => 'select pgkeeper.resume()'],
  ['resume without a change', () => 'select pgkeeper.resume()'],
];

describe('a transaction that has locked cluster_state', { concurrency: false }, () => {
  for (const [name, statement] of lockers) {
    test(`waits for no standby, is flushed, and does not idle for long: ${name}`, async () => {
      const session = await client();
      // With off, the change would be visible before it is flushed. With on, the commit would wait for
      // standbys while it holds the lock.
      for (const commit of ['off', 'on']) {
        await session.query(`set synchronous_commit = ${commit}`);
        await session.query('begin');
        await session.query(statement());
        assert.deepEqual(await shown(session), { commit: 'local', idle: '10s' });
        await session.query(commit === 'off' ? 'rollback' : 'commit');
        assert.deepEqual(await shown(session), { commit, idle: '0' }, 'for that transaction only');
      }
    });
  }

  test('times out even for a superuser, and the waiting worker names the blocking session', async (context) => {
    if (installation.major < 15) return context.skip('a worker is superuser there');
    await servers.master.query(grantsFor(keeperRole, { withoutPassword: true }));
    const psql = await client();
    await psql.query(`set application_name = psql; begin; select pgkeeper.set_priority('n2', 9)`);
    const { rows } = await psql.query<{ pid: number }>('select pg_backend_pid() as pid');
    const worker = await client(keeperRole);
    await worker.query(`set application_name = 'pgk master:ready n1'; set lock_timeout = '100ms'`);
    const write = (canWait: boolean) =>
      writeSync(contextOf(worker), { desiredSync: '', members: [], needed: 0, wished: 0 }, canWait);
    const whom = new RegExp(
      `; the registry is locked by process ${rows[0]?.pid} \\(postgres, psql, idle in transaction\\)$`,
    );
    const { code, message } = await refusal(write(false));
    assert.equal(code, '55P03');
    assert.match(message, whom);
    const answer = await write(true);
    assert.match(answer.kind === 'busy' ? (answer.detail ?? '') : '', whom);
    await until('the row is free', async () => (await write(true)).kind === 'written', 60_000);
    await assert.rejects(psql.query('commit'));
  });

  test('commits while a client that notifies waits for standbys', async () => {
    const [client1, worker] = [await client(), await client()];
    const setNames = async (change: string) => {
      await servers.master.query(`alter system ${change}`);
      await servers.master.query('select pg_reload_conf()');
    };
    await setNames(`set synchronous_standby_names = 'away'`);
    try {
      // The checkpointer enables the waiting, and processes a reload before its next checkpoint.
      await until('the names show', async () => {
        const { rows } = await client1.query('show synchronous_standby_names');
        return rows[0]?.synchronous_standby_names === 'away';
      });
      await servers.master.query('checkpoint');
      // Every commit that notifies waits behind this one, until a standby has it.
      const job = client1.query('begin; create table jobs (); notify jobs; commit');
      await until('it waits', async () => {
        const { rows } = await worker.query(`select from pg_stat_activity where wait_event = 'SyncRep'`);
        return rows.length === 1;
      });
      await worker.query(`set application_name = 'pgk master:ready n1'; set lock_timeout = '1s'`);
      const answer = await writeSync(
        contextOf(worker),
        { desiredSync: '', members: [], needed: 0, wished: 0 },
        true,
      );
      assert.equal(answer.kind, 'written');
      await setNames('reset synchronous_standby_names');
      await job;
    } finally {
      await setNames('reset synchronous_standby_names');
    }
  });

  test('keeps a shorter timeout of its own, and a worker keeps its session', async () => {
    const session = await client();
    const idle = async () => {
      await session.query('begin');
      await session.query(`select pgkeeper.set_priority('n2', 8)`);
      const { rows } = await session.query('show idle_in_transaction_session_timeout');
      await session.query('rollback');
      return rows[0]?.idle_in_transaction_session_timeout;
    };
    await session.query(`set idle_in_transaction_session_timeout = '3s'`);
    assert.equal(await idle(), '3s');
    await session.query(
      `set idle_in_transaction_session_timeout = 0; set application_name = 'pgk master:ready n1'`,
    );
    assert.equal(await idle(), '0');
  });
});
