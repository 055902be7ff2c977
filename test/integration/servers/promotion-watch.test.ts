/** The job that ends what holds up a promotion (P48), on real servers and without workers. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { connect } from 'node:net';
import { join } from 'node:path';
import { test } from 'node:test';
import { since } from '../../../src/core/formats/postgres-versions.js';
import { PromotionWatch } from '../../../src/daemon/jobs/promotion-watch.js';
import { replaceFile } from '../../../src/process/files/durable.js';
import { until } from '../../../src/testbed/until.js';
import { installation, ServerPair } from '../../support/server-pair.js';
import { createLogicalSlot } from '../../support/standby-slot.js';
import { stuckClient } from '../../support/stuck-client.js';

const skip =
  installation.major < since.promotionBarrier && 'no such process holds up a promotion in this version';

test('a promotion ends although clients, a backup and archive_command hang', { skip }, async (t) => {
  const pair = new ServerPair();
  t.after(() => pair.remove());
  await pair.create({ archive_mode: 'always', archive_command: 'true' });
  const { master, standby } = pair;
  await master.query(`select pg_create_logical_replication_slot('on_master', 'pgoutput')`);
  await pair.untilReplayed();
  await createLogicalSlot(standby, master);
  const hba = 'host all slow all scram-sha-256\nhost all all all trust\nhost replication all all trust\n';
  replaceFile(join(standby.dataDirectory, 'pg_hba.conf'), hba);
  await standby.changeSettings({ archive_command: 'sleep 600; true' });
  const [client, idle, stuck] = [
    await standby.connect(),
    await standby.connect(),
    await stuckClient(standby),
  ];
  await master.query('insert into t values (1); select pg_switch_wal()');
  const backup = spawn(
    join(installation.binDirectory, 'pg_basebackup'),
    ['-d', standby.conninfo(), '-D', '-', '-Ft', '-Xnone', '-cfast'],
    { stdio: ['ignore', 'pipe', 'ignore'] },
  );
  const login = connect(standby.port, standby.host).on('error', () => undefined);
  login.write('\0\0\0\x13\0\x03\0\0user\0slow\0\0');
  t.after(() => {
    backup.kill('SIGKILL');
    for (const socket of [login, stuck]) socket.destroy();
  });
  const hung = `select from pg_stat_activity where wait_event in ('ClientWrite', 'ArchiveCommand')
    or (state = 'starting' and wait_event = 'ClientRead')`;
  await until('four processes hang', async () => (await client.query(hung)).rowCount === 4);

  const warnings: string[] = [];
  const watch = new PromotionWatch({
    dataDirectory: standby.dataDirectory,
    settings: () => ({ keepaliveTimeMs: 500, keepaliveCount: 2 }),
    logger: { warn: (text: string) => void warnings.push(text) },
  });
  for (let i = 0; i < 2; i++) {
    await watch.run(client);
    await client.query('select pg_sleep(0.6)');
  }
  assert.equal(warnings.length, 0, 'nothing is ended without a promotion');

  await client.query('select pg_promote(false)');
  await until('the server has left recovery', async () => {
    await watch.run(client);
    return (await client.query('select where not pg_is_in_recovery()')).rowCount === 1;
  });
  assert.match(warnings.join('\n'), /\(walsender\): it waits for its client/);
  assert.match(warnings.join('\n'), /\(archiver\): it waits for archive_command/);
  await idle.query('insert into t values (2)');
  await standby.changeSettings({ archive_command: 'true' });
  await Promise.all([client.end(), idle.end()]);
});
