/** `pgkeeper run` through a cluster's life, as plain processes in network namespaces. */
import assert from 'node:assert/strict';
import { chmodSync, existsSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { withClient } from '../../../src/postgres/client/connect.js';
import { readControlFile } from '../../../src/process/control-file.js';
import { textOf } from '../../../src/process/text-of.js';
import { freshFolder } from '../../../src/testbed/owned-folder.js';
import { until } from '../../../src/testbed/until.js';
import { overlapOf, Writer, writesTable } from '../../../src/testbed/writer.js';
import { Hosts, whyNoHosts } from '../../support/hosts.js';
import { succeeds } from '../../support/loopback-cluster.js';
import { RunNode } from '../../support/run-node.js';
import { assertNoneLost, assertNoOverlap, assertSafe, withLogs } from '../../support/safety.js';
import { setupFolder } from '../../support/setup-host.js';
import { assertAmcheckPasses, forgetColumnVersionsSql } from '../../support/upgrade-scene.js';

const whyNot = whyNoHosts();
if (whyNot !== null) console.error(`!! NOT TESTED: pgkeeper run: ${whyNot}`);

describe('pgkeeper run', { concurrency: false, skip: whyNot ?? false }, () => {
  const hosts = new Hosts(['n1', 'n2', 'n3']);
  let folder = '';
  let nodes: [RunNode, RunNode, RunNode];
  let writer: Writer;
  let identifier = '';
  let isIntact = true;
  const file = (name: string, text: string): string => {
    writeFileSync(join(folder, name), text, { mode: 0o644 });
    return join(folder, name);
  };

  before(() => {
    folder = setupFolder();
    hosts.create();
    freshFolder(folder, 'scripts');
    // The nodes share /tmp, where a socket is named after its port.
    const places = hosts.names.map((name, i) => ({ ...hosts.placeOf(name), port: 6541 + i }));
    const shared = {
      PGKEEPER_PEERS: places.map(({ host, port }) => `${host}:${port}`).join(','),
      PGKEEPER_PASSWORD_FILE: file('password', 'a secret\n'),
      PGKEEPER_PASSFILE: join(folder, 'secret', 'pgpass'),
      PGKEEPER_INIT_SCRIPTS: join(folder, 'scripts'),
      PGKEEPER_SETTINGS_FILE: file('settings', 'work_mem = 5MB\n'),
      PGKEEPER_HBA_FILE: file('rules', 'host all postgres all trust\n'),
      PGPASSWORD: 'of the app',
      POSTGRES_USER: 'app',
      POSTGRES_PASSWORD: 'of the app',
    };
    nodes = places.map((place, i) => new RunNode(folder, `n${i + 1}`, place, shared)) as typeof nodes;
    writer = new Writer({ servers: nodes, number: 1, pauseMs: 20, pollMs: 50 });
  });

  after(async () => {
    await writer.stop();
    await Promise.all(nodes.map((node) => node.stop()));
    for (const node of nodes) await node.kill();
    for (const node of nodes) await node.server.remove();
    hosts.remove();
    rmSync(folder, { recursive: true, force: true });
  });

  const step = (title: string, body: () => Promise<void>) =>
    test(title, async () => {
      assert.ok(isIntact, 'an earlier step has failed');
      isIntact = false;
      await body().catch((error: unknown) => {
        throw withLogs(error, nodes.map(({ name, log }) => `--- ${name}\n${log.slice(-6000)}`).join('\n'));
      });
      isIntact = true;
    });

  const shows = (node: RunNode, pattern: RegExp) =>
    until(`${node.name} logs ${pattern}`, () => pattern.test(node.lastLog), 40_000);
  const inService = (node: RunNode) =>
    until(`${node.name} is in service`, async () => (await node.answers('/in-service')) === 200, 70_000, 300);
  const command = (node: RunNode, ...args: readonly string[]) =>
    node.server.run([
      ...args,
      '-d',
      `host=${node.host} port=${node.port} dbname=postgres user=pgkeeper passfile=${folder}/secret/pgpass`,
    ]);

  /** Waits until all nodes are in service, and checks that they are still the first cluster. Returns the master. */
  async function whole(): Promise<RunNode> {
    for (const node of nodes) await inService(node);
    const since = performance.now();
    const { server } = await until('the client writes', () => writer.firstSince(since));
    const master = nodes.find(({ name }) => name === server) ?? assert.fail();
    for (const node of nodes) {
      identifier ||= readControlFile(node.server.data).systemIdentifier;
      assertSafe(
        readControlFile(node.server.data).systemIdentifier === identifier,
        `${node.name} has a second cluster`,
      );
    }
    const acknowledged = [...writer.acknowledged];
    const present = new Set(
      (await master.server.query(`select id from ${writesTable}`)).map(({ id }) => Number(id)),
    );
    assertNoneLost(
      acknowledged.map(({ id }) => id).filter((id) => !present.has(id)),
      master.name,
    );
    assertNoOverlap(overlapOf(acknowledged));
    return master;
  }

  step(
    'no cluster is created while a peer is silent or has another list, and a failed script leaves none',
    async () => {
      const [n1, n2, n3] = nodes;
      file('scripts/1.sql', 'create table from_script as select current_user as who');
      file('scripts/2.sh', 'false');
      const first = n1.start();
      void n2.start();
      await shows(n1, new RegExp(`waiting: ${n3.address} may have data`));
      assert.deepEqual([await n1.answers('/liveness'), await n1.answers('/in-service')], [200, 503]);
      void n3.start({ PGKEEPER_PEERS: [n3, n2, n1].map(({ address }) => address).join() });
      await Promise.all([shows(n1, /n3 has the peers/), shows(n3, /n2 has the peers/)]);
      assert.equal(await n3.stop(), 0);
      assert.ok(nodes.every(({ server }) => !existsSync(server.data)));
      void n3.start();
      assert.equal(await first, 1);
      assert.match(n1.lastLog, /first-start script .*2\.sh: exit code 1/);
      assert.ok(!existsSync(join(n1.server.data, 'PG_VERSION')));
      for (const node of [n2, n3]) await node.stop();
    },
  );

  step('a creation that is killed continues, and the others join', async () => {
    const [n1, n2, n3] = nodes;
    file('scripts/2.sh', `psql -d postgres -c 'create table ${writesTable} (id bigint primary key)'`);
    for (const node of [n3, n2, n1]) void node.start();
    await until(
      'the data directory is there',
      () => existsSync(join(n1.server.data, 'PG_VERSION')),
      60_000,
      5,
    );
    await n1.kill();
    void n1.start();
    for (const node of nodes) await inService(node);
    writer.start();
    assert.equal(await whole(), n1);
    const app = `host=${n3.host} port=${n3.port} user=app dbname=app`;
    const { rows } = await withClient(`${app} password='of the app'`, login, (client) =>
      client.query('table public.from_script'),
    );
    assert.deepEqual(rows, [{ who: 'app' }]);
    await assert.rejects(
      withClient(`${app} password=wrong`, login, async () => undefined),
      /password authentication failed/,
    );
    assert.deepEqual(await n3.server.query(`select current_setting('pg_keeper.quorum') as quorum`), [
      { quorum: 'strict' },
    ]);
    assert.match(n3.lastLog, /LOG: {2}database system is ready to accept read-only connections/);
    await succeeds(command(n2, 'check'));
  });

  step(
    'a changed file is applied unless it is faulty, and a dead worker comes back without a failover',
    async () => {
      const [n1, n2] = nodes;
      const memory = async (node: RunNode) => (await node.server.query('show work_mem'))[0].work_mem;
      file('settings', 'work_mem = much\n');
      await shows(n2, /a changed file is not applied.*work_mem/);
      assert.equal(await memory(n2), '5MB');
      file('settings', 'work_mem = 6MB\nmax_connections = 60\n');
      for (const node of nodes)
        await until('the setting is in force', async () => (await memory(node)) === '6MB');
      const started = await n1.server.query('select pg_postmaster_start_time()');
      n1.killWorker();
      await shows(n1, /the worker has ended \(SIGKILL\).*lease-kept/s);
      assert.equal(await whole(), n1);
      assert.deepEqual(await n1.server.query('select pg_postmaster_start_time()'), started);
    },
  );

  step('a new password is used as soon as the role has it', async () => {
    const [n1] = nodes;
    file('password', 'a new secret\n');
    await shows(n1, /no server accepts the password of --password-file yet/);
    await n1.server.query(`alter role pgkeeper password 'a new secret'`);
    for (const node of nodes) await shows(node, /the password has changed/);
  });

  step('a rolling restart moves the master once, and every server stops cleanly', async () => {
    for (const node of nodes.toReversed()) {
      assert.equal(await node.stop(), 0);
      assert.match(readControlFile(node.server.data).state, /^shut-down/);
      assert.ok(!existsSync(join(node.server.data, 'postmaster.pid')));
      // As Kubernetes' fsGroup does.
      chmodSync(node.server.data, 0o2770);
      void node.start();
      await inService(node);
    }
    const master = await whole();
    assert.equal(master, nodes[1]);
    assert.deepEqual(
      await master.server.query('select reason from pgkeeper.history where old_master is not null'),
      [{ reason: 'switchover' }],
    );
  });

  step('restart --pending lowers max_connections, and a stopped cluster stays live', async () => {
    const [n1] = nodes;
    await shows(n1, /max_connections: the master must lower this first/);
    for (const { server } of nodes)
      await until(
        'the value is pending',
        async () =>
          (await server.query(`select from pg_settings where name = 'max_connections' and pending_restart`))
            .length > 0,
      );
    await succeeds(command(n1, 'restart', '--pending'));
    for (const node of nodes)
      assert.deepEqual(await node.server.query('show max_connections'), [{ max_connections: '60' }]);
    await succeeds(command(n1, 'stop', '--yes'));
    await until(
      'only /liveness says yes',
      async () => (await n1.answers('/in-service')) === 503 && (await n1.answers('/liveness')) === 200,
    );
    assert.match(
      (await n1.server.run(['check', '-D', n1.server.data])).err,
      /To start it, run pgkeeper start/,
    );
    await succeeds(n1.server.run(['start', '-D', n1.server.data]));
    await whole();
  });

  step('a wrong password, volume, peer list or version is named, and the data are not touched', async () => {
    const [n1, n2, n3] = nodes;
    await n3.stop();
    const before = n3.fingerprint();
    const refuses = async (variables: Record<string, string>, pattern: RegExp): Promise<void> => {
      assert.match(String(await n3.start(variables)), /^[24]$/, n3.lastLog);
      assert.match(n3.lastLog, pattern);
      assert.equal(n3.fingerprint(), before);
    };
    await refuses(
      { PGKEEPER_PASSWORD_FILE: file('other', 'wrong') },
      /refuses the login.*password authentication failed/,
    );
    await refuses({ PGKEEPER_NAME: 'n4' }, /holds the data of the node n3, and this is n4/);
    await refuses({ PGKEEPER_PEERS: `${n1.address},${n2.address}` }, /--peers does not list this node/);
    await refuses(
      { PGKEEPER_PEERS: `${n1.address},${n3.host}:5433` },
      /n3 is registered at .*:6543, and --peers has it at .*:5433/,
    );
    assert.equal(await n3.start({}, '--set', 'hot_standby=off'), 2);
    assert.match(n3.lastLog, /hot_standby/);
    const newest = process.env['PGKEEPER_TEST_NEWEST_BIN'];
    if (newest && textOf(join(n3.server.data, 'PG_VERSION')).trim() !== '18')
      await refuses(
        { PGKEEPER_BIN_DIRECTORY: newest },
        /holds data of PostgreSQL \d+, and the programs here are of 18.*pgkeeper upgrade/s,
      );
  });

  step('a removed node joins again with its data, and a faulty file does not keep it down', async () => {
    const [, n2, n3] = nodes;
    await succeeds(command(n2, 'del-node', 'n3'));
    // Without a name, the node takes that of its volume.
    void n3.start({ PGKEEPER_NAME: '', PGKEEPER_HBA_FILE: file('bad', 'host all all all magic\n') });
    await shows(n3, /starting with the last valid .*--hba-file: line 1: invalid authentication method/);
    await shows(n3, /n3 is not registered: joining again/);
    await whole();
    assert.doesNotMatch(n3.lastLog, /copy n2/);
  });

  step(
    'a killed master comes back as a standby, and so does the first node with an empty volume',
    async () => {
      const [n1, n2] = nodes;
      await n2.kill();
      void n2.start();
      await shows(n2, /it starts as a standby/);
      if ((await whole()) !== n1) await succeeds(command(n1, 'switchover', 'n1'));
      assert.equal(await whole(), n1);
      await n1.kill();
      n1.emptyVolume();
      void n1.start();
      assert.notEqual(await whole(), n1);
    },
  );

  step(
    'all nodes stop at once and return, and the first does not create while the others are silent',
    async () => {
      const [n1, n2, n3] = nodes;
      assert.deepEqual(await Promise.all(nodes.map((node) => node.stop())), [0, 0, 0]);
      n1.emptyVolume();
      void n1.start();
      await shows(n1, /may have data/);
      for (const node of [n2, n3]) void node.start();
      await whole();
      for (const node of [n2, n3])
        assertSafe(
          !/ready to accept connections/.test(node.lastLog.split('[promoting]')[0] ?? ''),
          `${node.name} started writable`,
        );
    },
  );

  step(
    'after the loss of all volumes, --no-create waits, and --from-backup brings the rows back',
    async () => {
      const [n1, n2, n3] = nodes;
      const backup = join(folder, 'backup');
      await writer.stop();
      const [{ count }] = await (
        await until('a master', async () => ((await n2.answers('/primary')) === 200 ? n2 : n3))
      ).server.query(`select count(*) from ${writesTable}`);
      await n1.stop();
      renameSync(n1.server.data, backup);
      for (const node of nodes) await node.kill();
      for (const node of nodes) node.emptyVolume();
      for (const node of nodes) void node.start({ PGKEEPER_NO_CREATE: '1' });
      await shows(n1, /--no-create forbids/);
      await n1.stop();
      assert.ok(!existsSync(n1.server.data));
      void n1.start({}, '--from-backup', `cp -a ${backup}/. %d`);
      for (const node of nodes) await inService(node);
      assert.deepEqual(
        await n3.server.query(`select count(*), current_setting('work_mem') as memory from ${writesTable}`),
        [{ count, memory: '6MB' }],
      );
    },
  );

  step('pgkeeper upgrade takes the running nodes to a new major version', async () => {
    const [n1, , n3] = nodes;
    const newest = process.env['PGKEEPER_TEST_NEWEST_BIN'];
    const major = () => textOf(join(n3.server.data, 'PG_VERSION')).trim();
    if (!newest || major() === '18') return console.error('!! NOT TESTED: there is no newer PostgreSQL');
    for (const database of ['postgres', 'app'])
      await withClient(`host=${n1.host} port=${n1.port} user=postgres dbname=${database}`, login, (client) =>
        client.query(forgetColumnVersionsSql),
      );
    // A standby can be in service a moment before its worker is connected, which an upgrade demands.
    const connected = async () => (await command(n1, 'status')).out.match(/(master|standby):connected/g);
    await until('every worker is connected', async () => (await connected())?.length === 3, 60_000, 300);
    await succeeds(command(n1, 'upgrade', '--new-bin', newest, '-D', n1.server.data, '--yes'));
    for (const node of nodes) await inService(node);
    await n3.stop();
    void n3.start({ PGKEEPER_BIN_DIRECTORY: '' });
    await inService(n3);
    assert.equal(major(), '18');
    for (const { server } of nodes)
      assert.deepEqual(
        await server.query(
          `select current_setting('pg_keeper.quorum') as quorum, current_setting('work_mem') as memory`,
        ),
        [{ quorum: 'strict', memory: '6MB' }],
      );
    const servers = nodes.map(({ server }) => server);
    const roles = await Promise.all(
      servers.map((server) => server.query('select where pg_is_in_recovery()')),
    );
    await assertAmcheckPasses(
      servers[roles.findIndex((rows) => rows.length === 0)] ?? assert.fail(),
      servers,
    );
  });
});

const login = { applicationName: 'test', connectTimeoutMs: 10_000 };
