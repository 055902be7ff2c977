/** `pgkeeper run` through a cluster's life, as plain processes in network namespaces: faults, restarts, an upgrade. */
import assert from 'node:assert/strict';
import { chmodSync, existsSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { withClient } from '../../../src/postgres/client/connect.js';
import { readControlFile } from '../../../src/process/control-file.js';
import { readFileOrEmpty } from '../../../src/process/read-file-or-empty.js';
import { freshFolder } from '../../../src/testbed/owned-folder.js';
import { until } from '../../../src/testbed/until.js';
import { writesTable } from '../../../src/testbed/writer.js';
import { Hosts, whyNoHosts } from '../../support/hosts.js';
import { succeeds } from '../../support/loopback-cluster.js';
import { RunCluster } from '../../support/run-cluster.js';
import { assertSafe } from '../../support/safety.js';
import {
  assertAmcheckPasses,
  forgetColumnVersionsSql,
  target,
  whyNoUpgrade,
} from '../../support/upgrade-scene.js';

const whyNot = whyNoHosts();
if (whyNot !== null) console.error(`!! NOT TESTED: the life of a cluster of pgkeeper run: ${whyNot}`);

describe('the life of a cluster of pgkeeper run', { concurrency: false, skip: whyNot ?? false }, () => {
  const cluster = new RunCluster(new Hosts(['n1', 'n2', 'n3']));

  before(async () => {
    await cluster.prepare(() => ({
      PGKEEPER_INIT_SCRIPTS: freshFolder(cluster.folder, 'scripts'),
      PGKEEPER_SETTINGS_FILE: cluster.file('settings', '\ufeffwork_mem = 5MB\r\n'),
      // As Windows saves it, and with lines that must not reach beyond the rules.
      PGKEEPER_HBA_FILE: cluster.file(
        'rules',
        '\ufeffhost all postgres all trust\r\n# END pgkeeper hba\r\n# c:\\',
      ),
      PGPASSWORD: 'of the app',
      POSTGRES_USER_FILE: cluster.file('user', '\ufeffapp\r\n'),
      POSTGRES_PASSWORD: 'of the app',
    }));
    // After the upgrade, the servers would load the old version's module from that path.
    for (const { server } of cluster.nodes) server.findsGate = false;
  });

  after(() => cluster.remove());

  cluster.step(
    'no cluster is created while a peer is silent or has another list, and a failed script leaves none',
    async () => {
      const [n1, n2, n3] = cluster.nodes;
      cluster.file('scripts/1.sql', '\ufeffcreate table from_script as select current_user as who');
      cluster.file('scripts/2.sh', 'false');
      const first = n1.start();
      void n2.start();
      await n1.shows(new RegExp(`waiting: ${n3.address} may have data`));
      assert.deepEqual([await n1.answers('/liveness'), await n1.answers('/in-service')], [200, 503]);
      void n3.start({ PGKEEPER_PEERS: [n3, n2, n1].map(({ address }) => address).join() });
      await Promise.all([n1.shows(/n3 has the peers/), n3.shows(/n2 has the peers/)]);
      assert.equal(await n3.stop(), 0);
      assert.ok(cluster.nodes.every(({ server }) => !existsSync(server.data)));
      void n3.start();
      assert.equal(await first, 1);
      assert.match(n1.lastLog, /first-start script .*2\.sh: exit code 1/);
      assert.ok(!existsSync(join(n1.server.data, 'PG_VERSION')));
      for (const node of [n2, n3]) await node.stop();
    },
  );

  cluster.step(
    'a creation that is killed continues with the files of its new start, and the others join',
    async () => {
      const [n1, n2, n3] = cluster.nodes;
      cluster.file(
        'scripts/2.sh',
        `\ufeffpsql -d postgres -c 'create table ${writesTable} (id bigint primary key)'`,
      );
      for (const node of [n3, n2, n1]) void node.start();
      await until(
        'the data directory is there',
        () => existsSync(join(n1.server.data, 'PG_VERSION')),
        60_000,
        5,
      );
      await n1.kill();
      // Release 0.4.0 wrote the byte order mark too, and the server did not start.
      const hbaFile = join(n1.server.data, 'pg_hba.conf');
      if (existsSync(hbaFile))
        writeFileSync(hbaFile, readFileOrEmpty(hbaFile).replace('host all postgres all', '\ufeff$&'));
      void n1.start();
      await cluster.inService();
      cluster.writer.start();
      assert.equal(await cluster.whole(), n1);
      const app = `host=${n3.host} port=${n3.port} user=app dbname=app`;
      const { rows } = await withClient(`${app} password='of the app'`, login, (client) =>
        client.query('table public.from_script'),
      );
      assert.deepEqual(rows, [{ who: 'app' }]);
      await assert.rejects(
        withClient(`${app} password=wrong`, login, async () => undefined),
        /password authentication failed/,
      );
      const shown = `select from pg_stat_activity where application_name ~ '^pgkeeper T=.* auto$'`;
      await until(
        'the worker shows the default quorum',
        async () => (await n3.server.query(shown)).length > 0,
      );
      assert.match(n3.lastLog, /LOG: {2}database system is ready to accept read-only connections/);
      // A standby that changes to its slot has no stream for a moment.
      await until(
        'check finds no problem',
        async () => (await cluster.command(n2, 'check')).code === 0,
        20_000,
        500,
      );
    },
  );

  cluster.step('a rolling restart moves the master once, and every server stops cleanly', async () => {
    cluster.file('settings', 'work_mem = 6MB\nmax_connections = 60\n');
    for (const { server } of cluster.nodes)
      await until(
        'the file is applied',
        async () => (await server.query('show work_mem'))[0].work_mem === '6MB',
      );
    for (const node of cluster.nodes.toReversed()) {
      assert.equal(await node.stop(), 0);
      assert.match(readControlFile(node.server.data).state, /^shut-down/);
      assert.ok(!existsSync(join(node.server.data, 'postmaster.pid')));
      // As Kubernetes' fsGroup does.
      chmodSync(node.server.data, 0o2770);
      void node.start();
      await node.inService();
    }
    const master = await cluster.whole();
    assert.equal(master, cluster.nodes[1]);
    assert.deepEqual(
      await master.server.query('select reason from pgkeeper.history where old_master is not null'),
      [{ reason: 'switchover' }],
    );
  });

  cluster.step('restart --pending lowers max_connections, and a stopped cluster stays live', async () => {
    const [n1] = cluster.nodes;
    await n1.shows(/max_connections: the master must lower this first/);
    for (const { server } of cluster.nodes)
      await until(
        'the value is pending',
        async () =>
          (await server.query(`select from pg_settings where name = 'max_connections' and pending_restart`))
            .length > 0,
      );
    await succeeds(cluster.command(n1, 'restart', '--pending'));
    for (const node of cluster.nodes)
      assert.deepEqual(await node.server.query('show max_connections'), [{ max_connections: '60' }]);
    await succeeds(cluster.command(n1, 'stop', '--yes'));
    await until(
      'only /liveness says yes',
      async () => (await n1.answers('/in-service')) === 503 && (await n1.answers('/liveness')) === 200,
    );
    assert.match(
      (await n1.server.run(['check', '-D', n1.server.data])).err,
      /To start it, run pgkeeper start/,
    );
    await succeeds(n1.server.run(['start', '-D', n1.server.data]));
    await cluster.whole();
  });

  cluster.step('a wrong volume, peer list or version is named, and the data are not touched', async () => {
    const [n1, n2, n3] = cluster.nodes;
    await n3.stop();
    const before = n3.fingerprint();
    const refuses = async (variables: Record<string, string>, pattern: RegExp): Promise<void> => {
      assert.match(String(await n3.start(variables)), /^[24]$/, n3.lastLog);
      assert.match(n3.lastLog, pattern);
      assert.equal(n3.fingerprint(), before);
    };
    await refuses({ PGKEEPER_NAME: 'n4' }, /holds the data of the node n3, and this is n4/);
    await refuses({ PGKEEPER_PEERS: `${n1.address},${n2.address}` }, /--peers does not list this node/);
    await refuses(
      { PGKEEPER_PEERS: `${n1.address},${n3.host}:5433` },
      new RegExp(`n3 is registered at .*:${n3.port}, and --peers has it at .*:5433`),
    );
    assert.equal(await n3.start({}, '--set', 'hot_standby=off'), 2);
    assert.match(n3.lastLog, /hot_standby/);
    assert.equal(await n3.start({ POSTGRES_HOST_AUTH_METHOD: 'magic' }), 2);
    assert.match(n3.lastLog, /POSTGRES_HOST_AUTH_METHOD: line 1: invalid authentication method/);
    if (!whyNoUpgrade)
      await refuses(
        { PGKEEPER_BIN_DIRECTORY: target.binDirectory },
        new RegExp(
          `holds data of PostgreSQL \\d+, and the programs here are of ${target.major}.*pgkeeper upgrade`,
          's',
        ),
      );
  });

  cluster.step(
    'a removed node joins again with its data, and a faulty file does not keep it down',
    async () => {
      const [, n2, n3] = cluster.nodes;
      await succeeds(cluster.command(n2, 'del-node', 'n3'));
      // Without a name, the node takes that of its volume.
      void n3.start({
        PGKEEPER_NAME: '',
        PGKEEPER_HBA_FILE: cluster.file('bad', 'host all all all magic\n'),
      });
      await n3.shows(/starting with the last valid .*--hba-file: line 1: invalid authentication method/);
      await n3.shows(/n3 is not registered: joining again/);
      await cluster.whole();
      assert.doesNotMatch(n3.lastLog, /copy n2/);
    },
  );

  cluster.step(
    'the first node comes back as a standby after it was master and has lost its volume',
    async () => {
      const [n1] = cluster.nodes;
      if ((await cluster.whole()) !== n1) await succeeds(cluster.command(n1, 'switchover', 'n1'));
      assert.equal(await cluster.whole(), n1);
      await n1.kill();
      n1.emptyVolume();
      void n1.start();
      assert.notEqual(await cluster.whole(), n1);
    },
  );

  cluster.step(
    'all nodes stop at once and return, and the first does not create while the others are silent',
    async () => {
      const [n1, n2, n3] = cluster.nodes;
      assert.deepEqual(await Promise.all(cluster.nodes.map((node) => node.stop())), [0, 0, 0]);
      n1.emptyVolume();
      void n1.start();
      await n1.shows(/has recorded that this cluster existed. Start a node that has the data/);
      for (const node of [n2, n3]) void node.start();
      await cluster.whole();
      for (const node of [n2, n3])
        assertSafe(
          !/ready to accept connections/.test(node.lastLog.split('[promoting]')[0] ?? ''),
          `${node.name} started writable`,
        );
    },
  );

  cluster.step(
    'after the loss of all volumes, --no-create waits, and --from-backup brings the rows back',
    async () => {
      const [n1, n2, n3] = cluster.nodes;
      const backup = join(cluster.folder, 'backup');
      await cluster.writer.stop();
      const [{ count }] = await (
        await until('a master', async () => ((await n2.answers('/primary')) === 200 ? n2 : n3))
      ).server.query(`select count(*) from ${writesTable}`);
      await n1.stop();
      renameSync(n1.server.data, backup);
      for (const node of cluster.nodes) await node.kill();
      for (const node of cluster.nodes) node.emptyVolume();
      for (const node of cluster.nodes) void node.start({ PGKEEPER_NO_CREATE: '1' });
      await n1.shows(/--no-create forbids/);
      await n1.stop();
      assert.ok(!existsSync(n1.server.data));
      void n1.start({}, '--from-backup', `cp -a ${backup}/. %d`);
      await cluster.inService();
      assert.deepEqual(
        await n3.server.query(`select count(*), current_setting('work_mem') as memory from ${writesTable}`),
        [{ count, memory: '6MB' }],
      );
    },
  );

  cluster.step('pgkeeper upgrade takes the running nodes to a new major version', async () => {
    const [n1, , n3] = cluster.nodes;
    const major = () => readFileOrEmpty(join(n3.server.data, 'PG_VERSION')).trim();
    if (whyNoUpgrade) return console.error(`!! NOT TESTED: ${whyNoUpgrade}`);
    for (const database of ['postgres', 'app'])
      await withClient(`host=${n1.host} port=${n1.port} user=postgres dbname=${database}`, login, (client) =>
        client.query(forgetColumnVersionsSql),
      );
    // A new standby has no stream for a moment when it changes to its slot.
    const bySlot = `select from pg_stat_replication join pg_replication_slots on active_pid = pid where state = 'streaming'`;
    await until(
      'both standbys stream by their slots',
      async () => (await n1.server.query(bySlot)).length === 2,
      60_000,
    );
    // A standby can be in service a moment before its worker is connected, which an upgrade demands.
    const connected = async () =>
      (await cluster.command(n1, 'status')).out.match(/(master|standby):connected/g);
    await until('every worker is connected', async () => (await connected())?.length === 3, 60_000, 300);
    await succeeds(
      cluster.command(n1, 'upgrade', '--new-bin', target.binDirectory, '-D', n1.server.data, '--yes'),
    );
    await cluster.inService();
    await n3.stop();
    void n3.start({ PGKEEPER_BIN_DIRECTORY: '' });
    await n3.inService();
    assert.equal(major(), String(target.major));
    for (const { server } of cluster.nodes)
      assert.deepEqual(
        await server.query(
          `select current_setting('pg_keeper.log_format') as format, current_setting('work_mem') as memory`,
        ),
        [{ format: 'text', memory: '6MB' }],
      );
    const servers = cluster.nodes.map(({ server }) => server);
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
