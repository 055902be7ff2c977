/** The image and the Compose file on a real Docker. The cases share one cluster, and a client writes throughout. */
import assert from 'node:assert/strict';
import { after, before, type TestContext, test } from 'node:test';
import { until } from '../../src/testbed/until.js';
import { ComposeProject, containerOf, nodes } from '../support/compose.js';

const foreignUser = '1000650000';
const files = {
  '.env':
    'POSTGRES_USER=shop\nPOSTGRES_DB=orders\nPOSTGRES_INITDB_ARGS=--locale=C --encoding=UTF8 --auth-host=md5\n',
  'compose.override.yaml': `services:
  n1:
    user: '${foreignUser}:0'
    volumes: ['./initdb:/docker-entrypoint-initdb.d:ro']
  n3:
    user: postgres
    command: postgres -c work_mem=11MB --lock-timeout=1h -c listen_addresses=* -c config_file=/my.conf
    volumes: ['./my.conf:/my.conf:ro']
`,
  'initdb/1-table.sql': "create table first_start (source text); insert into first_start values ('sql');\n",
  'my.conf': 'temp_buffers = 12MB\n',
  'initdb/3-library.sql':
    'alter system set shared_preload_libraries = pg_stat_statements; alter system set work_mem = 5000',
  'initdb/2-row.sh': `psql -h /var/run/postgresql -U "$POSTGRES_USER" -d "$POSTGRES_DB" -c "insert into first_start values ('sh')"\n`,
};
const startedWritable = /database system is ready to accept connections/;
const startedAsStandby = /database system is ready to accept read-only connections/;

let project: ComposeProject;
let password = '';

before(async () => {
  project = await ComposeProject.prepare(files);
});
after(() => project?.box.stop());

/** Prints the nodes' logs if `body` fails. */
function withLogs(title: string, body: (context: TestContext) => Promise<void>): void {
  test(title, (context) => project.withLogs(() => body(context)));
}

/** A test that begins and ends with three nodes in service, and loses no acknowledged row. */
function fault(title: string, body: () => Promise<void>): void {
  withLogs(title, async (context) => {
    assert.ok(project.acknowledged.length > 0, 'the cluster did not start');
    const first = project.acknowledged.length;
    await body();
    await project.untilWhole();
    context.diagnostic(`longest time without writes: ${project.longestPauseMs(first)} ms`);
  });
}

/** Runs psql as the container's command, through a published port. */
function asApplication(port: number, query: string, secret = password): Promise<string> {
  const psql = ['psql', '-XAt', `postgresql://shop@127.0.0.1:${port}/orders`, '-c', query];
  return project.docker(
    'run',
    '--rm',
    '--network=host',
    `--env=PGPASSWORD=${secret}`,
    project.image,
    ...psql,
  );
}

withLogs('up gives three nodes, an address for writes and one for reads, and the dashboard', async () => {
  await project.compose('up', '--wait');
  await project.startClient();
  await project.untilWhole();
  password = await project.exec('n1', 'cat', '/run/passwords/postgres');
  assert.equal(await asApplication(5432, 'select pg_is_in_recovery()'), 'f');
  assert.equal(await asApplication(5433, 'select pg_is_in_recovery()'), 't');
  await until('the address is printed', async () =>
    (await project.log('db')).includes('pgkeeper uri --dashboard 127.0.0.1:8008'),
  );
  assert.equal(await project.answers('n1', '/metrics'), false);
  assert.match(await project.page('/ui'), /<html/i);
  assert.equal(JSON.parse(await project.page('/cluster')).members.length, 3);
});

test('the first start prints no alarm, and its command for the password works in any folder', async () => {
  for (const node of ['n2', 'n3'])
    await until(`${node} uses its slot`, async () =>
      /shutdown requested.*started streaming/s.test(await project.log(node)),
    );
  const log = await project.compose('logs');
  assert.deepEqual(log.match(/.*\b(WARN|ALERT|ERROR|FATAL|systemctl).*/g) ?? [], []);
  assert.equal(await project.elsewhere(/Password: +(.*)/.exec(log)?.[1] ?? 'false'), password);
});

test('HAProxy also listens on IPv6', async () => {
  assert.equal((await project.exec('db', 'ss', '-Hltn6')).match(/\*:(5432|5433|8008) /g)?.length, 3);
});

test('the command `postgres -c ...` starts a node with those settings', async () => {
  assert.equal(
    await project.sql('n3', 'show work_mem; show lock_timeout; show temp_buffers'),
    '11MB\n1h\n12MB',
  );
  assert.match(await project.docker('run', '--rm', project.image, 'postgres', '--version'), /PostgreSQL/);
  await assert.rejects(
    project.docker('run', '--rm', project.image, '-c', 'jit=off', '-F'),
    /option -F of postgres/,
  );
});

