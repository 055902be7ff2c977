/** A handover is called off: the server is started as the master it was, unless somebody has started it in between (I28). */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { createServerControl } from '../../src/process/server-control.js';
import { until } from '../../src/testbed/until.js';
import { installation, RegistryServers } from '../support/registry-servers.js';

const boundMs = 30_000;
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
  await (await control.stopCleanly(boundMs)).untilGone(true);
}

async function assertStaysStandby(): Promise<void> {
  await assert.rejects(control.start(boundMs, 'master'), /somebody else has started the server/);
  assert.ok(existsSync(join(servers.master.dataDirectory, 'standby.signal')));
}

test('a server that nobody has touched is the master again', async () => {
  await stopForHandover();
  await control.start(boundMs, 'master');
  assert.equal(await isStandby(), false);
});

test('one that a supervisor has started stays a standby, whether it runs, was killed or was stopped', async () => {
  const { master } = servers;
  await stopForHandover();
  await master.start();
  assert.equal(await isStandby(), true);
  await assertStaysStandby();
  assert.ok(await control.endAllProcesses(boundMs));
  await assertStaysStandby();
  await until('it starts again', () => master.start().then(() => true), boundMs, 200);
  await master.stop();
  await assertStaysStandby();
});
