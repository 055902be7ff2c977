/** A configuration manager replaces postgresql.conf: in a cluster that the last release has set up, and in containers. */
import assert from 'node:assert/strict';
import { appendFileSync, existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { until } from '../../../../src/testbed/until.js';
import { writesTable } from '../../../../src/testbed/writer.js';
import { pgkeeper } from '../../../support/command-line.js';
import { gateOptions } from '../../../support/default-gate.js';
import { gateFolder, whyNoGate } from '../../../support/gate-module.js';
import { LoopbackCluster, succeeds } from '../../../support/loopback-cluster.js';
import { lastRelease, ReleasedProgram, whyNoNodesOf } from '../../../support/released-program.js';
import { deleteText, workersBlock } from '../../../support/removals.js';
import { RunCluster } from '../../../support/run-cluster.js';
import { installation, type SetupHost } from '../../../support/setup-host.js';

const lacksGate = gateFolder(installation) === null && whyNoGate;
const release = lacksGate ? null : ReleasedProgram.build(lastRelease);
const skip = lacksGate || whyNoNodesOf(lastRelease) || (release === null && 'it needs the git history');

const configOf = ({ data }: SetupHost): string => join(data, 'postgresql.conf');
const recordOf = ({ data }: SetupHost): string => join(data, 'pgkeeper.lines.json');
const gateStateSql = `select current_setting('pg_keeper.gate_state', true) as state`;

describe('a replaced postgresql.conf on hosts', { concurrency: false, skip }, () => {
  const cluster = new LoopbackCluster();
  const { n1, n2, n3, hosts } = cluster;
  const run = (...args: readonly string[]) => cluster.run(n1, ...args);
  const findings = () => n1.query(`select * from pgkeeper.findings where message !~ 'overload'`);
  const untilLost = (count: number) =>
    until(`${count} nodes have lost settings`, async () => {
      const lost = (await findings()).filter(({ topic }) => topic === 'lost settings');
      return lost.length === count && lost;
    });
  const untilNoFinding = () =>
    until('no finding is left', () => findings().then((rows) => assert.deepEqual(rows, []) ?? true), 60_000);
  const restartWorker = (host: SetupHost) => host.killWorker().then(() => host.startWorker());

  before(async () => {
    const passfile = join(cluster.folder, 'secret', 'pgpass');
    for (const host of hosts) {
      const own =
        host === n1
          ? ['init', '--passfile', passfile, '--set', 'wal_log_hints=on', '--set', 'shared_buffers=16MB']
          : ['join', '--from', `127.0.0.1:${cluster.portOf(n1)}`, '--password-file', passfile];
      const place = ['-D', host.data, '--name', host.name, '--host', '127.0.0.1', '--no-service'];
      const server = [
        '--port',
        `${await cluster.choosePort(host)}`,
        '--bin-directory',
        installation.binDirectory,
      ];
      await succeeds(
        pgkeeper([...own, ...place, ...server, ...gateOptions(installation, [])], {}, release?.path),
      );
      host.startWorker(release?.path);
      host.workerEnvironment = {
        PGKEEPER_TEST_PERIODS:
          'housekeeping=2000,requests=1000,settings=1000,own-files=1000,cluster-poll=2000',
      };
    }
    await cluster.untilWhole();
  });
  after(() => cluster.remove().finally(() => release?.end()));

  cluster.step('restart refuses also beside workers of the last release', async () => {
    const { undo } = deleteText(configOf(n2), workersBlock);
    const { code, err } = await run('restart', 'n2');
    undo();
    assert.equal(code, 4, err);
    assert.match(
      err,
      /n2 would start without the commit gate.*listen_addresses = .*shared_preload_libraries = 'pg_keeper'/s,
    );
  });

  cluster.step(
    'check, findings, status and restart name all that is lost, until it is put back',
    async () => {
      for (const host of hosts) {
        await restartWorker(host);
        await until('the worker has its record', () => existsSync(recordOf(host)));
      }
      await succeeds(n1.run(['migrate'], { PGDATA: n1.data }));
      await untilNoFinding();
      const started = () => Promise.all(hosts.map((host) => host.query('select pg_postmaster_start_time()')));
      const before = await started();
      for (const host of hosts) {
        deleteText(configOf(host), workersBlock);
        appendFileSync(configOf(host), "shared_preload_libraries = 'auto_explain'\n");
        await host.pgCtl('reload');
      }
      await untilLost(3);
      for (const host of hosts) await restartWorker(host);
      await until('the new workers report the loss', () =>
        hosts.every(({ workerLog }) => workerLog.match(/configuration files have lost/g)?.length === 2),
      );
      const rows = await untilLost(3);
      const check = await n2.run(['check', '-D', n2.data, '--json']);
      assert.equal(check.code, 1, check.err);
      const checked = JSON.parse(check.out).findings.filter(({ topic = '' }) => topic === 'lost settings');
      assert.deepEqual(
        checked.map(({ mend = '' }) => mend),
        rows.map(({ fix }) => fix),
      );
      const names = 'listen_addresses wal_log_hints auto_sync keepalive_time keepalive_count node_name';
      for (const { severity, message } of rows) {
        assert.equal(severity, 'problem');
        for (const name of [...names.split(' '), 'without the commit gate'])
          assert.ok(message.includes(name), message);
      }
      const status = await run('status');
      assert.match(status.out.replace(/\s+/g, ' '), /a restart removes the commit gate/);
      assert.doesNotMatch(status.out.replace(/\s+/g, ' '), /restart --pending/);
      for (const args of [['--pending'], ['n3'], ['--dry-run']]) {
        const { code, err } = await run('restart', ...args);
        assert.equal(code, 4, err);
        assert.match(
          err,
          /without the commit gate.*pg_keeper\.auto_sync = 'on'.*pg_keeper\.node_name = 'n3'/s,
        );
      }
      for (const [i, host] of hosts.entries()) {
        appendFileSync(configOf(host), `${rows[i].fix.replace(/^.*\n/, '')}\n`);
        await host.pgCtl('reload');
      }
      await untilNoFinding();
      await succeeds(run('check'));
      assert.deepEqual(await started(), before);
    },
  );

  cluster.step('the finding about a line that was removed on purpose can be ended', async () => {
    deleteText(configOf(n2), /^log_truncate_on_rotation = .*\n/m);
    const [{ severity, fix }] = await untilLost(1);
    assert.equal(severity, 'warning');
    await succeeds(run('check'));
    rmSync(/ rm (\S+)\. /.exec(fix)?.[1] ?? assert.fail(fix));
    await untilNoFinding();
    await until('the worker has a new record', () => existsSync(recordOf(n2)));
  });

  cluster.step('a gate that is taken out of the list is a problem, and restart refuses', async () => {
    const [whole, list] = [n3.text('postgresql.conf'), "shared_preload_libraries = 'pg_keeper'"];
    writeFileSync(configOf(n3), whole.replace(list, "shared_preload_libraries = ''"));
    await n3.pgCtl('reload');
    await until('a finding says so', async () =>
      (await findings()).some(({ message }) =>
        /^n3 lacks pg_keeper in shared_preload_libraries/.test(message),
      ),
    );
    const { code, err } = await run('restart', '--pending');
    assert.match(err, /n3 would start without the commit gate/);
    assert.equal(code, 4);
    assert.notDeepEqual(await n3.query(gateStateSql), [{ state: null }]);
    writeFileSync(configOf(n3), whole);
    await n3.pgCtl('reload');
  });

  cluster.step('with the gate off, restart accepts a file without it', async () => {
    await cluster.untilWhole();
    await succeeds(run('set', 'pg_keeper.gate=off'));
    deleteText(configOf(n2), /^(# (BEGIN|END) pgkeeper|shared_preload_libraries = .*)\n/gm);
    await until(
      'restart has a plan',
      async () => (await run('restart', 'n2', '--dry-run')).code === 0,
      60_000,
      500,
    );
    await succeeds(run('restart', 'n2'));
    assert.deepEqual(await n2.query('show shared_preload_libraries'), [{ shared_preload_libraries: '' }]);
  });
});

describe('a replaced postgresql.conf under pgkeeper run', { concurrency: false, skip: lacksGate }, () => {
  const cluster = new RunCluster();
  const stock = 'max_connections = 100\n';
  before(() =>
    cluster.prepare(() => ({
      PGKEEPER_SETTINGS_FILE: cluster.file('settings', 'work_mem = 5MB\n'),
      PGKEEPER_HBA_FILE: cluster.file('rules', 'host all postgres 127.0.0.1/32 trust\n'),
    })),
  );
  after(() => cluster.remove());

  cluster.step('the lines come back while the node runs, and before a start', async () => {
    const [n1, n2, n3] = cluster.nodes;
    for (const node of cluster.nodes) void node.start();
    await cluster.inService();
    if ((await n1.server.query(`select from pg_roles where rolname = 'postgres'`)).length === 0)
      await n1.server.query('create role postgres superuser login');
    await n1.server.query(`create table ${writesTable} (id bigint primary key)`);
    cluster.writer.start();
    await cluster.whole();
    await succeeds(cluster.command(n1, 'set', 'shared_buffers=20MB'));
    await until('the workers have their records', () =>
      cluster.nodes.every(({ server }) => existsSync(recordOf(server))),
    );

    writeFileSync(configOf(n2.server), stock);
    await n2.server.pgCtl('reload');
    await n2.shows(/postgresql\.conf had lost .*shared_preload_libraries.*these lines are back/);
    await until(
      'the given setting is in force',
      async () => (await n2.sql('show work_mem'))[0].work_mem === '5MB',
    );
    const { isBack } = deleteText(
      join(n1.server.data, 'pg_hba.conf'),
      /^# BEGIN pgkeeper run\n[\s\S]*# END pgkeeper run\n/m,
    );
    await until('the given rules are back', () => isBack?.() === true);

    await n3.kill();
    writeFileSync(configOf(n3.server), stock);
    void n3.start();
    await n3.inService();
    assert.deepEqual(await n3.sql(`${gateStateSql}, current_setting('shared_buffers') as buffers`), [
      { state: 'closed', buffers: '20MB' },
    ]);
    await cluster.whole();
    assert.doesNotMatch((await succeeds(cluster.command(n1, 'check'))).out, /has lost/);
  });
});
