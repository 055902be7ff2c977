/**
 * Checks on real servers the assumptions in docs/internals/postgresql.md, which come from PostgreSQL's source
 * or manual. No worker code runs here. A failure means that this PostgreSQL version behaves differently, so
 * the rule that depends on the assumption needs a review.
 */

import assert from 'node:assert/strict';
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import type pg from 'pg';
import { since } from '../../../src/core/formats/postgres-versions.js';
import { discardClient } from '../../../src/postgres/client/connect.js';
import { readControlFile } from '../../../src/process/control-file.js';
import { replaceFile } from '../../../src/process/files/durable.js';
import { runProgram } from '../../../src/process/run-command.js';
import { endWalSenders } from '../../../src/process/terminate.js';
import type { TestServer } from '../../../src/testbed/server.js';
import { until } from '../../../src/testbed/until.js';
import { installation, RegistryServers } from '../../support/registry-servers.js';
import { createLogicalSlot } from '../../support/standby-slot.js';

const valueOn = async (client: pg.Client, sql: string): Promise<unknown> =>
  (await client.query<unknown[]>({ text: sql, rowMode: 'array' })).rows[0]?.[0];

const isTrue = async (server: TestServer, condition: string) =>
  (await server.query(`select where ${condition}`)).length > 0;

async function pidOf(server: TestServer, backendType: string): Promise<number> {
  const sql = 'select pid from pg_stat_activity where backend_type = $1';
  const [row] = await server.query<{ pid: number }>(sql, [backendType]);
  assert.ok(row !== undefined, `${server.name} has a ${backendType}`);
  return row.pid;
}

const postmasterOf = ({ dataDirectory }: TestServer) =>
  Number.parseInt(readFileSync(join(dataDirectory, 'postmaster.pid'), 'utf8'), 10);

/** Whether SIGUSR1 (signal 10), the request to start a process, is pending for the postmaster. */
function hasPendingStartRequest(postmaster: number): boolean {
  const pending = /^ShdPnd:\s*(\w+)/m.exec(readFileSync(`/proc/${postmaster}/status`, 'utf8'))?.[1] ?? '0';
  return (BigInt(`0x${pending}`) & (1n << 9n)) !== 0n;
}

