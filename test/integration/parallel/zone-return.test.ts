/** A 2+1 cluster from `init` and `join` loses its large zone, and follows the way back of docs/zones.md. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before } from 'node:test';
import { readFileOrEmpty } from '../../../src/process/read-file-or-empty.js';
import type { TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { untilReplayed } from '../../support/advice.js';
import { program } from '../../support/command-line.js';
import { InstalledCluster } from '../../support/installed-cluster.js';
import { installation } from '../../support/setup-host.js';
import { startKilled } from '../../support/start-killed.js';

const settings = {
  'pg_keeper.quorum': 'STRICT',
  'pg_keeper.auto_sync': 'true',
  'pg_keeper.startup_grace': '1s',
};
const cluster = new InstalledCluster({ nodes: 3, installation, program, syncNames: 'ANY 1 (*)', settings });
let [n1, n2, n3] = [] as unknown as [TestNode, TestNode, TestNode];

async function succeed(node: TestNode, ...args: readonly string[]): Promise<string> {
  const { code, text } = await cluster.attempt(node, ...args);
  assert.equal(code, 0, text);
  return text;
}

const joinAgain = ({ name, server }: TestNode) => [
  ...[
    'join',
    '--from',
    `${n3.server.host}:${n3.server.port}`,
    '-D',
    server.dataDirectory,
    '--name',
    name,
    '--bin-directory',
    server.installation.binDirectory,
    '--force',
  ],
  ...['--no-service', '--port', String(server.port), '--set', `unix_socket_directories=${server.folder}`],
];

before(async () => {
  await cluster.create();
  [n1, n2, n3] = cluster.nodes as [TestNode, TestNode, TestNode];
  await n1.server.query('create table t ()');
  await n1.server.query(
    `select pgkeeper.set_zone(name, case name when 'n3' then 'b' else 'a' end) from pgkeeper.node_info`,
  );
});
after(() => cluster.remove());

cluster.step('maintenance names the way that keeps a majority', async () => {
  assert.doesNotMatch(await succeed(n1, 'maintenance', 'n2', 'on'), /writes stop/);
  for (const more of [[], ['--accept-no-candidate']])
    assert.match(
      (await cluster.attempt(n1, 'maintenance', 'n3', 'on', ...more)).text,
      /1 of 3 voters are left.*make-replica/,
    );
  for (const name of ['n2', 'n3']) await succeed(n1, 'maintenance', name, 'off');
  await untilReplayed(n1, n3);
});

cluster.step(
  'the forced failover, and the advice to make it, say that the master may still run',
  async () => {
    await cluster.switchOff(n3);
    for (let row = 0; row < 30; row++) await n1.server.query('insert into t default values');
    await Promise.all([n1, n2].map((node) => cluster.switchOff(node)));
    n3.worker.start();
    await cluster.untilPrinted(n3, 'explain', /pgkeeper failover n3.*may still run/);
    assert.match(await succeed(n3, 'failover', 'n3', '--accept-data-loss', '--yes'), /may still run/);
  },
);

cluster.step('the returning master reports the commits that only it has', async () => {
  n1.worker.start();
  const [, commits] = await cluster.untilPrinted(n3, 'events', /has (\d+) commits that n3 lacks/);
  assert.ok(Number(commits) >= 30, commits);
  await cluster.switchOff(n1);
});

cluster.step('join prints the client rules that it lacks', async () => {
  const file = join(n3.server.dataDirectory, 'pg_hba.conf');
  const rules = readFileOrEmpty(file);
  const load = (text: string) =>
    Promise.resolve(writeFileSync(file, text)).then(() => n3.server.query('select pg_reload_conf()'));
  await load('host all postgres all trust\nlocal all all trust\n');
  const { text } = await cluster.attempt(n1, ...joinAgain(n1)).finally(() => load(rules));
  assert.match(text, /host replication pgkeeper 127.0.0.1\/32 scram-sha-256/);
});

cluster.step('the nodes join again with their zone, and without a password in the registry', async () => {
  for (const node of [n1, n2]) {
    assert.match(await succeed(node, ...joinAgain(node)), /(?=.*former zone a).*data\.old/);
    node.worker.start();
  }
  await cluster.untilSettled('n3');
  await until('n1 can take over', () => succeed(n3, 'switchover', 'n1', '--dry-run'));
  await succeed(n3, 'switchover', 'n1');
  await cluster.untilPrinted(n1, 'check', /if zone b is lost, n1 stays master.* 0 problems/);
  const sql = `select string_agg(zone, '' order by name) as zones from pgkeeper.zones join pgkeeper.node_info using (name) where conninfo !~ 'password='`;
  assert.deepEqual(await n1.server.query(sql), [{ zones: 'aab' }]);
});

cluster.step('a replaced site waits for a slow replica, elects nobody, and stops streaming', async () => {
  await succeed(n1, 'make-replica', 'n3');
  for (const node of [n2, n3]) await untilReplayed(n1, node);
  await Promise.all([n1, n2].map((node) => cluster.switchOff(node)));
  await until('n3 can take over', () => succeed(n3, 'take-over', '--dry-run'));
  await succeed(n3, 'take-over', '--yes');
  const since = Date.now();
  writeFileSync(join(n1.server.dataDirectory, 'standby.signal'), '');
  for (const { server } of [n1, n2]) await startKilled(server);
  // Their votes are ready at once then.
  await n1.server.query('select pg_sleep(4)');
  n3.server.signalPostmaster('SIGSTOP');
  for (const { worker } of [n1, n2]) worker.start();
  await n1.worker.untilDecision('former-master', since);
  await n1.server.query('select pg_sleep(1.5)').finally(() => n3.server.signalPostmaster('SIGCONT'));
  for (const { worker } of [n1, n2]) {
    await worker.untilDecision('site-replaced', since);
    assert.ok(!worker.decisions(since).some(({ reason }) => reason === 'promoting'));
  }
  await until(
    'n2 follows nobody',
    async () =>
      !(await n2.server.query('show primary_conninfo'))[0]?.['primary_conninfo'].includes(
        String(n1.server.port),
      ),
  );
});
