/** Dumps of a production cluster are restored on staging, whole and by the recipes of docs/dumps.md. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { readFileOrEmpty } from '../../../src/process/read-file-or-empty.js';
import type { TestNode } from '../../../src/testbed/cluster.js';
import type { TestServer } from '../../../src/testbed/server.js';
import { until } from '../../../src/testbed/until.js';
import { environment, program } from '../../support/command-line.js';
import { packageFolder } from '../../support/extension-files.js';
import { InstalledCluster } from '../../support/installed-cluster.js';
import { ReleasedProgram } from '../../support/released-program.js';
import { installation } from '../../support/setup-host.js';

const release = ReleasedProgram.build('0.5.0');
const production = new InstalledCluster({ nodes: 1, installation, program: release?.path ?? program });
const staging = new InstalledCluster({ nodes: 3, installation, program, syncNames: 'ANY 1 (*)' });
const ignored = /are ignored: archive_command, pg_keeper.after_command, work_mem, the rules of pgkeeper hba/;
const hookRan = join(production.folder, 'hook-ran');
let source: TestNode;
let master: TestNode;

function shell(script: string, target = master.server, user = 'postgres'): string {
  const address = ({ host, port }: TestServer) => `host=${host} port=${port} user=postgres`;
  const env = environment({
    PATH: `${installation.binDirectory}:${process.env['PATH']}`,
    ...{ PGHOST: source.server.host, PGPORT: String(source.server.port), PGUSER: user, PGPASSWORD: 'app' },
    ...{ PRODUCTION: address(source.server), STAGING: address(target) },
  });
  return execFileSync('bash', ['-ec', `set -o pipefail; ${script}`], {
    env,
    cwd: production.folder,
    encoding: 'utf8',
    stdio: 'pipe',
  });
}

function recipe(heading: string): string {
  const [, section = ''] = readFileOrEmpty(join(packageFolder, 'docs/dumps.md')).split(`## ${heading}\n`);
  return /(^ {4}.*\n)+/m.exec(section)?.[0] ?? assert.fail(heading);
}

async function assertNotInForce({ server }: TestNode): Promise<void> {
  assert.deepEqual(await server.query('show work_mem'), [{ work_mem: '4MB' }]);
  assert.doesNotMatch(readFileOrEmpty(join(server.dataDirectory, 'pg_hba.conf')), /all app all/);
}

async function withPlainServer(
  work: (node: TestNode, cluster: InstalledCluster) => Promise<void>,
): Promise<void> {
  const cluster = new InstalledCluster({ nodes: 1, installation, program });
  try {
    const node = await cluster.addServer('copy');
    await node.server.initialise();
    await node.server.start();
    await work(node, cluster);
  } finally {
    await cluster.remove();
  }
}

before(async () => {
  await Promise.all([production.create(), staging.create()]);
  [source, master] = [production.node('n1'), staging.node('n1')];
  const rules = join(production.folder, 'rules');
  writeFileSync(rules, 'host all app all scram-sha-256\n');
  await production.run(
    source,
    'set',
    'work_mem=77MB',
    'archive_command=true',
    `pg_keeper.after_command=touch ${hookRan}`,
  );
  await production.run(source, 'hba', '--file', rules);
  await source.server.query(`select pgkeeper.set_priority('n1', 7)`);
  await source.server.query(`create role app login password 'app';
    create table notes as select 'GRANT x TO pgkeeper;' as note; alter table notes owner to app`);
  await source.server.query('create database shop owner app');
  await source.server.query('create table orders as select 1', [], 'postgres', 'shop');
  shell('pg_dumpall > all-old.sql; pg_dump postgres > old.sql; pg_dump --inserts postgres > old-inserts.sql');
  source.worker.program = program;
  await production.run(source, 'migrate');
  shell(
    'pg_dumpall > all-new.sql; pg_dump postgres > new.sql; pg_dump -a --disable-triggers -t pgkeeper.settings -t pgkeeper.hba postgres > no-triggers.sql',
  );
});

after(async () => {
  await Promise.all([production.remove(), staging.remove()]);
  release?.end();
});

for (const dump of ['all-old.sql', 'all-new.sql'])
  test(`init on a restored ${dump} lists the stored values, and leaves them off`, () =>
    withPlainServer(async (node, cluster) => {
      const { dataDirectory, host } = node.server;
      shell(`psql "$STAGING" -f ${dump}`, node.server);
      const flags = [
        '--host',
        host,
        '--no-service',
        '--passfile',
        cluster.passfile,
        '--password-file',
        staging.passfile,
      ];
      const init = () => cluster.attempt(node, 'init', '-D', dataDirectory, '--name', 'copy', ...flags);
      assert.match((await init()).text, /DELETE FROM pgkeeper.node_info/);
      await node.server.query('delete from pgkeeper.node_info');
      const { code, text } = await init();
      assert.equal(code, 0, text);
      assert.match(text, ignored);
      node.worker.start();
      await until('the worker reports them', () => ignored.test(node.worker.log()));
      await cluster.run(node, 'set', 'temp_buffers=9MB', '-d', node.server.conninfo());
      await assertNotInForce(node);
    }));

test('the dump without pgkeeper works for an ordinary role, and loads without an error', () =>
  withPlainServer(async ({ server }) => {
    await server.query('create role app');
    for (const user of ['app', 'postgres']) {
      shell(recipe('A dump without pgkeeper'), server, user);
      shell('psql "$STAGING" -v ON_ERROR_STOP=1 -f postgres.sql', server);
      assert.deepEqual(await server.query('table notes'), [{ note: 'GRANT x TO pgkeeper;' }]);
      await server.query('drop table notes');
    }
  }));

staging.step('the recipe fills staging twice, and leaves it healthy', async () => {
  for (const _ of [1, 2]) shell(recipe('Fill staging from production'));
  assert.equal((await master.server.query('table orders', [], 'postgres', 'shop')).length, 1);
  assert.doesNotMatch(await staging.run(master, 'check'), /are ignored/);
});

for (const dump of ['old.sql', 'old-inserts.sql', 'new.sql', 'no-triggers.sql'])
  staging.step(
    `a running cluster ignores the rows of ${dump}, and the advice of check removes them`,
    async () => {
      shell(`psql "$STAGING" -f ${dump}`);
      const { code, text } = await staging.attempt(master, 'check');
      assert.equal(code, 0, text);
      assert.match(text, ignored);
      // Every worker has read the tables when this returns.
      await staging.run(master, 'set', 'temp_buffers=9MB');
      for (const node of staging.nodes) await assertNotInForce(node);
      assert.deepEqual(await master.server.query('table pgkeeper.node_plan'), []);
      for (const sql of text.match(/DELETE FROM .*?;/g) ?? []) await master.server.query(sql);
      assert.deepEqual(await master.server.query('select name from pgkeeper.settings'), [
        { name: 'temp_buffers' },
      ]);
    },
  );

staging.step(
  'check names the password that a restore has changed, and its command repairs that',
  async () => {
    shell('psql "$STAGING" -f all-new.sql');
    await staging.untilPrinted(master, 'check', /has changed, as by a restore.*pgkeeper password restore/);
    await staging.run(master, 'password', 'restore');
    await staging.untilPrinted(master, 'check', / 0 problems/);
  },
);

staging.step('a failover after a restore runs no foreign hook, and is in the history', async () => {
  shell('psql "$STAGING" -f new.sql');
  await master.server.query(`select setval('pgkeeper.events_id_seq', 1)`);
  master.server.kill();
  master = await staging.untilMaster(master);
  await staging.untilPrinted(master, 'history', new RegExp(`n1 ${master.name} `));
  await staging.untilSettled(master.name);
  await until(
    'no sequence is behind',
    async () =>
      (await master.server.query('select from pgkeeper.node_info_seqno_seq where last_value >= 3')).length >
      0,
  );
  assert.ok(!existsSync(hookRan));
});

staging.step('set makes a foreign setting its own', async () => {
  await staging.run(master, 'set', 'work_mem=77MB');
  assert.deepEqual(await master.server.query('show work_mem'), [{ work_mem: '77MB' }]);
});

staging.step('after DROP SCHEMA public, check names dblink alone, and migrate repairs it', async () => {
  await master.server.query('drop schema public cascade; create schema public');
  const { text } = await staging.attempt(master, 'check');
  assert.match(text, /dblink is not installed.*pgkeeper migrate/);
  assert.doesNotMatch(text, /does not reach|without_password/);
  await staging.run(master, 'migrate');
  await staging.untilPrinted(master, 'check', / 0 problems/);
});
