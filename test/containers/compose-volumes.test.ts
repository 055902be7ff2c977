/** A second container on a node's volume, and the loss of one volume and of all, with the backups of the manual. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { until } from '../../src/testbed/until.js';
import { ComposeProject, containerOf, nodes } from '../support/compose.js';
import { scheduleBackups, untilBackups } from '../support/dropped-table.js';
import { manualBlock } from '../support/manual.js';

let project: ComposeProject;
const inUse = /another pgkeeper run uses \/var\/lib\/pgkeeper\/data/;
const operator = {
  shell: async (script: string) => project.exec(await project.master(), 'sh', '-c', script),
  sql: async (query: string) => project.sql(await project.master(), query),
  adapt: (command: string) => command,
};

async function succeeds(lines: string): Promise<string> {
  const { status, stdout, stderr } = await project.shell(lines);
  assert.equal(status, 0, stdout + stderr);
  return stdout;
}

async function assertRefused(line: string): Promise<void> {
  const { status, stderr } = await project.shell(line);
  assert.equal(status, 4, stderr);
  assert.match(stderr, inUse);
}

async function loseVolumes(...names: readonly string[]): Promise<void> {
  await project.docker('rm', '--force', ...names.map(containerOf));
  await project.docker('volume', 'rm', ...names.map((name) => `pgkeeper_${name}`));
}

const untilLogged = (node: string, pattern: RegExp) =>
  until(`${node} logs ${pattern}`, async () => pattern.test(await project.log(node)), 90_000, 500);

async function insertAndArchive(id: number): Promise<void> {
  await operator.sql(`insert into orders values (${id})`);
  await operator.shell('pgbackrest --stanza=main check');
}

const orders = () => operator.sql("select string_agg(id::text, ',' order by id) from orders");

before(async () => {
  project = await ComposeProject.prepare({
    'compose.override.yaml': manualBlock('compose-backups.md', 'x-backups'),
  });
  await project.withLogs(async () => {
    await project.compose('up', '--wait');
    await operator.sql('create table orders as select 1 as id');
    await operator.shell(manualBlock('backups.md', 'stanza-create'));
    await scheduleBackups(operator);
  });
});
after(() => project?.box.stop());

test("a second container on the master's volume exits, and the master serves on", () =>
  project.withLogs(async () => {
    const master = await project.master();
    const state = () => project.sql(master, 'select pg_postmaster_start_time(), pg_is_in_recovery()');
    const before = await state();
    await assertRefused(`docker compose run --rm ${master}`);
    await assertRefused(`docker compose run --rm ${master} pgkeeper rejoin --copy`);
    assert.equal(
      await succeeds(`docker compose run --rm ${master} bash -c 'cat $PGDATA/PG_VERSION'`),
      '17\n',
    );
    await project.compose('up', '--detach', '--no-deps', '--scale', `${master}=2`, master);
    const second = `pgkeeper-${master}-2`;
    const isRefused = async () => inUse.test((await project.box.run('docker', ['logs', second])).stderr);
    await until('the second container is refused', isRefused, 60_000, 500);
    await project.docker('rm', '--force', second);
    assert.equal(await state(), before);
  }));

test('a second container changes no file of a paused node, and a killed node starts without a clean-up', () =>
  project.withLogs(async () => {
    const node = await project.standby();
    const volume = await project.docker('volume', 'inspect', '--format={{.Mountpoint}}', `pgkeeper_${node}`);
    const files = () => project.box.output('find', [volume, '-printf', '%p %s %T@ %C@\n']);
    await project.compose('pause', node);
    const before = await files();
    await assertRefused(`docker compose run --rm --no-deps ${node}`);
    assert.equal(await files(), before);
    await project.compose('unpause', node);
    await project.compose('kill', node);
    await project.compose('start', node);
    await project.untilInService();
    assert.doesNotMatch(await project.log(node), /another pgkeeper run|cannot be locked/);
  }));

test('an empty node fills itself from the backup, and copies the master if that fails', () =>
  project.withLogs(async () => {
    const node = await project.standby();
    await loseVolumes(node);
    await project.compose('up', '--wait', '--no-deps', node);
    assert.match(await project.log(node), /the backup is restored/);
    assert.doesNotMatch(await project.log(node), /copying the master directly/);
    await operator.shell(
      "pgkeeper set pg_keeper.clone_command='pgbackrest --stanza=none --pg1-path=%d restore'",
    );
    await loseVolumes(node);
    await project.compose('up', '--wait', '--no-deps', node);
    assert.match(await project.log(node), /warning: clone_command: exit code .*copying the master directly/);
    assert.equal(await project.sql(node, 'table orders'), '1');
  }));

test('pgBackRest restores under another user id', async () => {
  const options = ['--rm', '--network=none', '--read-only', '--tmpfs=/tmp', '--user=1000740000:999'];
  const restore = 'pgbackrest --stanza=main --pg1-path=/tmp/data restore >&2; cat /tmp/data/PG_VERSION';
  const volume = '--volume=pgkeeper_backups:/var/lib/pgbackrest';
  assert.equal(await project.docker('run', ...options, volume, project.image, 'sh', '-ec', restore), '17');
});

test("after the loss of all nodes' volumes they wait, and the manual's steps bring back the rows and the backups", () =>
  project.withLogs(async () => {
    await insertAndArchive(2);
    await loseVolumes(...nodes);
    await project.compose('up', '--detach');
    for (const node of nodes)
      await untilLogged(node, /no node has data, but the stanza main of the backup repository has a cluster/);
    assert.equal(await project.exec('n1', 'ls', '/var/lib/pgkeeper'), 'data.pgkeeper-lock');
    await succeeds(manualBlock('compose-backups.md', 'PGKEEPER_FROM_BACKUP='));
    assert.equal(await orders(), '1,2');
    assert.doesNotMatch(await project.log('n1'), /backup setup/);
    await succeeds(manualBlock('compose-backups.md', 'restart --pending'));
    await untilBackups(operator, 1);
    await succeeds(manualBlock('compose-backups.md', 'for name in n3 n2 n1; do'));
    await until('check passes', () => project.exec('n1', 'pgkeeper', 'check').then(() => true), 60_000, 1000);
  }));

test('the backups of the restored cluster restore an earlier time', () =>
  project.withLogs(async () => {
    await insertAndArchive(3);
    const time = await operator.sql('select now()');
    await insertAndArchive(4);
    await loseVolumes(...nodes);
    await succeeds(manualBlock('compose-backups.md', 'PGKEEPER_TARGET_TIME=').replace(/'.*?'/, `'${time}'`));
    assert.equal(await orders(), '1,2,3');
    await project.exec(
      'n1',
      'sh',
      '-c',
      manualBlock('backups.md', 'stanza-create').replace('main', 'earlier'),
    );
    await succeeds(manualBlock('compose-backups.md', 'restart --pending').replaceAll('main', 'earlier'));
    await untilBackups(operator, 1);
  }));

test('a new stanza lets the nodes begin with an empty cluster', () =>
  project.withLogs(async () => {
    await loseVolumes(...nodes);
    const override = manualBlock('compose-backups.md', 'x-backups');
    project.write(
      'compose.override.yaml',
      override.replace('environment:', '$&\n    PGBACKREST_STANZA: second'),
    );
    await succeeds(manualBlock('containers.md', 'pgkeeper.created'));
    await project.compose('up', '--wait');
    assert.equal(await operator.sql("select to_regclass('orders') is null"), 't');
  }));
