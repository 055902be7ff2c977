/**
 * A switchover is aborted, and the restart as master waits for a stop_command that is still running (I18).
 */
import assert from 'node:assert/strict';
import { EventEmitter, once } from 'node:events';
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { Disk } from '../../../src/process/disk/disk.js';
import { LocalServer } from '../../../src/process/own-server.js';
import { createServerControl } from '../../../src/process/server-control.js';

test('a server that is fenced while its start as master waits stays fenced', async (t) => {
  const data = mkdtempSync(join(tmpdir(), 'pgkeeper-fenced-'));
  t.after(() => rmSync(data, { recursive: true, force: true }));
  writeFileSync(join(data, 'postgresql.auto.conf'), '');
  const events = new EventEmitter();
  const control = createServerControl({
    dataDirectory: () => data,
    binDirectory: () => data,
    startCommand: () => `touch ${data}/started`,
    stopCommand: () => '',
  });
  const untilGone = async () => void (await once(events, 'stop_command ends'));
  control.stopCleanly = async () => ({ end: 1n, holds: () => true, untilGone });
  const own = { nodeName: 'n1', ownConninfo: `host=${data}`, disk: new Disk(data) };
  const server = new LocalServer(control, own, (event) => events.emit(event.kind, event));

  server.stop(1000);
  await once(events, 'server-stopped');
  server.start('master');
  server.retire(null);
  const [retired] = await once(events, 'server-retired');
  assert.ok(retired.ok, retired.detail);
  events.emit('stop_command ends');
  await once(events, 'server-started');

  assert.ok(existsSync(join(data, 'standby.signal')));
  assert.ok(!existsSync(join(data, 'started')));
});
