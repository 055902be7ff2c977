/** Advice that depends on what runs a node. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { localPlatform } from '../../../src/process/platform.js';
import { howTo } from '../../../src/text/platform-advice.js';

test('advice about another node is true on a host and in a container', () => {
  assert.equal(howTo('start-worker'), 'systemctl start pgkeeper, or start its container');
  assert.equal(howTo('worker-log'), 'journalctl -u pgkeeper, or the log of its container');
});

test('advice about the local node names only its platform', (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-platform-'));
  t.after(() => rmSync(folder, { recursive: true }));
  assert.notEqual(localPlatform(folder), 'run');
  writeFileSync(join(folder, 'pgkeeper.run.conf'), '');
  assert.equal(howTo('stop-worker', localPlatform(folder)), 'stop pgkeeper run or its container');
  assert.equal(howTo('stop-worker', 'systemd'), 'systemctl stop pgkeeper');
  assert.equal(howTo('start-server', 'manual'), 'pg_ctl start');
});
