/**
 * After a cancelled switchover the server restarts as the master, unless something else has started it in the
 * meantime (I28).
 */

import assert from 'node:assert/strict';
import { EventEmitter, once } from 'node:events';
import { existsSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { deadRowFindings } from '../../../src/cluster/diagnosis/prerequisites/dead-rows.js';
import { readServerFacts } from '../../../src/cluster/polls/server-facts.js';
import { since } from '../../../src/core/formats/postgres-versions.js';
import { Disk } from '../../../src/process/disk/disk.js';
import { LocalServer } from '../../../src/process/own-server.js';
import { serverProcesses } from '../../../src/process/processes.js';
import { createServerControl } from '../../../src/process/server-control.js';
import { until } from '../../../src/testbed/until.js';
import { installation, RegistryServers } from '../../support/registry-servers.js';
import { startKilled } from '../../support/start-killed.js';

const timeoutMs = 30_000;
const servers = new RegistryServers();
const control = createServerControl({
  dataDirectory: () => servers.master.dataDirectory,
  binDirectory: () => installation.binDirectory,
  startCommand: () => '',
  stopCommand: () => '',
});
before(() => servers.create(['n1']));
after(() => servers.remove());

async function isStandby(): Promise<boolean> {
  return (await servers.master.query('select where pg_is_in_recovery()')).length > 0;
}

async function stopForHandover(): Promise<void> {
  await (await control.stopCleanly(timeoutMs)).untilGone(true);
}

/** The last processes of the previous server can block the start for a moment. */
const startAgain = () => startKilled(servers.master);

async function assertStaysStandby(): Promise<void> {
  await assert.rejects(control.start(timeoutMs, 'master'), /somebody else has started the server/);
  assert.ok(existsSync(join(servers.master.dataDirectory, 'standby.signal')));
}

test('an untouched server restarts as the master', async () => {
  await stopForHandover();
  await control.start(timeoutMs, 'master');
  assert.equal(await isStandby(), false);
});

test('pg_conflict_detection stays on a master, and check names it on a standby until a restart', {
  skip: installation.major < since.conflictDetectionSlot,
}, async () => {
  const { master } = servers;
  const slots = () =>
    master.query(`select from pg_replication_slots where slot_name = 'pg_conflict_detection'`);
  const advice = async () => {
    const client = await master.connect();
    const facts = await readServerFacts(client, 'n1').finally(() => client.end());
    return JSON.stringify(deadRowFindings(facts));
  };
  await master.query(
    `create subscription kept connection '' publication none_yet with (connect = false, slot_name = none, retain_dead_tuples)`,
  );
  await until('the master has the slot', async () => (await slots()).length === 1);
  await stopForHandover();
  await control.start(timeoutMs, 'master');
  assert.equal((await slots()).length, 1);
  assert.match(await advice(), /subscription kept is disabled/);
  await stopForHandover();
  await startAgain();
  assert.match(await advice(), /pg_conflict_detection.*VACUUM.*pgkeeper restart n1/);
  await control.restart(timeoutMs);
  assert.deepEqual(await slots(), []);
  assert.doesNotMatch(await advice(), /pg_conflict_detection/);
  await master.query('select pg_promote()');
  await until('the new master has the slot', async () => (await slots()).length === 1);
  await master.query('drop subscription kept');
});

test('a silent connection does not block the next start of the stopped server', async () => {
  const { dataDirectory, port } = servers.master;
  const processes = () => serverProcesses(dataDirectory);
  const checkpointer = processes().find(({ title }) => title.includes('checkpointer'));
  assert.ok(checkpointer !== undefined);
  // Stop the checkpointer, so that the shutdown lasts until the connection is open.
  process.kill(checkpointer.pid, 'SIGSTOP');
  const stopping = control.stopCleanly(timeoutMs);
  await until(
    'the server is shutting down',
    () => !processes().some(({ title }) => title.includes('walwriter')),
  );
  const known = new Set(processes().map(({ pid }) => pid));
  const silent = connect(port, '127.0.0.1').on('error', () => undefined);
  try {
    await until('the connection has a backend', () => processes().some(({ pid }) => !known.has(pid)));
    process.kill(checkpointer.pid, 'SIGCONT');
    const gone = (await stopping).untilGone(true);
    await until('no process is left', () => processes().length === 0, timeoutMs);
    await gone;
  } finally {
    silent.destroy();
  }
  await control.start(timeoutMs, 'master');
});

test('a server that was started and promoted meanwhile is refused, although it is not in recovery', async () => {
  const { master } = servers;
  const events = new EventEmitter();
  const own = { nodeName: 'n1', ownConninfo: master.conninfo(), disk: new Disk(master.dataDirectory) };
  const server = new LocalServer(control, own, (event) => events.emit(event.kind, event));
  server.stop(timeoutMs);
  await once(events, 'server-stopped');
  await startAgain();
  await master.query('select pg_promote()');
  await master.stop();
  server.start('master');
  const [started] = await once(events, 'server-started');
  assert.match(started.detail, /somebody else has started the server/);
  await master.start();
});

test('a server that a supervisor has started stays a standby, whether it runs, was killed or was stopped', async () => {
  const { master } = servers;
  // A restore can leave these settings behind. With them the server would promote itself.
  await master.changeSettings({ recovery_target_lsn: '0/1', recovery_target_action: 'promote' });
  await stopForHandover();
  await master.start();
  assert.deepEqual(await master.query('show recovery_target_lsn'), [{ recovery_target_lsn: '' }]);
  assert.equal(await isStandby(), true);
  await assertStaysStandby();
  assert.ok(await control.endAllProcesses(timeoutMs));
  await assertStaysStandby();
  await startAgain();
  await master.stop();
  await assertStaysStandby();
});

test('a server that the guard has fenced since the stop keeps standby.signal', async () => {
  const { master } = servers;
  await startAgain();
  await master.query('select pg_promote()');
  await stopForHandover();
  control.markFenced(null);
  await assert.rejects(control.start(timeoutMs, 'master'), /was fenced/);
  assert.ok(existsSync(join(master.dataDirectory, 'standby.signal')));
});
