/** A node whose data cannot start: what the others show, what goes on without it, and its repair. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { existsSync, readdirSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before } from 'node:test';
import { readFileOrEmpty } from '../../../src/process/read-file-or-empty.js';
import type { TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { program } from '../../support/command-line.js';
import { InstalledCluster } from '../../support/installed-cluster.js';
import { installation } from '../../support/setup-host.js';

const cluster = new InstalledCluster({ nodes: 3, installation, program, syncNames: 'ANY 1 (*)' });
let damaged: TestNode;
let master: TestNode;

const inData = (name: string) => join(damaged.server.dataDirectory, name);
const rejoin = (...more: readonly string[]) => cluster.attempt(damaged, 'rejoin', ...more);

before(async () => {
  await cluster.create();
  damaged = cluster.node('n1');
  await cluster.switchOff(damaged);
  master = await cluster.untilMaster(damaged);
  for (const name of readdirSync(inData('pg_wal'))) if (name.length === 24) rmSync(inData(`pg_wal/${name}`));
  writeFileSync(inData('evidence'), '');
});

after(() => cluster.remove());

cluster.step('every node shows the failed start, its error and the repair', async () => {
  damaged.worker.start();
  for (const node of cluster.nodes)
    await cluster.untilPrinted(
      node,
      'status',
      /n1 does not start: .*valid checkpoint record.*pgkeeper rejoin -D \S+ --copy/,
    );
  await cluster.untilPrinted(master, 'events', /could not start the local.*valid checkpoint record/);
  await damaged.worker.stop();
});

cluster.step('rejoin needs --copy, and a master with its majority', async () => {
  assert.match((await rejoin()).text, /add --copy/);
  await cluster.run(master, 'pause');
  await master.worker.stop();
  assert.match((await rejoin('--copy')).text, /no majority confirms the source/);
  assert.ok(existsSync(inData('evidence')));
  master.worker.start();
  await cluster.run(master, 'resume', '--timeout', '60s');
});

cluster.step('a new node streams through its slot meanwhile', async () => {
  await cluster.join('n4', master);
  const sql = `select from pg_stat_replication join pg_replication_slots on active_pid = pid where application_name = 'n4'`;
  await until('n4 uses its slot', async () => (await master.server.poll(sql)).length > 0, 45_000);
});

cluster.step('rejoin --copy replaces the data, and keeps them aside', async () => {
  const { code, text } = await rejoin('--copy');
  assert.equal(code, 0, text);
  assert.ok(existsSync(join(/the old data are in (\S+),/.exec(text)?.[1] ?? '', 'evidence')), text);
});

cluster.step('data that cannot be moved stay, until --remove-old', async () => {
  await cluster.switchOff(damaged);
  const wal = join(damaged.server.folder, 'wal');
  renameSync(inData('pg_wal'), wal);
  symlinkSync(wal, inData('pg_wal'));
  writeFileSync(inData('global/pg_control'), 'damaged');
  assert.match((await rejoin('--copy')).text, /cannot be moved aside.* --copy --remove-old/);
  assert.equal(readFileOrEmpty(inData('global/pg_control')), 'damaged');
  const { code, text } = await rejoin('--copy', '--remove-old');
  assert.equal(code, 0, text);
  damaged.worker.start();
  await cluster.untilSettled(master.name);
  const sql = `select from pg_replication_slots where active and slot_name like '%n1'`;
  await until('n1 streams through its slot', async () => (await master.server.poll(sql)).length > 0);
});

cluster.step('a switchover names the base backups that it ends', async () => {
  await until('n1 is ready', () => cluster.run(master, 'switchover', 'n1', '--dry-run'));
  const source = `${master.server.conninfo('pgkeeper')} passfile=${join(cluster.folder, 'pgpass')}`;
  writeFileSync(join(cluster.folder, 'pgpass'), readFileOrEmpty(cluster.passfile), { mode: 0o600 });
  const args = ['-d', source, '-D', '-', '-Ft', '-Xnone', '-cfast', '--max-rate=32k'];
  const backup = spawn(join(installation.binDirectory, 'pg_basebackup'), args, { stdio: 'ignore' });
  const session = await master.server.connect();
  try {
    await session.query(
      installation.major < 15
        ? `select pg_start_backup('x', true, false)`
        : `select pg_backup_start('x', true)`,
    );
    for (const flags of [['--dry-run'], []]) {
      const { code, text } = await cluster.attempt(master, 'switchover', 'n1', ...flags);
      assert.equal(code, 0, text);
      assert.equal(text.match(/a base backup of \w+ is running/g)?.length, 2, text);
    }
  } finally {
    backup.kill();
    await session.end();
  }
});
