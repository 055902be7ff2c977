/** What returns after a restore, and what counts as an old node. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { archiveCommand, backupSettings } from '../../../src/backup/setup/settings.js';
import { isOtherServer, probeOldNode } from '../../../src/restore/recovery/old-node-probe.js';
import { isolateFiles, prepareFiles } from '../../../src/restore/recovery/restored-files.js';
import { returningSettings } from '../../../src/restore/recovery/returning-settings.js';
import { freePort } from '../../../src/testbed/free-port.js';

const former = {
  archive_mode: 'on',
  archive_command: archiveCommand,
  'pg_keeper.backup_command': 'my backup',
  'pg_keeper.event_command': 'page',
  'pg_keeper.fencing_command': 'fence',
  'pg_keeper.role_command': 'move the address',
  'pg_keeper.host_setup': 'pool, backups, rm -rf',
  'pg_keeper.http_listen': '*:9000',
  'pg_keeper.pgbouncer': 'host=10.0.0.1 port=6432 user=pgkeeper_pool; host=10.0.0.9 user=admin',
};
const request = { continues: true, pooler: false, hasRepository: true, chosen: {} };

test('a copy gets nothing back, and with --pooler only a pool', () => {
  const copy = returningSettings(former, { ...request, continues: false });
  assert.deepEqual(copy, { atStart: {}, later: {}, usesHostFile: false, hasPool: false, off: former });
  const { atStart, later } = returningSettings(former, { ...request, continues: false, pooler: true });
  assert.deepEqual([atStart, later], [{ 'pg_keeper.host_setup': 'pool' }, {}]);
});

test("--reuse-repository keeps the old values, but no unknown word, no fencing and no old host's pool", () => {
  const { atStart, later, off, hasPool } = returningSettings(former, request);
  assert.ok(hasPool);
  assert.equal(atStart['archive_command'], archiveCommand);
  assert.equal(atStart['pg_keeper.host_setup'], 'pool, backups');
  assert.equal(atStart['pg_keeper.http_listen'], '*:9000');
  assert.equal(later['pg_keeper.backup_command'], 'my backup');
  assert.equal(later['pg_keeper.event_command'], 'page');
  assert.deepEqual(off, {
    'pg_keeper.fencing_command': 'fence',
    'pg_keeper.role_command': 'move the address',
    'pg_keeper.pgbouncer': 'host=10.0.0.9 user=admin',
  });
});

test('--set wins, and the listener of one old address stays off', () => {
  const { atStart, hasPool, off } = returningSettings(
    { ...former, 'pg_keeper.http_listen': '10.0.0.1:8008' },
    { ...request, chosen: { 'pg_keeper.host_setup': 'backups' } },
  );
  assert.deepEqual(Object.keys(atStart), ['archive_mode', 'archive_command', 'archive_timeout']);
  assert.deepEqual([hasPool, off['pg_keeper.http_listen']], [false, '10.0.0.1:8008']);
});

test('--repository gives a backup without settings the usual ones, and another archiver is kept', () => {
  assert.deepEqual(returningSettings({ archive_mode: 'on' }, request).later, backupSettings);
  const own = { archive_mode: 'on', archive_command: 'cp %p /archive' };
  const { atStart, later, usesHostFile } = returningSettings(own, request);
  assert.deepEqual([atStart, later, usesHostFile], [own, {}, false]);
});

test("the backup's record stands in for a postgresql.conf that the old node had elsewhere", (context) => {
  const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-restored-'));
  context.after(() => rmSync(folder, { recursive: true }));
  mkdirSync(join(folder, 'pg_wal'));
  writeFileSync(join(folder, 'postgresql.conf'), 'max_connections = 100\n');
  const record = { ...former, 'pg_keeper.event_mode': 'pager' };
  writeFileSync(join(folder, 'pgkeeper.formats.json'), JSON.stringify(record));
  const reset = { name: 'pg_keeper.backup_command', value: null, setAt: '2026-03-01T12:00:00.000000Z' };
  const files = isolateFiles(folder, prepareFiles(folder), [reset], []);
  assert.deepEqual(files.recorded, { 'pg_keeper.event_mode': 'pager' });
  assert.deepEqual(Object.keys(files.former), [
    ...['archive_mode', 'archive_command'],
    ...['pg_keeper.event_command', 'pg_keeper.host_setup', 'pg_keeper.http_listen'],
  ]);
});

test('a missing rule proves another server only if every old node admits this host', () => {
  const noRule = 'no pg_hba.conf entry for host "10.0.0.1", user "pgkeeper"';
  const isOther = (message: string, isAdmitted: boolean): boolean =>
    isOtherServer({ kind: 'auth', message }, { isAdmitted });
  assert.equal(isOther(`${noRule}; other attempt: ${noRule}`, true), true);
  assert.equal(isOther(noRule, false), false);
  assert.equal(isOther(`password authentication failed; other attempt: ${noRule}`, true), false);
});

test('a worker beside a server that is down counts, unless it waits for pgkeeper start', async (context) => {
  let liveness = 'live\n';
  const listener = createServer((_, response) => response.end(liveness)).listen(0, '127.0.0.1');
  context.after(() => listener.close());
  await once(listener, 'listening');
  const conninfo = `host=127.0.0.1 port=${await freePort('127.0.0.1')} user=pgkeeper dbname=postgres`;
  const listenerPort = (listener.address() as AddressInfo).port;
  const probe = (): Promise<string | null> =>
    probeOldNode(conninfo, { systemIdentifier: '1', isAdmitted: false, listenerPort });
  assert.match((await probe()) ?? '', /its worker runs/);
  liveness = 'yes\n';
  assert.equal(await probe(), null);
});