test('an empty data directory outside the volume is refused, and one with data gets a warning', async () => {
  const data = '/var/lib/postgresql/data/pgdata';
  const start = (...words: string[]) => project.docker('run', '--rm', `--env=PGDATA=${data}`, ...words);
  await assert.rejects(start(project.image), /pgkeeper: \S+ is on an anonymous volume/);
  await assert.rejects(start(project.image, '-D', '/var/tmp/data'), /pgkeeper: \S+ is on no volume/);
  await assert.rejects(
    project.compose('run', '--rm', '--no-deps', `--env=PGDATA=${data}`, 'n1'),
    /pgkeeper: \S+ is in memory/,
  );
  await assert.rejects(start('--volume=named:/var/lib/postgresql/data', project.image), /give --peers/);
  const withData = 'mkdir "$PGDATA"; touch "$PGDATA/PG_VERSION"; pgkeeper run';
  await assert.rejects(
    start('--user=0', project.image, 'sh', '-c', withData),
    /WARNING: .*anonymous.*give --peers/s,
  );
});

test('the password is random and in no log, and only localhost has the ports', async () => {
  assert.match(password, /^[0-9a-f]{32}$/);
  assert.ok(!(await project.compose('logs')).includes(password));
  await assert.rejects(asApplication(5432, 'select 1', 'postgres'), /password authentication failed/);
  const published = (await project.docker('port', containerOf('db'))).split('\n');
  assert.deepEqual(
    published.map((line) => line.split(' -> ')[1]).sort(),
    [5432, 5433, 8008].map((port) => `127.0.0.1:${port}`),
  );
});

test('POSTGRES_* and the first-start scripts work as in the official image', async () => {
  assert.equal(await asApplication(5433, 'select source from first_start order by 1'), 'sh\nsql');
  const locale = 'select datcollate from pg_database where datname = current_database()';
  assert.equal(await asApplication(5432, locale), 'C');
  const method = "select auth_method from pg_hba_file_rules where address = '127.0.0.1'";
  assert.equal(await asApplication(5433, method), 'md5');
  assert.match(await asApplication(5433, 'show shared_preload_libraries'), /pg_stat_statements/);
});

test('case 13: a user id without a passwd entry creates the cluster, on a read-only root', async () => {
  assert.equal(await project.exec('n1', 'sh', '-c', 'stat -c %u "$PGDATA"'), foreignUser);
  await assert.rejects(project.exec('n1', 'getent', 'passwd', foreignUser));
  await assert.rejects(project.exec('n1', 'touch', '/var/tmp/file'), /Read-only file system/);
  for (const node of nodes) {
    assert.match(await project.exec(node, 'pgkeeper', 'status'), /sync on +votes held 3 of 3/);
    assert.match(await project.sql(node, 'show shared_preload_libraries'), /pg_keeper/);
  }
  assert.match(await project.exec('n1', 'pgbackrest', 'version'), /^pgBackRest/);
});

for (const user of ['nobody', 'root'])
  test(`the base's user ${user} creates a cluster too`, async () => {
    const variables = [
      'PGKEEPER_PEERS=127.0.0.1',
      'PGKEEPER_PASSWORD_FILE=/etc/hostname',
      'POSTGRES_USER=shop',
    ];
    await project.docker(
      ...['run', '--detach', `--name=${containerOf(user)}`, `--user=${user}`, '--volume=/var/lib/pgkeeper'],
      ...[...variables.map((one) => `--env=${one}`), project.image],
    );
    try {
      const hasEnded = async () => /stays master|^pgkeeper: /m.test(await project.log(user));
      await until('the start has ended', hasEnded, 90_000, 1000).catch(() => undefined);
      assert.match(await project.log(user), /stays master/);
      const exec = ['exec', `--user=${user === 'root' ? 'postgres' : user}`, containerOf(user)];
      assert.equal(await project.docker(...exec, 'psql', '-XAt', '-U', 'shop', '-c', 'select user'), 'shop');
    } finally {
      await project.docker('rm', '--force', '--volumes', containerOf(user));
    }
  });

test('a node without a volume, or without a writable /tmp, says what to mount', async () => {
  await assert.rejects(
    project.docker('run', '--rm', project.image),
    /Mount a volume at \/var\/lib\/pgkeeper/,
  );
  const readOnly = project.docker('run', '--rm', '--read-only', `--user=${foreignUser}`, project.image);
  await assert.rejects(readOnly, /\/tmp is not writable/);
});

test("case 14: the container's log has PostgreSQL's", async () => {
  await project.sql('n2', "do $$ begin raise log 'from % server', 'the'; end $$");
  await until('the line is logged', async () => (await project.log('n2')).includes('from the server'));
});

