/** The gate counts each standby once (I70), and keeps a standby from another history (I71). No worker runs. */
import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { after, before, describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { holdNames } from '../../../src/core/model/types.js';
import { freePort } from '../../../src/testbed/free-port.js';
import { TestServer } from '../../../src/testbed/server.js';
import { until } from '../../../src/testbed/until.js';
import { gateControls } from '../../support/gate-controls.js';
import { gateFolder, gateSettings, whyNoGate } from '../../support/gate-module.js';
import { installation, ServerPair } from '../../support/server-pair.js';

const folder = gateFolder(installation);
const refusal = /refuses to stream from a server with another history/;

describe('the gate and streams', { concurrency: false, skip: folder === null && whyNoGate }, () => {
  const pair = new ServerPair();
  const gate = gateControls(pair);
  const settings = { ...gateSettings(folder ?? ''), wal_keep_size: '128MB' };
  const copies: TestServer[] = [];

  before(() => pair.create(settings));
  after(async () => {
    await gate.endSessions();
    await Promise.all(copies.map((server) => server.remove()));
    await pair.remove();
  });

  async function standbyOf(source: TestServer, name: string): Promise<TestServer> {
    const host = '127.0.0.1';
    const server = new TestServer({
      ...{ name, folder: pair.folder, host, port: await freePort(host), installation },
      settings: { ...settings, fsync: 'off', autovacuum: 'off', wal_retrieve_retry_interval: '100ms' },
    });
    copies.push(server);
    await server.copyOf(source, 'postgres');
    await server.start();
    return server;
  }

  async function discard(...servers: readonly TestServer[]): Promise<void> {
    for (const server of servers) {
      await server.remove();
      rmSync(server.folder, { recursive: true });
    }
  }

  const rowsOf = async (server: TestServer) =>
    (await server.poll<{ g: number }>('select g from public.t where g < 0 order by g desc')).map(
      ({ g }) => g,
    );
  const untilHas = (server: TestServer, g: number) =>
    until(`${server.name} has the row ${g}`, async () => (await rowsOf(server)).includes(g));

  describe('a standby that connects again beside its old sender', { concurrency: false }, () => {
    /** `then` runs when PostgreSQL has released a commit that only n2 has. */
    async function countedTwice(g: number, then: (outcome: Promise<string>) => Promise<void>): Promise<void> {
      await gate.order('forever');
      await gate.waitFor('ANY 2 (n2, n3)');
      const { outcome } = await gate.waiting(await gate.session(), `insert into t values (${g})`, 'SyncRep');
      const sql =
        'select min(pid) as pid from pg_stat_replication having bool_and(flush_lsn = pg_current_wal_flush_lsn())';
      const { pid } = await until(
        'n2 has confirmed the commit',
        async () => (await pair.master.poll<{ pid: number }>(sql))[0] ?? false,
      );
      // A stopped sender does not notice the end of its connection.
      process.kill(pid, 'SIGSTOP');
      try {
        await pair.standby.follow(pair.master, g % 2 === 0 ? 'n2' : 'N2');
        await until('PostgreSQL has released the commit (P42)', () => gate.has(g));
        await then(outcome);
      } finally {
        process.kill(pid, 'SIGCONT');
        await gate.waitFor('');
      }
      await until(
        'one sender is left',
        async () => (await pair.master.poll('select from pg_stat_replication')).length === 1,
      );
    }

    const stillWaits = async (outcome: Promise<string>) =>
      assert.equal(await Promise.race([outcome, sleep(500, 'waits')]), 'waits');

    test('counts once, until a second standby has the commit', () =>
      countedTwice(1, async (outcome) => {
        await stillWaits(outcome);
        const n3 = await standbyOf(pair.master, 'n3');
        assert.equal(await outcome, 'success');
        await discard(n3);
      }));

    test('counts once under the commit hold, and is enough when one standby is', () =>
      countedTwice(2, async (outcome) => {
        await gate.setNames(holdNames);
        await stillWaits(outcome);
        await gate.setNames('ANY 1 (n2)');
        assert.equal(await outcome, 'success');
      }));

    test('counts twice without the gate', async () => {
      await gate.switchGate(false);
      await countedTwice(3, async (outcome) => assert.equal(await outcome, 'success'));
      await gate.switchGate(true);
    });
  });

  async function promotedCopy(name: string): Promise<TestServer> {
    const server = await standbyOf(pair.master, name);
    await server.query('select pg_promote()');
    return server;
  }

  /** Both servers get timeline 2, and records of the same sizes. So PostgreSQL finds the records linked. */
  for (const [where, endsSegment] of [
    ['within a segment', false],
    ['at the end of a segment', true],
  ] as const)
    test(`a standby whose WAL ends ${where} refuses another history with its timeline number`, async () => {
      const [lost, next] = await Promise.all([
        promotedCopy(`lost-${endsSegment}`),
        promotedCopy(`next-${endsSegment}`),
      ]);
      const write = async (server: TestServer, g: number): Promise<string> => {
        // The background writer logs a record of its own 15 s after its start.
        await server.restart();
        await server.query('select pg_switch_wal()');
        await server.query(`insert into t values (${g})`);
        if (endsSegment) await server.query('select pg_switch_wal()');
        const sql = 'select pg_current_wal_flush_lsn()::text as lsn';
        return (await server.query<{ lsn: string }>(sql))[0]?.lsn ?? '';
      };
      // The copies may have ended in different segments.
      const segmentOf = async (server: TestServer) =>
        (
          await server.query<{ name: string }>('select pg_walfile_name(pg_current_wal_insert_lsn()) as name')
        )[0]?.name ?? '';
      for (const [one, other] of [
        [lost, next],
        [next, lost],
      ] as const)
        while ((await segmentOf(one)) < (await segmentOf(other)))
          await one.query('select pg_switch_wal(); checkpoint');
      const [lostEnd, nextEnd] = await Promise.all([write(lost, -1), write(next, -2)]);
      assert.equal(lostEnd, nextEnd);
      await lost.stop('immediate');
      await next.query('insert into t values (-3)');

      await lost.becomeStandbyOf(next, 'postgres');
      await lost.start();
      await until('the standby has refused twice', () => lost.log().split(refusal).length > 2);
      assert.deepEqual(await rowsOf(lost), [-1]);
      // Its WAL is intact, so a crash takes nothing from it.
      await lost.stop('immediate');
      await lost.start();
      await untilHas(lost, -1);

      await lost.changeSettings({ 'pg_keeper.gate': 'off' });
      await until('PostgreSQL alone replays the other history', async () => {
        const sql = 'select where pg_last_wal_replay_lsn() > $1';
        return (await lost.poll(sql, [lostEnd])).length > 0;
      });
      await discard(lost, next);
    });

  test('a standby of the same history streams from the end of a segment, also if that segment is gone', async () => {
    const source = await promotedCopy('source');
    const standby = await standbyOf(source, 'standby');
    for (const [g, isRemoved] of [
      [-1, false],
      [-2, true],
    ] as const) {
      await source.query('checkpoint');
      const [row] = await source.query<{ lsn: string }>(
        'select pg_switch_wal(), pg_current_wal_flush_lsn()::text as lsn',
      );
      await until('the standby has replayed the segment', async () => {
        return (await standby.poll('select where pg_last_wal_replay_lsn() >= $1', [row?.lsn])).length > 0;
      });
      await standby.follow(null);
      if (isRemoved) {
        await source.changeSettings({ wal_keep_size: '0' });
        await source.restart();
        await source.query('checkpoint');
      }
      await source.query(`insert into t values (${g})`);
      await standby.follow(source);
      await untilHas(standby, g);
      assert.equal(/only for a comparison/.test(standby.log()), isRemoved);
    }
    assert.doesNotMatch(standby.log(), refusal);
    await discard(source, standby);
  });
});
