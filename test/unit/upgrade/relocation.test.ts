/** The change of names and paths in a major upgrade, and the move of Debian's cluster in a temporary folder. */
import assert from 'node:assert/strict';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { moveCluster } from '../../../src/upgrade/host/debian-move.js';
import { namesVersion } from '../../../src/upgrade/host/relocation-check.js';
import { type RelocationPlan, withNewNames } from '../../../src/upgrade/host/relocation-plan.js';

function planBelow(root: string) {
  return {
    major: 17,
    binDirectory: '/usr/lib/postgresql/17/bin',
    data: { from: `${root}/var/lib/postgresql/15/main`, to: `${root}/var/lib/postgresql/17/main` },
    config: { from: `${root}/etc/postgresql/15/main`, to: `${root}/etc/postgresql/17/main` },
    unit: null,
  } satisfies RelocationPlan;
}

test('only whole names of the old cluster are replaced', () => {
  const changed = [
    'ConditionFileNotEmpty=!/var/lib/postgresql/15/main.pgkeeper-unfinished',
    '# Written by pgkeeper for the server in "/var/lib/postgresql/15/main".',
    'ReadWritePaths=-/etc/postgresql/15/main/conf.d',
    'After=postgresql@15-main.service postgresql@15-main',
    "external_pid_file = '/var/run/postgresql/15-main.pid'",
  ];
  for (const text of changed) assert.equal(withNewNames(planBelow(''), text), text.replaceAll('15', '17'));
  const kept = ['/backup/var/lib/postgresql/15/main', '/var/lib/postgresql/15/main2', 'postgresql@15-main-b'];
  for (const text of kept) assert.equal(withNewNames(planBelow(''), text), text);
});

test("a unit's programs change, and others in the same folder do not", () => {
  const [data, name] = [{ from: '/data', to: '/data' }, 'postgresql.service'];
  const programs = ['/usr/bin/postmaster', '/usr/bin/pg_ctl'];
  const unit = { from: name, to: name, how: 'edited', programs, worker: 'pgkeeper' } as const;
  const plan = { major: 17, binDirectory: '/opt/17/usr/bin', data, config: null, unit };
  const text = withNewNames(
    plan,
    '/usr/bin/env /usr/bin/postmaster; "/usr/bin/pg_ctl" /usr/bin/pg_ctlcluster',
  );
  assert.equal(
    text,
    '/usr/bin/env /opt/17/usr/bin/postgres; "/opt/17/usr/bin/pg_ctl" /usr/bin/pg_ctlcluster',
  );
  assert.equal(withNewNames(plan, text), text);
});

test('a command that names the old version is found', () => {
  const old = ['pg_ctlcluster 15 main start', 'systemctl start postgresql-15', '/opt/old/bin/pg_ctl start'];
  for (const command of old) assert.ok(namesVersion(command, '15', '/opt/old/bin'), command);
  for (const command of ['sv start postgresql', '/usr/bin/timeout 15 start-server'])
    assert.ok(!namesVersion(command, '15', '/usr/bin'), command);
});

function write(path: string, text: string, mode = 0o644) {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text, { encoding: 'latin1', mode });
}

const configuration = (data: string, name: string) =>
  `data_directory = '${data}' # caf\xe9\ncluster_name = '${name}'\ninclude_dir = 'conf.d'\n`;

function oldCluster(context: TestContext) {
  const root = mkdtempSync(join(tmpdir(), 'pgkeeper-relocation-'));
  context.after(() => rmSync(root, { recursive: true }));
  const plan = planBelow(root);
  const { data, config } = plan;
  write(`${config.from}/postgresql.conf`, configuration(data.from, '15/main'));
  write(`${config.from}/conf.d/secret.conf`, "ssl_key_file = 'key'\n", 0o600);
  symlinkSync(`${data.from}/server.key`, `${config.from}/key`);
  write(`${data.from}/PG_VERSION`, '17\n');
  write(`${data.from}/postmaster.opts`, `postgres "-c" "config_file=${config.from}/postgresql.conf"\n`);
  write(`${data.from}/postgresql.auto.conf`, `ssl_ca_file = '${config.from}/ca'\n`);
  write(`${data.from}.pgkeeper-old/PG_VERSION`, '15\n');
  return plan;
}

function assertMoved({ data, config }: ReturnType<typeof planBelow>) {
  assert.equal(readFileSync(`${config.to}/postgresql.conf`, 'latin1'), configuration(data.to, '17/main'));
  assert.deepEqual(readdirSync(config.to).sort(), ['conf.d', 'key', 'postgresql.conf']);
  assert.equal(statSync(`${config.to}/conf.d/secret.conf`).mode & 0o777, 0o600);
  assert.equal(readlinkSync(`${config.to}/key`), `${data.to}/server.key`);
  assert.equal(readFileSync(`${data.to}/postgresql.auto.conf`, 'utf8'), `ssl_ca_file = '${config.to}/ca'\n`);
  assert.deepEqual(readdirSync(dirname(data.to)).sort(), ['main', 'main.pgkeeper-old']);
  for (const { to } of [data, config]) assert.deepEqual(readdirSync(join(to, '../..')), ['17']);
}

test('a move that has failed halfway is completed, and a further one changes nothing', (context) => {
  const plan = oldCluster(context);
  const obstacle = `${plan.data.to}.pgkeeper-old`;
  write(obstacle, '');
  assert.throws(() => moveCluster(plan), /ENOTDIR/);
  assert.ok(existsSync(`${plan.config.to}/postgresql.conf`));
  rmSync(obstacle);
  for (let runs = 0; runs < 2; runs++) {
    moveCluster(plan);
    assertMoved(plan);
  }
});

test('another cluster of the new name stops the move before any change', (context) => {
  const plan = oldCluster(context);
  write(`${plan.config.to}/postgresql.conf`, configuration(plan.data.to, '17/main'));
  assert.throws(() => moveCluster(plan), /pg_dropcluster --stop 17 main/);
  rmSync(plan.config.to, { recursive: true });
  write(`${plan.data.to}/PG_VERSION`, '17\n');
  assert.throws(() => moveCluster(plan), /17\/main exists.*Move it away/);
  assert.deepEqual([plan.data.from, plan.config.from, plan.config.to].map(existsSync), [true, true, false]);
});

test('a tablespace inside the data directory stops the move, and one beside it does not', (context) => {
  const plan = oldCluster(context);
  const link = `${plan.data.from}/pg_tblspc/16400`;
  const [inside, beside] = [`${plan.data.from}/space`, `${plan.data.from}-space`];
  for (const folder of [dirname(link), inside, beside]) mkdirSync(folder);
  symlinkSync(inside, link);
  assert.throws(() => moveCluster(plan), /tablespace in \S+main\/space lies inside the data directory/);
  assert.ok(!existsSync(plan.config.to));
  rmSync(link);
  symlinkSync(beside, link);
  moveCluster(plan);
  assert.ok(existsSync(`${plan.data.to}/pg_tblspc/16400`));
});
