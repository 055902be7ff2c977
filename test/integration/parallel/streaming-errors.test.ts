/** A standby that does not stream: its worker finds PostgreSQL's error, and a command on another node sees it. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import pg from 'pg';
import { pollCluster } from '../../../src/cli/cluster/cluster-poll.js';
import { localCause, reportedCause, unknownCause } from '../../../src/cli/cluster/why-not-streaming.js';
import { withSession } from '../../../src/cli/connection/session.js';
import { withKeywords } from '../../../src/core/formats/conninfo.js';
import type { TestNode } from '../../../src/testbed/cluster.js';
import { freePort } from '../../../src/testbed/free-port.js';
import { until } from '../../../src/testbed/until.js';
import { pgkeeper } from '../../support/command-line.js';
import { FailoverCluster, isStreaming, registryOf, stepsOn } from '../../support/failover-cluster.js';

describe('the error of a standby that does not stream', { concurrency: false }, () => {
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

  after(() => three.remove());

  async function set({ server }: TestNode, name: string, value: string): Promise<void> {
    await server.query(`alter system set ${name} = ${pg.escapeLiteral(value)}`);
    await server.query('select pg_reload_conf()');
  }

  const connectWith = (keywords: Readonly<Record<string, string>>): Promise<void> =>
    set(standby, 'primary_conninfo', withKeywords(working, keywords));

  async function cause(): Promise<string> {
    const cluster = await withSession(master.server.conninfo(), (session) => pollCluster(session));
    return reportedCause(cluster ?? assert.fail('no cluster'), standby.name);
  }

  async function untilReported(error: RegExp): Promise<void> {
    await until(`the poll has ${error}`, async () => error.test(await cause()), 40_000);
    assert.match(standby.worker.log(), error);
    assert.match(await localCause(standby.server.dataDirectory, standby.server.conninfo()), error);
  }

  step('a wrong password, which is shown nowhere', async () => {
    await connectWith({ user: 'guarded', password: 'wrong-secret' });
    await untilReported(/password authentication failed for user \\?"guarded/);
    const refused = await command('switchover', standby.name, '--dry-run');
    assert.match(refused.out, /n3 does not stream from n1: .*password authentication failed/);
    const failed = await command('switchover', standby.name);
    assert.match(failed.err, /n3 does not stream: .*password authentication failed/);
    const shown = [await cause(), standby.worker.log(), refused.out, failed.err];
    assert.doesNotMatch(shown.join(), /wrong-secret/);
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
    await until('the error is withdrawn', async () => (await cause()) === unknownCause(standby.name));
    const sql = `select from pg_stat_activity where application_name ~ '^pgkeeper (trial|streaming error)'`;
    for (const { server } of [master, standby])
      await until('no session is left', async () => (await server.query(sql)).length === 0);
    const local = await localCause(standby.server.dataDirectory, standby.server.conninfo());
    assert.match(local, /^The error is not known\. See the log of the server, \//);
  });

  // In maintenance, the worker neither re-points nor copies its server.
  step('an address at which nothing listens', async () => {
    assert.equal((await command('maintenance', standby.name, 'on')).code, 0);
    const port = String(await freePort('127.0.0.1'));
    await connectWith({ port });
    await untilReported(new RegExp(`ECONNREFUSED 127.0.0.1:${port}`));
  });

  step('removed WAL', async () => {
    await set(master, 'wal_keep_size', '0');
    for (let i = 0; i < 3; i++) {
      await master.server.query(`select pg_logical_emit_message(true, 'test', 'x'), pg_switch_wal()`);
      await three.untilWriting();
    }
    await master.server.query('checkpoint');
    await connectWith({});
    await untilReported(/requested WAL segment [0-9A-F]{24} has already been removed/);
  });

  step('without a worker the error is not known, and no election took place', async () => {
    await standby.worker.stop();
    await until('the error is gone', async () => /not known.*PostgreSQL log of n3/.test(await cause()));
    assert.equal((await registryOf(master)).epoch, epoch);
    await three.assertNothingLost(master);
  });
});