describe('a master and its standby', { concurrency: false }, () => {
  const servers = new RegistryServers();
  before(async () => {
    await servers.create(['n1', 'n2']);
    await servers.untilStreaming('n2');
  });
  after(() => servers.remove());

  test('P30 a COMMIT continues after its client disconnects, and the session keeps its locks', async () => {
    const { master } = servers;
    await master.query(`create table slow (id int);
      create function wait() returns trigger language plpgsql as 'begin perform pg_advisory_xact_lock(2); return null; end';
      create constraint trigger wait after insert on slow initially deferred for each row execute function wait()`);
    const [gate, writer] = [await master.connect(), await master.connect()];
    await gate.query('select pg_advisory_lock(2)');
    await writer.query('select pg_advisory_lock(1); begin; insert into slow values (1)');
    const committing = writer.query('commit');
    await until('the commit is under way', () =>
      isTrue(master, 'exists (select from pg_locks where not granted)'),
    );
    discardClient(writer);
    await assert.rejects(committing);
    assert.equal(await valueOn(gate, 'select pg_try_advisory_lock(1)'), false);
    await gate.query('select pg_advisory_unlock(2); select pg_advisory_lock(1)');
    assert.equal(await valueOn(gate, 'select count(*)::int from slow'), 1);
    await gate.end();
  });

  test('P44 a transaction-level lock survives pg_advisory_unlock_all, even with a session lock on the same key', async () => {
    const { master } = servers;
    const holder = await master.connect();
    const isLocked = () =>
      isTrue(master, `exists (select from pg_locks where locktype = 'advisory' and objid = 44)`);
    await holder.query(`select pg_advisory_lock_shared(1, 44);
      begin; select pg_advisory_xact_lock_shared(1, 44), pg_advisory_unlock_all()`);
    assert.equal(await isLocked(), true);
    await holder.query('commit');
    assert.equal(await isLocked(), false);
    await holder.end();
  });

  test('P9 a WAL receiver can start with the old primary_conninfo after the new value is visible', async () => {
    const standby = servers.get('n2');
    const [postmaster, startup] = [postmasterOf(standby), await pidOf(standby, 'startup')];
    const client = await standby.connect();
    const streams = () =>
      valueOn(client, `select exists (select from pg_stat_wal_receiver where status = 'streaming')`);
    // The startup process requests a WAL receiver, and is stopped before the postmaster starts one.
    process.kill(postmaster, 'SIGSTOP');
    await endWalSenders(servers.master.dataDirectory);
    await until('the receiver is gone', async () => !(await streams()));
    await until('a new receiver is requested', () => hasPendingStartRequest(postmaster));
    process.kill(startup, 'SIGSTOP');
    await client.query(`alter system set primary_conninfo = ''`);
    await client.query('select pg_reload_conf()');
    assert.equal(await streams(), false);
    process.kill(postmaster, 'SIGCONT');
    await until(
      'the new value is visible',
      async () => (await valueOn(client, 'show primary_conninfo')) === '',
    );
    await until('the standby streams with the old value', streams);
    standby.thaw();
    await client.end();
    await standby.follow(servers.master);
  });

  test('P36 pg_control says "shut down" once no session exists or can start, before the walsenders exit', async () => {
    const { master } = servers;
    const standby = servers.get('n2');
    await servers.untilStreaming('n2');
    const client = await master.connect();
    // A walsender waits until its standby has confirmed the last record.
    standby.freeze();
    const stopping = master.stop();
    await until(
      'pg_control says shut down',
      () => readControlFile(master.dataDirectory).state === 'shut-down',
    );
    await assert.rejects(client.query('select'));
    await assert.rejects(master.connect(), /shutting down/);
    standby.thaw();
    await stopping;
    const { checkpoint } = readControlFile(master.dataDirectory);
    assert.ok(await isTrue(standby, `pg_last_wal_receive_lsn() - '0/0' > ${checkpoint}`));
  });

  test('P32 a promotion takes the first timeline number that has no history file', async () => {
    const standby = servers.get('n2');
    // The history file of a timeline that the standby cannot follow, because it is past the fork.
    replaceFile(
      join(standby.dataDirectory, 'pg_wal', '00000002.history'),
      '1\t0/1000000\tno recovery target\n',
    );
    // For P16. From PostgreSQL 19 on, the promotion could wait for that process (P48).
    if (installation.major < since.promotionBarrier)
      process.kill(await pidOf(standby, 'checkpointer'), 'SIGSTOP');
    await standby.query('select pg_promote()');
    assert.ok(await isTrue(standby, `pg_walfile_name(pg_current_wal_lsn()) like '00000003%'`));
  });

  test('P16 before PostgreSQL 16 pg_rewind knows the timeline of its source only after a checkpoint', async () => {
    const [former, promoted] = [servers.master, servers.get('n2')];
    const rewind = async () => {
      const { output } = await runProgram(
        join(installation.binDirectory, 'pg_rewind'),
        ['--dry-run', '-D', former.dataDirectory, '--source-server', promoted.conninfo()],
        { timeoutMs: 30_000, asOwnerOf: former.folder, environment: { LC_ALL: 'C' } },
      );
      return output;
    };
    assert.match(await rewind(), installation.major < 16 ? /on the same timeline/ : /servers diverged/);
    promoted.thaw();
    await promoted.query('checkpoint');
    assert.match(await rewind(), /servers diverged/);
  });
});

