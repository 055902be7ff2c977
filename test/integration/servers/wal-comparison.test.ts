/** Comparing the WAL of a master with that of a standby which it has passed, on real servers. */
import assert from 'node:assert/strict';
import { renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import pg from 'pg';
import { noLsn } from '../../../src/core/formats/lsn.js';
import type { WalComparisonRequest } from '../../../src/core/model/effects.js';
import type { Observation, WalVerdict } from '../../../src/core/model/types.js';
import { withClient } from '../../../src/postgres/client/connect.js';
import { observeBy } from '../../../src/postgres/voting/poll.js';
import { compareWal } from '../../../src/postgres/voting/wal-comparison.js';
import { runProgram } from '../../../src/process/run-command.js';
import type { TestServer } from '../../../src/testbed/server.js';
import { until } from '../../../src/testbed/until.js';
import { ServerPair } from '../../support/server-pair.js';
import { startKilled } from '../../support/start-killed.js';

describe('comparing WAL', { concurrency: false }, () => {
  const pair = new ServerPair();
  before(() => pair.create({ wal_keep_size: '128MB' }));
  after(() => pair.remove());

  function poll(server: TestServer): Promise<Observation> {
    const options = { applicationName: 'test', connectTimeoutMs: 20_000 };
    return withClient(server.conninfo(), options, (client) => observeBy(client, 'test', false, 20_000));
  }

  async function request(user = 'postgres'): Promise<WalComparisonRequest> {
    const master = await poll(pair.master);
    const standby = await until('the standby has replayed its WAL', async () => {
      const now = await poll(pair.standby);
      return now.waitsForWal && now;
    });
    return {
      voter: 'n2',
      master: { conninfo: pair.master.conninfo(user), database: null, startedAt: master.startedAt },
      standby: { conninfo: pair.standby.conninfo(user), database: null, startedAt: standby.startedAt },
      timeline: master.timeline,
      received: standby.received,
      timeoutMs: 20_000,
    };
  }

  const verdict = async (user?: string): Promise<WalVerdict> => compareWal(await request(user), '');
  const insert = (server: TestServer) => server.query('insert into t select generate_series(1, 2000)');
  /** One long record, so that no record of the standby ends where one of the master does. */
  const writePast = () =>
    pair.master.query(`select pg_logical_emit_message(true, 'test', repeat('x', 2000000))`);

  async function detach(): Promise<void> {
    await pair.untilReplayed();
    await pair.standby.follow(null);
  }

  async function copy(from: string, to: string): Promise<void> {
    rmSync(to, { recursive: true, force: true });
    assert.ok((await runProgram('cp', ['-a', from, to], { timeoutMs: 60_000 })).ok);
  }

  /** Replaces the standby by a copy of the master, which is stopped cleanly for that. */
  async function copyStandby(): Promise<void> {
    await Promise.all([pair.standby.stop('immediate'), pair.master.stop()]);
    await copy(pair.master.dataDirectory, pair.standby.dataDirectory);
    await pair.standby.becomeStandbyOf(pair.master, 'postgres');
    await pair.master.start();
  }

  /** Runs the standby as a master, and starts it as a standby of nobody again. */
  async function runAlone(mode: 'fast' | 'immediate'): Promise<void> {
    const signal = join(pair.standby.dataDirectory, 'standby.signal');
    renameSync(signal, `${signal}.away`);
    await pair.standby.start();
    await pair.standby.query(`alter system set primary_conninfo = ''`);
    await insert(pair.standby);
    await pair.standby.stop(mode);
    renameSync(`${signal}.away`, signal);
    await pair.standby.start();
  }

  /** Takes a snapshot of the master, writes on, restores the snapshot, and writes past the standby. */
  async function restore(taken: 'stopped' | 'running'): Promise<void> {
    const snapshot = join(pair.master.folder, 'snapshot');
    if (taken === 'stopped') await pair.master.stop();
    else pair.master.freeze();
    await copy(pair.master.dataDirectory, snapshot);
    if (taken === 'stopped') await pair.master.start();
    else pair.master.thaw();
    await insert(pair.master);
    await detach();
    await pair.master.stop('immediate');
    await copy(snapshot, pair.master.dataDirectory);
    await startKilled(pair.master);
    await writePast();
  }

  test('a master that crashed and wrote on within the last page has the WAL of its standby', async () => {
    await insert(pair.master);
    await detach();
    pair.master.kill();
    await startKilled(pair.master);
    await insert(pair.master);
    assert.equal(await verdict(), 'same');
  });

  test('a role without the right, another run of a server and a moving standby give no verdict', async () => {
    await pair.standby.follow(pair.master);
    await pair.master.query('create role unprivileged login');
    await detach();
    assert.equal(await verdict('unprivileged'), 'failed');
    const asked = await request();
    assert.equal(await compareWal({ ...asked, master: { ...asked.master, startedAt: 1 } }, ''), 'failed');
    assert.equal(await compareWal({ ...asked, received: noLsn }, ''), 'failed');
  });

  test('the unused rest of a segment, and a segment that is gone, show no difference', async () => {
    await pair.standby.follow(pair.master);
    const [switched] = await pair.master.query<{ name: string }>(
      'select pg_walfile_name(pg_switch_wal()) as name',
    );
    await detach();
    await insert(pair.master);
    assert.equal(await verdict(), 'same');
    rmSync(join(pair.master.dataDirectory, 'pg_wal', switched?.name ?? 'none'));
    assert.equal(await verdict(), 'same');
  });

  test('a standby that ran on its own does not make the master a restored one', async () => {
    await pair.standby.follow(pair.master);
    await detach();
    await pair.standby.stop();
    await runAlone('immediate');
    await writePast();
    assert.equal(await verdict(), 'differs');
  });

  test('nor does a copy of the stopped master that ran on its own', async () => {
    await copyStandby();
    await runAlone('fast');
    await writePast();
    assert.equal(await verdict(), 'differs');
  });

  test('a master that is restored from a copy taken while it was stopped', async () => {
    await copyStandby();
    await pair.standby.start();
    await restore('stopped');
    assert.equal(await verdict(), 'cold-copy');
  });

  test('a master that is restored from a snapshot taken while it ran', async () => {
    await copyStandby();
    await pair.standby.start();
    await restore('running');
    assert.equal(await verdict(), 'restored');
  });

  test('P47 a WAL receiver overwrites the last segment, and the standby then fails in its promotion', async () => {
    const conninfo = pg.escapeLiteral(pair.master.conninfo());
    await pair.standby.query(`alter system set primary_conninfo = ${conninfo}`);
    await pair.standby.query('select pg_reload_conf()');
    await until('the WAL is overwritten', async () => (await verdict()) === 'overwritten');
    // The server may end before it has answered.
    await pair.standby.query('select pg_promote(false)').catch(() => undefined);
    await until('the standby has ended', () => !pair.standby.isRunning());
    assert.match(pair.standby.log(), /PANIC/);
  });
});