fault('with no standby to read from, the master serves the reads', async () => {
  const master = await project.master();
  const setMaintenance = async (...words: string[]) => {
    for (const node of nodes.filter((one) => one !== master))
      await project.exec(master, 'pgkeeper', 'maintenance', node, ...words);
  };
  const inRecovery = () => asApplication(5433, 'select pg_is_in_recovery()');
  try {
    await setMaintenance('on', '--accept-no-candidate');
    await until('the master serves the reads', async () => (await inRecovery()) === 'f');
  } finally {
    await setMaintenance('off');
  }
  await until('a standby serves the reads', async () => (await inRecovery()) === 't');
});

fault("case 9: the master's worker dies, and its container and server stay", async () => {
  const master = await project.master();
  const starts = async () => [
    await project.inspect(master, '{{.State.StartedAt}}'),
    await project.sql(master, 'select pg_postmaster_start_time()'),
  ];
  const worker = () => project.exec(master, 'pgrep', '--full', '^pg_keeper: n. .master');
  const [earlier, killed] = [await starts(), await worker()];
  await project.exec(master, 'kill', '-KILL', killed);
  await until('another worker runs', async () => (await worker()) !== killed);
  await project.untilWhole();
  assert.deepEqual(await starts(), earlier);
});

fault('case 10: a crash of the server leaves no zombie', async () => {
  const master = await project.master();
  await project.exec(master, 'sh', '-c', 'kill -KILL "$(head -1 "$PGDATA/postmaster.pid")"');
  await project.untilWritten();
  await project.untilWhole();
  assert.equal(await project.exec(master, 'cat', '/proc/1/comm'), 'tini');
  await until('no zombie is left', async () => !/^Z/m.test(await project.exec(master, 'ps', '-eo', 'stat')));
});

fault('case 5: a killed master starts as a standby', async () => {
  const master = await project.master();
  await project.docker('kill', containerOf(master));
  await project.untilWritten();
  const since = new Date();
  await project.docker('start', containerOf(master));
  await project.untilWhole();
  const log = await project.log(master, since);
  assert.match(await project.log('db'), new RegExp(`WARNING.*write/${master} is`));
  assert.match(log, startedAsStandby);
  assert.doesNotMatch(log, startedWritable);
});

fault(
  'cases 6, 7 and 8: a stopped master hands over, stops cleanly, and returns without a rewind',
  async () => {
    const master = await project.master();
    const since = new Date();
    await project.compose('stop', master);
    assert.equal(await project.inspect(master, '{{.State.ExitCode}}'), '0');
    assert.doesNotMatch(await project.log(master, since), startedAsStandby);
    const control = await project.onVolume(master, '/usr/lib/postgresql/*/bin/pg_controldata');
    assert.match(control, /cluster state: +shut down$/m);
    await project.untilWritten();
    assert.match(JSON.parse(await project.page('/history')).at(-1)[2], /switchover|handover/);
    await project.docker('start', containerOf(master));
    await project.untilWhole();
    assert.doesNotMatch(await project.log(master, since), /pg_rewind: |rewound/);
  },
);

fault('case 12: a node starts on a data directory that became group-writable', async () => {
  const node = await project.standby();
  await project.compose('stop', node);
  await project.onVolume(node, 'chmod -R g+rwX "$PGDATA"; chmod g+s "$PGDATA"');
  await project.docker('start', containerOf(node));
});

fault('case 3: a node gets another address, and then takes the writes', async () => {
  const node = await project.standby();
  const address = () => project.inspect(node, '{{.NetworkSettings.Networks.pgkeeper_default.IPAddress}}');
  const earlier = await address();
  await project.compose('stop', node);
  // Docker gives out the lowest free address.
  const network = '--network=pgkeeper_default';
  await project.docker('run', '--detach', '--name=occupant', network, project.image, 'sleep', 'infinity');
  await project.docker('start', containerOf(node));
  assert.notEqual(await address(), earlier);
  await project.untilWhole();
  await project.exec(node, 'pgkeeper', 'switchover', node);
  await project.docker('rm', '--force', '--volumes', 'occupant');
  assert.equal(await asApplication(5432, 'select host(inet_server_addr())'), await address());
});

fault(
  'case 1: the first node with an empty volume makes no second cluster, also when it starts alone',
  async () => {
    const identifier = 'select system_identifier from pg_control_system()';
    const earlier = await project.sql('n1', identifier);
    await project.compose('down');
    assert.doesNotMatch(await project.docker('volume', 'ls'), /[0-9a-f]{64}/);
    await project.docker('volume', 'rm', 'pgkeeper_n1');
    await project.compose('up', '--detach', '--no-deps', 'n1', 'db');
    await until('n1 waits for the others', async () =>
      /waiting: .*this cluster existed\. Start a node that has the data/.test(await project.log('n1')),
    );
    await assert.rejects(project.exec('n1', 'sh', '-c', 'test -e "$PGDATA/PG_VERSION"'));
    await project.compose('up', '--wait');
    assert.equal(await project.sql('n1', identifier), earlier);
    assert.equal(await asApplication(5432, 'select count(*) from first_start'), '2');
  },
);