describe('a chain of three servers', { concurrency: false }, () => {
  const servers = new RegistryServers();
  before(() => servers.create(['n1', 'n2', 'n3']));
  after(() => servers.remove());

  test('P39 a standby that received the start of an unfinished record appears ahead of the promoted server', async () => {
    const [first, second, third] = [servers.master, servers.get('n2'), servers.get('n3')];
    await third.follow(second);
    const client = await first.connect();
    // In an open transaction the WAL writer flushes only whole pages. The flush of any other record completes
    // this one, and the loop then tries again.
    const isPassedOn = `exists (select from pg_stat_replication where flush_lsn - pg_last_wal_replay_lsn() > 100000)`;
    await client.query('begin');
    await until('the third server has the start of a record', async () => {
      first.thaw();
      await client.query(`select pg_logical_emit_message(false, 'test', repeat('x', 200000))`);
      await until('the second server has forwarded it', () => isTrue(second, isPassedOn), 3000);
      first.freeze();
      return isTrue(second, isPassedOn);
    });
    third.freeze();
    first.kill();
    await second.query('select pg_promote()');
    const seemsAhead = `state = 'streaming' and least(sent_lsn, flush_lsn) > pg_current_wal_insert_lsn()`;
    assert.ok(await isTrue(second, `exists (select from pg_stat_replication where ${seemsAhead})`));
  });

  test('P48 from PostgreSQL 19 on, a stalled process holds up a promotion after its timeline has begun', async () => {
    const [promoted, standby] = [servers.get('n2'), servers.get('n3')];
    const hasBarrier = installation.major >= since.promotionBarrier;
    standby.thaw();
    await standby.stop('immediate');
    rmSync(standby.dataDirectory, { recursive: true });
    // With a logical slot and wal_level = replica, every build of PostgreSQL 19 waits.
    if (hasBarrier) await promoted.query(`select pg_create_logical_replication_slot('p48', 'pgoutput')`);
    await standby.copyOf(promoted, 'postgres');
    await standby.start();
    if (hasBarrier) await createLogicalSlot(standby, promoted);
    const client = await standby.connect();
    for (const name of ['checkpointer', 'background writer'])
      process.kill(await pidOf(standby, name), 'SIGSTOP');
    await client.query('select pg_promote(false), pg_reload_conf()');
    if (hasBarrier) {
      const waits = `exists (select from pg_stat_activity where backend_type = 'startup' and wait_event = 'ProcSignalBarrier')`;
      await until('the startup process waits', () => isTrue(standby, waits));
      await assert.rejects(client.query('create table early ()'), { code: '25006' });
      const has = (file: string): boolean => existsSync(join(standby.dataDirectory, file));
      assert.deepEqual([has('standby.signal'), has('pg_wal/00000003.history')], [false, true]);
      standby.thaw();
    }
    await until('the server has left recovery', () => isTrue(standby, 'not pg_is_in_recovery()'));
    await client.end();
  });
});

describe('a standby whose replay lags by a segment', { concurrency: false }, () => {
  const servers = new RegistryServers();
  before(() => servers.create(['n1', 'n2', 'n3', 'n4']));
  after(() => servers.remove());

  test('P45 after it reaches the end of its timeline, it reports no more WAL than its next source has', async () => {
    const [master, promoted] = [servers.master, servers.get('n2')];
    const [lagging, behind] = [servers.get('n3'), servers.get('n4')];
    const position = async (server: TestServer, call: string) =>
      (await server.query<{ lsn: string }>(`select ${call}::text as lsn`))[0]?.lsn;
    const untilHas = (server: TestServer, lsn: string | undefined) =>
      until(`${server.name} has ${lsn}`, () => isTrue(server, `pg_last_wal_receive_lsn() >= '${lsn}'`));
    const write = async (sql: string) => {
      await master.query(sql);
      return position(master, 'pg_current_wal_flush_lsn()');
    };
    await lagging.follow(promoted);
    await lagging.changeSettings({ recovery_min_apply_delay: '1h' });
    await write('create table confirmed (id int)');
    await write('select pg_switch_wal()');
    await untilHas(behind, await write('insert into confirmed values (1)'));
    await behind.follow(null);
    const commit = await write('insert into confirmed values (2)');
    await untilHas(lagging, commit);
    master.kill();
    await promoted.query('select pg_promote()');
    await until('the WAL receiver has reached the end of the timeline', () =>
      isTrue(lagging, `exists (select from pg_stat_wal_receiver where status = 'waiting')`),
    );
    promoted.kill();
    const follows = lagging.follow(behind);
    await until('the standby is re-pointed', () =>
      isTrue(lagging, `current_setting('primary_conninfo') ~ '${behind.port}'`),
    );
    await lagging.changeSettings({ recovery_min_apply_delay: '0' });
    await follows;
    const end = await position(behind, 'pg_last_wal_replay_lsn()');
    await until('the standby appears to have replayed all its WAL', () =>
      isTrue(lagging, `pg_last_wal_replay_lsn() = '${end}' and pg_last_wal_receive_lsn() = '${end}'`),
    );
    assert.deepEqual(await lagging.query('select id from confirmed'), [{ id: 1 }]);
  });
});
