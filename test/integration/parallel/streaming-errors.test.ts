/** A standby that does not stream: its worker finds PostgreSQL's error, and a command on another node sees it. */
import assert from 'node:assert/strict';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import pg from 'pg';
import { withSession } from '../../../src/cluster/connection/session.js';
import { answerOf, pollCluster } from '../../../src/cluster/polls/cluster-poll.js';
import { localCause } from '../../../src/cluster/polls/why-not-streaming.js';
import { withKeywords } from '../../../src/core/formats/conninfo.js';
import { parseLsn } from '../../../src/core/formats/lsn.js';
import { discardClient, openClient } from '../../../src/postgres/client/connect.js';
import { probeReceiver } from '../../../src/postgres/client/receiver-probe.js';
import { makeTestFolder, type TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { pgkeeper } from '../../support/command-line.js';
import { FailoverCluster, isStreaming, registryOf, stepsOn } from '../../support/failover-cluster.js';
import { german, makeGermanLocale } from '../../support/german-locale.js';
import { skipLoudly } from '../../support/skip.js';

describe('the error of a standby that does not stream', { concurrency: false }, () => {
  const locales = makeTestFolder();
  const hasGerman = makeGermanLocale(locales);
  let three: FailoverCluster;
  let master: TestNode;
  let standby: TestNode;
  let working = '';
  let epoch = 0;
  const step = stepsOn(() => three);
  const command = (...args: readonly string[]) => pgkeeper([...args, '-d', master.server.conninfo()]);

  before(async () => {
    const settings = { 'pg_keeper.manage_slots': 'off', wal_keep_size: '64MB' };
    three = await FailoverCluster.create({ nodes: 3, syncNames: 'ANY 1 (n1, n2, n3)', settings });
    [master, standby] = [await three.master(), three.node('n3')];
    await three.untilAllVote(master.name);
    const [row] = await standby.server.query<{ primary_conninfo: string }>('show primary_conninfo');
    working = row?.primary_conninfo ?? '';
    epoch = (await registryOf(master)).epoch;
    await master.server.query(`create role guarded login replication password 'right-secret'`);
    await master.server.query('create role barred login replication');
    // Only these roles have rules for replication.
    const rules = join(master.server.dataDirectory, 'pg_hba.conf');
    const others = readFileSync(rules, 'utf8').replace(
      /^(host\s+replication\s+)all/gm,
      '$1postgres,pgkeeper',
    );
    writeFileSync(rules, `host replication guarded all scram-sha-256\n${others}`);
    await master.server.query('select pg_reload_conf()');
  });

  after(async () => {
    await three.remove();
    rmSync(locales, { recursive: true });
  });

  async function set({ server }: TestNode, name: string, value: string): Promise<void> {
    await server.query(`alter system set ${name} = ${pg.escapeLiteral(value)}`);
    await server.query('select pg_reload_conf()');
  }

  const connectWith = (keywords: Readonly<Record<string, string>>): Promise<void> =>
    set(standby, 'primary_conninfo', withKeywords(working, keywords));

  async function cause(): Promise<string> {
    const cluster = await withSession(master.server.conninfo(), (session) => pollCluster(session));
    const poll = answerOf(cluster ?? assert.fail('no cluster'), standby.name) ?? assert.fail('no answer');
    return poll.streamingError ?? '';
  }

  async function untilReported(error: RegExp): Promise<void> {
    await until(`the poll has ${error}`, async () => error.test(await cause()), 40_000);
    assert.match(standby.worker.log(), error);
    assert.match(await localCause(standby.server.dataDirectory, standby.server.conninfo()), error);
  }

  step('a wrong password, which is shown nowhere', async () => {
    await connectWith({ user: 'guarded', password: 'wrong-secret' });
    await untilReported(/password authentication failed for user \\?"guarded/);
    // The master holds back its commits for a moment, while n3 leaves the synchronous set.
    const printed = await until('restart looks at the standby', async () => {
      const { out, err } = await command('restart', standby.name, '--dry-run');
      return !err.includes('holds back its commits') && out + err;
    });
    assert.match(printed, /n3 does not stream from n1: .*password authentication failed/);
    assert.doesNotMatch([await cause(), standby.worker.log(), printed].join(), /wrong-secret/);
  });

  step('a missing line in pg_hba.conf', async () => {
    await connectWith({ user: 'barred' });
    await untilReported(/no pg_hba.conf entry for replication connection/);
  });

  step('a missing slot', async () => {
    await set(standby, 'primary_slot_name', 'absent');
    await connectWith({});
    await untilReported(/replication slot \\?"absent\\?" does not exist/);
  });

  step('the error and its session go when the standby streams', async () => {
    await set(standby, 'primary_slot_name', '');
    await until('it streams', () => isStreaming(standby));
    await until('the error is withdrawn', async () => (await cause()) === '');
    const sql = `select from pg_stat_activity where application_name ~ '^pgkeeper (trial|streaming error)'`;
    for (const { server } of [master, standby])
      await until('no session is left', async () => (await server.query(sql)).length === 0);
    const local = await localCause(standby.server.dataDirectory, standby.server.conninfo());
    assert.match(local, /^The error is not known\. See the log of the server, \//);
  });

  step('removed WAL', async () => {
    // In maintenance, the worker does not copy its server.
    assert.equal((await command('maintenance', standby.name, 'on')).code, 0);
    await connectWith({ user: 'barred' });
    await until('the stream has ended', async () => !(await isStreaming(standby)));
    await set(master, 'wal_keep_size', '0');
    for (let i = 0; i < 3; i++) {
      await master.server.query(`select pg_logical_emit_message(true, 'test', 'x'), pg_switch_wal()`);
      await three.untilWriting();
    }
    await master.server.query('checkpoint');
    await connectWith({});
    await untilReported(/requested WAL segment [0-9A-F]{24} has already been removed/);
  });

  step('removed WAL is recognised if the master writes its messages in German', async (context) => {
    if (!hasGerman) return skipLoudly(context, 'localedef cannot make a German locale here');
    await set(master, 'lc_messages', german);
    await connectWith({ user: 'barred' });
    await untilReported(/pg_hba.conf/);
    context.diagnostic(await cause());
    await connectWith({});
    await untilReported(/requested WAL segment [0-9A-F]{24} has already been removed/);
  });

  step('a slot that another receiver holds is recognised in any language', async () => {
    const [row] = await master.server.query<{ wal: string; id: string }>(
      `select lsn as wal, system_identifier::text as id
         from pg_create_physical_replication_slot('held', true), pg_control_system()`,
    );
    assert.ok(row);
    const wanted = { systemIdentifier: row.id, position: parseLsn(row.wal), from: parseLsn(row.wal) };
    const errorOf = (slot: string) => probeReceiver({ conninfo: working, slot, wanted });
    const holder = await openClient(working, {
      applicationName: 'holder',
      connectTimeoutMs: 5000,
      replication: true,
    });
    try {
      const streaming = new Promise((resolve) => holder.connection.once('replicationStart', resolve));
      await Promise.race([streaming, holder.query(`START_REPLICATION SLOT held ${row.wal}`)]);
      assert.equal((await errorOf('held'))?.isSlotInUse, true);
      assert.equal((await errorOf('absent'))?.isSlotInUse, false);
    } finally {
      discardClient(holder);
    }
  });

  step('without a worker the error is not known, and no election took place', async () => {
    await standby.worker.stop();
    await until('the error is gone', async () => (await cause()) === '');
    assert.equal((await registryOf(master)).epoch, epoch);
    await three.assertNothingLost(master);
  });
});
