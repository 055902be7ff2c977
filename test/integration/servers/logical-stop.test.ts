/** The stop for a switchover disconnects a logical consumer that confirms nothing, on every version. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { EventEmitter, once } from 'node:events';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { Disk } from '../../../src/process/disk/disk.js';
import { LocalServer } from '../../../src/process/own-server.js';
import { createServerControl } from '../../../src/process/server-control.js';
import { until } from '../../../src/testbed/until.js';
import { installation, ServerPair } from '../../support/server-pair.js';

const timeoutMs = 20_000;
const pair = new ServerPair();
before(() => pair.create({ wal_level: 'logical', wal_sender_timeout: '0' }));
after(() => pair.remove());

test('a frozen consumer does not hold the shutdown, and the standby gets all WAL', async (t) => {
  const { master, standby } = pair;
  const { dataDirectory } = master;
  await master.query(`select pg_create_logical_replication_slot('feed', 'test_decoding')`);
  const args = ['-d', master.conninfo(), '-S', 'feed', '--start', '--no-loop', '-f', '-'];
  const consumer = spawn(join(installation.binDirectory, 'pg_recvlogical'), args, { stdio: 'ignore' });
  t.after(() => consumer.kill('SIGKILL'));
  const streaming = `select from pg_stat_replication where state = 'streaming'`;
  await until('both stream', async () => (await master.query(streaming)).length === 2);
  consumer.kill('SIGSTOP');
  await master.query('insert into t values (1)');

  const control = createServerControl({
    dataDirectory: () => dataDirectory,
    binDirectory: () => installation.binDirectory,
    startCommand: () => '',
    stopCommand: () => '',
  });
  const events = new EventEmitter();
  const own = { nodeName: 'n1', ownConninfo: master.conninfo(), disk: new Disk(master.dataDirectory) };
  const server = new LocalServer(control, own, (event) => void events.emit(event.kind, event));
  server.checkpoint(timeoutMs);
  await once(events, 'own-checkpoint');
  server.stop(timeoutMs);
  const [{ ok, detail, end }] = await once(events, 'server-stopped');
  assert.ok(ok, detail);
  const sql = `select where pg_last_wal_replay_lsn() - '0/0' > $1`;
  await until(
    'the standby has the shutdown checkpoint',
    async () => (await standby.query(sql, [end])).length > 0,
  );
});
