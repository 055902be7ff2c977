/** What `pgkeeper rebuild` does with the old data of a node whose pg_wal is a link, and what it says about them. */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync, readdirSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before } from 'node:test';
import type { TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { program } from '../../support/command-line.js';
import { damagePage } from '../../support/damaged-page.js';
import { InstalledCluster } from '../../support/installed-cluster.js';
import { installation } from '../../support/setup-host.js';

const cluster = new InstalledCluster({ nodes: 3, installation, program, syncNames: 'ANY 1 (*)' });
let [n1, n2, n3] = [] as unknown as [TestNode, TestNode, TestNode];
let repairPage: () => void;

const inData = (name: string) => join(n3.server.dataDirectory, name);
const rebuild = (...more: readonly string[]) => cluster.attempt(n2, 'rebuild', 'n3', ...more);

function expect({ code, text }: { code: number; text: string }, exitCode: number, pattern: RegExp) {
  assert.equal(code, exitCode, text);
  return pattern.exec(text) ?? assert.fail(text);
}

async function joinAgain(words: readonly string[]) {
  await n3.worker.stop();
  const socket = ['--set', `unix_socket_directories=${n3.server.folder}`];
  await cluster.run(n3, ...words, ...socket, '--no-service', '--bin-directory', installation.binDirectory);
  n3.worker.start();
  await cluster.untilSettled('n2');
}

before(async () => {
  await cluster.create();
  [n1, n2, n3] = cluster.nodes as [TestNode, TestNode, TestNode];
  await n3.server.stop();
  renameSync(inData('pg_wal'), join(n3.server.folder, 'wal'));
  symlinkSync(join(n3.server.folder, 'wal'), inData('pg_wal'));
  writeFileSync(inData('base/evidence'), '');
});
after(() => cluster.remove());

cluster.step('the dry run is refused where the rebuild is', async () => {
  for (const flag of ['--dry-run', '--yes']) expect(await rebuild(flag), 4, /its data cannot be moved aside/);
  await n3.server.start();
  await cluster.untilSettled('n1');
});

cluster.step('a dry run without an answer says what it has not checked', async () => {
  n3.worker.freeze();
  const outcome = await rebuild('--dry-run', '--timeout', '1s').finally(() => n3.worker.thaw());
  expect(outcome, 0, /free space of n3 are not checked/);
});

cluster.step('a copy of a damaged master fails, and the node streams on its old data', async () => {
  repairPage = await damagePage(n1.server);
  expect(await rebuild('--yes'), 1, /stay until the copy is complete.*checksum/);
  assert.ok(existsSync(inData('base/evidence')));
  await cluster.untilSettled('n1');
});

cluster.step('data that must go first are announced, and stay if the master cannot be read', async () => {
  const command = `until test -e ${join(cluster.folder, 'go-on')}; do sleep 0.1; done; false`;
  await cluster.run(n1, 'set', `pg_keeper.clone_command=${command}`);
  expect(
    await rebuild('--dry-run', '--json'),
    0,
    /"old_data": ?"removed-first".*are deleted first, because clone_command/,
  );
  const started = () => n3.server.query('select pg_postmaster_start_time()');
  const before = await started();
  expect(await rebuild('--yes'), 1, /the source cannot be copied: .*checksum/);
  assert.deepEqual(await started(), before);
  repairPage();
});

cluster.step('an empty node is named with its error, and the way out works', async () => {
  const outcome = rebuild('--yes');
  await until('the old data are gone', () => !existsSync(inData('base')), 90_000);
  await damagePage(n1.server);
  writeFileSync(join(cluster.folder, 'go-on'), '');
  expect(await outcome, 1, /checksum.*n3 is empty.*pgkeeper del-node n3/);
  await cluster.untilPrinted(
    n1,
    'status',
    /n3 does not start: it is empty: .*checksum.*pgkeeper del-node n3/,
  );
  await cluster.run(n1, 'del-node', 'n3');
  await cluster.run(n1, 'switchover');
  await cluster.run(n2, 'set', 'pg_keeper.clone_command=');
  const { host, port, dataDirectory } = n3.server;
  await joinAgain([
    ...['join', '--from', `${n2.server.host}:${n2.server.port}`, '--password-file', cluster.passfile],
    ...['-D', dataDirectory, '--name', 'n3', '--host', host, '--port', String(port), '--clone-command', ''],
  ]);
});

cluster.step('an emptied data directory gets the join command that works', async () => {
  await n3.server.stop();
  for (const name of readdirSync(inData(''))) rmSync(inData(name), { recursive: true, force: true });
  const [, line] = expect(await rebuild('--yes'), 1, /has been emptied.* pgkeeper (join .*)/);
  const words = execFileSync('sh', ['-c', `printf '%s\\n' ${line}`], { encoding: 'utf8' })
    .trim()
    .split('\n');
  await joinAgain(words);
});
