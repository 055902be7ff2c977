/** A copy of a standby, as on a cloned host, streams under the standby's name while a client writes. */
import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { after, before, describe } from 'node:test';
import { keeperRole, makeTestFolder } from '../../../src/testbed/cluster.js';
import { freePort } from '../../../src/testbed/free-port.js';
import { TestServer } from '../../../src/testbed/server.js';
import { until } from '../../../src/testbed/until.js';
import { TestWorker } from '../../../src/testbed/worker-process.js';
import { pgkeeper, program } from '../../support/command-line.js';
import {
  FailoverCluster,
  installation,
  keepaliveMs,
  registryOf,
  stepsOn,
} from '../../support/failover-cluster.js';
import { failed } from '../../support/outcomes.js';
import { withLogs } from '../../support/safety.js';

const receiverSql = `select pid from pg_stat_wal_receiver where status = 'streaming' and written_lsn > '0/0'`;

describe('a copy of the standby n3', { concurrency: false }, () => {
  const folder = makeTestFolder();
  let three: FailoverCluster;
  let copy: TestServer;
  const step = stepsOn(() => three);

  before(async () => {
    three = await FailoverCluster.create({ nodes: 3, syncNames: 'ANY 1 (n1, n2, n3)' });
    await three.untilStreamingBySlot();
    const host = '127.0.0.1';
    const settings = { 'pg_keeper.node_name': 'n3', 'pg_keeper.keepalive_time': `${keepaliveMs}ms` };
    copy = new TestServer({ name: 'n3', folder, host, port: await freePort(host), installation, settings });
    await copy.copyOf(three.node('n1').server, keeperRole);
    await copy.start();
  });
  after(async () => {
    await three?.remove();
    await copy?.remove();
    rmSync(folder, { recursive: true, force: true });
  });

  const run = (command: string) => pgkeeper([command, '-d', three.node('n1').server.conninfo()]);
  const receiverOf = async (server: TestServer) => (await server.poll<{ pid: number }>(receiverSql))[0]?.pid;
  const untilMembers = (...names: readonly string[]) =>
    until(`the synchronous set is ${names}`, async () => {
      const { syncMembers } = await registryOf(three.node('n1'));
      return syncMembers.join() === names.join();
    });

  /** Waits until n3 has more WAL than the master has now, so that it cannot be between two failed attempts. */
  async function untilN3Streams(): Promise<void> {
    const [now] = await three.node('n1').server.query<{ lsn: string }>('select pg_current_wal_lsn() as lsn');
    const sql = 'select where pg_last_wal_receive_lsn() > $1';
    await until('n3 streams', async () => (await three.node('n3').server.poll(sql, [now?.lsn])).length > 0);
  }

  async function letCopyTakeSlot(): Promise<void> {
    await three.node('n3').server.stop();
    await copy.restart();
    await until('the copy has the slot', () => receiverOf(copy));
  }

  step('beside the original, the name leaves the synchronous set until the copy is gone', async () => {
    await untilMembers('n2');
    const check = await run('check');
    assert.equal(check.code, 1, check.out);
    assert.match(check.out, /2 servers stream from n1 as "n3": 127\.0\.0\.1 port\s+\d+\s+and\s+127\.0\.0\.1/);
    assert.match((await run('status')).out, /2 servers stream from n1 as "n3"/);
    // As on a cloned host, the copy now waits for the original's slot.
    await copy.query(`alter system set primary_slot_name = 'pgkeeper_node_n3'`);
    await copy.query('select pg_reload_conf()');
    await untilMembers('n2', 'n3');
    await until('check passes', async () => (await run('check')).code === 0);
  });

  step('the original gets its slot back after a restart', async () => {
    await letCopyTakeSlot();
    await until('status warns', async () =>
      /n3 refuses connections, but 127\.0\.0\.1 port \d+ streams/.test((await run('status')).out),
    );
    const wall = Date.now();
    await three.node('n3').server.start();
    await three.node('n1').worker.untilDecision('slot-freed', wall);
    await untilN3Streams();
    await untilMembers('n2', 'n3');
  });

  step('in strict mode, commits wait while only the copy could confirm them', async () => {
    const [n1, n2, n3] = [three.node('n1'), three.node('n2'), three.node('n3')];
    await three.untilAllVote('n1');
    const set = (mode: string) =>
      pgkeeper(['set', `pg_keeper.sync_mode=${mode}`, '-d', n1.server.conninfo()]);
    assert.equal((await set('strict')).code, 0);
    const wall = Date.now();
    const stopped = [
      (await receiverOf(n2.server)) ?? assert.fail(),
      (await receiverOf(n3.server)) ?? assert.fail(),
    ];
    try {
      for (const pid of stopped) process.kill(pid, 'SIGSTOP');
      await n1.server.query(
        `select pg_terminate_backend(active_pid) from pg_replication_slots where slot_name = 'pgkeeper_node_n3'`,
      );
      await n1.worker.untilDecision('name-disputed', wall);
      await until('commits are held', async () => {
        const [shown] = await n1.server.query<{ synchronous_standby_names: string }>(
          'show synchronous_standby_names',
        );
        return !shown?.synchronous_standby_names.includes('n3');
      });
      const since = performance.now();
      await until('the copy streams again', () => receiverOf(copy));
      assert.equal(three.writer.firstSince(since + 200) ?? null, null);
    } finally {
      for (const pid of stopped) process.kill(pid, 'SIGCONT');
    }
    await three.untilWriting();
    await untilN3Streams();
    await untilMembers('n2', 'n3');
    assert.deepEqual(
      n1.worker.decisions(wall).filter(({ reason }) => reason === 'went-async'),
      [],
    );
  });

  step('a failover loses no commit, although the other standby lags', async () => {
    const [n1, n2, n3] = [three.node('n1'), three.node('n2'), three.node('n3')];
    await letCopyTakeSlot();
    await n3.server.start();
    await untilN3Streams();
    await untilMembers('n2', 'n3');
    await three.untilAllVote('n1');
    const [sender] = await n1.server.query<{ pid: number }>(
      `select pid from pg_stat_replication where application_name = 'n2'`,
    );
    process.kill(sender?.pid ?? assert.fail(), 'SIGSTOP');
    const count = three.writer.acknowledged.length;
    await until('n3 alone confirms some commits', () => three.writer.acknowledged.length > count + 20);
    const next = await three.crash(n1);
    assert.ok([n2, n3].includes(next));
    await three.assertNothingLost(next);
  });

  step("the copy's worker stops its stream for good, and gives way when the original returns", async () => {
    const master = await three.master();
    await three.cluster.untilSettled(master.name);
    if (master.name === 'n3') {
      await three.untilAllVote('n3');
      assert.equal((await pgkeeper(['switchover', 'n1', '-d', master.server.conninfo()])).code, 0);
      await three.cluster.untilSettled('n1');
    }
    const conninfo = copy.conninfo(keeperRole);
    failed(await pgkeeper(['worker', '-D', copy.dataDirectory, '-d', conninfo]), 4, /no longer streams/);
    const { server } = three.node('n3');
    await server.stop();
    const retry = new TestWorker({ program, server: copy, conninfo });
    retry.start();
    try {
      // The copy's registry names n3 as master if the copy last streamed in that epoch.
      await until('the worker runs as a standby', () =>
        retry.decisions().some(({ reason }) => reason === 'standby-connected' || reason === 'former-master'),
      );
      assert.deepEqual(await copy.query('select from pg_stat_wal_receiver'), []);
      await server.start();
      await until('the worker gives way', () => /n3 is another server/.test(retry.log()));
    } catch (error) {
      throw withLogs(error, retry.log());
    } finally {
      await retry.stop();
    }
  });
});
