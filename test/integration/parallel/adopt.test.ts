/**
 * Adopts a running replication cluster with Debian's layout, without a restart or a change to its
 * configuration files. The master then crashes, one node is rejoined by hand, and another is added.
 */

import assert from 'node:assert/strict';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import type { Finding, WithMendKey } from '../../../src/cluster/diagnosis/finding.js';
import { grantsFor } from '../../../src/postgres/registry/grants.js';
import { migrateUp } from '../../../src/postgres/registry/migrations.js';
import { changeConfiguration } from '../../../src/process/configuration-change.js';
import { copyFrom } from '../../../src/process/copy/base-copy.js';
import { keeperRole, TestCluster, type TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { auditWrites, createWritesTable, Writer } from '../../../src/testbed/writer.js';
import { pgkeeper, program } from '../../support/command-line.js';
import { DebianLayout, whyNoDebian } from '../../support/debian-layout.js';
import { withDefaultGate } from '../../support/default-gate.js';
import { installation, keepaliveMs, untilAllVote } from '../../support/failover-cluster.js';
import { assertNoneLost, withLogs } from '../../support/safety.js';
import { skipLoudly } from '../../support/skip.js';

const why = whyNoDebian(installation);
const syncNames = 'ANY 1 (n1, n2, n3)';

test("Debian's layout can be tested on this machine", (context) => {
  if (why !== null) skipLoudly(context, why);
});

describe('an existing replication cluster on Debian', { concurrency: false, skip: why ?? false }, () => {
  let cluster: TestCluster;
  let debian: DebianLayout;
  let writer: Writer;
  let initialFingerprint: string;
  const startTimes = () =>
    Promise.all(
      cluster.nodes.map(async ({ server }) => {
        const [row] = await server.query<{ at: string }>('select pg_postmaster_start_time()::text as at');
        return row?.at;
      }),
    );
  const startWorker = ({ name, server, worker }: TestNode) => {
    const settings = ['--node-name', name, '--keepalive-time', `${keepaliveMs}ms`, '--keepalive-count', '3'];
    const commands = [
      '--start-command',
      debian.command(server, 'start'),
      '--stop-command',
      debian.command(server, 'stop'),
    ];
    worker.start([...settings, ...commands]);
  };

  /** The starting point: a master and two streaming standbys, without pgkeeper. */
  before(async () => {
    // The worker adds these to a postgresql.conf that lacks them.
    const settings = {
      tcp_keepalives_idle: '10',
      tcp_keepalives_interval: '3',
      tcp_keepalives_count: '3',
      client_connection_check_interval: '1s',
    };
    cluster = new TestCluster(withDefaultGate({ installation, program, nodes: 3, syncNames, settings }));
    debian = new DebianLayout(cluster.folder, installation);
    const { server: first } = await cluster.addServer('n1');
    await first.initialise();
    debian.place(first);
    await debian.start(first);
    await first.query(`create role replicator login replication`);
    for (const name of ['n2', 'n3']) {
      const { server } = await cluster.addServer(name);
      const { dataDirectory, installation: programs } = server;
      await copyFrom({
        source: first.conninfo('replicator'),
        dataDirectory,
        binDirectory: programs.binDirectory,
      });
      writeFileSync(join(dataDirectory, 'postgresql.conf'), '');
      await server.writeSettings();
      // As pg_basebackup -R writes it.
      changeConfiguration(join(dataDirectory, 'postgresql.auto.conf'), {
        primary_conninfo: `user=replicator host=${first.host} port=${first.port} application_name=${name}`,
      });
      debian.place(server);
      await debian.start(server);
    }
    await createWritesTable(first);
    for (const { server } of cluster.nodes) {
      changeConfiguration(join(server.dataDirectory, 'postgresql.auto.conf'), {
        synchronous_standby_names: syncNames,
      });
      await server.query('select pg_reload_conf()');
    }
    initialFingerprint = debian.fingerprint();
    writer = new Writer({ servers: cluster.nodes.map(({ server }) => server), number: 1, pauseMs: 10 });
    writer.start();
    await until('the client writes', () => writer.acknowledged.length > 10);
  });

  after(async () => {
    await writer?.stop();
    await cluster.remove();
  });

  const nothingLost = async (node: TestNode) => {
    const audit = await auditWrites([writer], node.server);
    assertNoneLost(audit.lost, node.name);
    assert.ok(audit.acknowledged > 10);
  };
  const step = (name: string, run: () => Promise<void>) =>
    test(name, async () => {
      try {
        await run();
      } catch (error) {
        throw withLogs(error, cluster.logs());
      }
    });

  step('the cluster is adopted without a restart or a change to its configuration files', async () => {
    const before = await startTimes();
    const { server: master } = cluster.node('n1');
    await master.query('create extension if not exists dblink');
    const connection = { host: master.host, port: master.port, user: 'postgres', database: 'postgres' };
    assert.notEqual((await migrateUp({ connection })).kind, 'refused');
    await master.query(grantsFor(keeperRole, { withoutPassword: true }));
    for (const node of cluster.nodes) startWorker(node);
    for (const { name } of cluster.nodes) await cluster.register(name, master);
    await cluster.untilSettled('n1');
    assert.deepEqual(await startTimes(), before, 'no server was restarted');
    assert.equal(debian.fingerprint(), initialFingerprint, 'the configuration files are unchanged');
    await nothingLost(cluster.node('n1'));
  });

  step('check finds a standby whose pg_hba.conf would reject replication after its promotion', async () => {
    const { server } = cluster.node('n2');
    const rules = join(debian.configuration(server), 'pg_hba.conf');
    const before = readFileSync(rules, 'utf8');
    const found = (about = 'following') =>
      until('check reports on the topic', async () => {
        const { out } = await pgkeeper([
          'check',
          '--json',
          '-d',
          cluster.node('n1').server.conninfo(keeperRole),
        ]);
        const { findings } = JSON.parse(out) as { readonly findings: readonly WithMendKey<Finding>[] };
        const ours = findings.filter(({ topic }) => topic === about);
        return ours.length > 0 ? ours : null;
      });
    const rewrite = async (text: string) => {
      writeFileSync(rules, text);
      await server.query('select pg_reload_conf()');
    };
    assert.deepEqual(
      (await found()).map(({ level }) => level),
      ['ok'],
    );
    // A common mistake: the operator has allowed replication connections only on the master.
    await rewrite(`host replication replicator all reject\n${before}`);
    try {
      const [refused] = await until('check reports that n2 rejects replication', async () => {
        const findings = await found();
        return findings.some(({ level }) => level === 'problem') ? findings : null;
      });
      assert.equal(refused?.node, 'n2');
      assert.match(refused?.text ?? '', /refuses n1, n3, .* as replicator/);
      assert.match(refused?.mend ?? '', /pg_hba\.conf of n2.*\nhost replication replicator 127\.0\.0\.1\/32/);
      // check also reports a client rule that exists only on the master.
      const line = 'host app app 10.0.0.0 255.0.0.0 trust';
      const { server: master } = cluster.node('n1');
      const masterRules = join(debian.configuration(master), 'pg_hba.conf');
      const usual = readFileSync(masterRules, 'utf8');
      writeFileSync(masterRules, `${usual}\n${line}\n`);
      await master.query('select pg_reload_conf()');
      const lacking = await found('pg_hba.conf');
      assert.deepEqual(
        lacking.map(({ node, mend }) => [node, mend?.split('\n')[1]]),
        ['n2', 'n3'].map((name) => [name, line]),
      );
      writeFileSync(masterRules, usual);
      await master.query('select pg_reload_conf()');
    } finally {
      await rewrite(before);
    }
  });

  step('a crashed master is replaced, and is started as a standby through pg_ctlcluster', async () => {
    await untilAllVote(cluster, 'n1');
    const old = cluster.node('n1');
    const since = performance.now();
    old.server.kill();
    const first = await until('another node accepts writes', () => writer.firstSince(since, 'n1'), 60_000);
    const next = cluster.node(first.server);
    await cluster.untilSettled(next.name);
    const [row] = await old.server.query<{ standby: boolean; file: string }>(
      `select pg_is_in_recovery() as standby, current_setting('config_file') as file`,
    );
    assert.deepEqual(row, { standby: true, file: join(debian.configuration(old.server), 'postgresql.conf') });
    assert.equal(debian.fingerprint(), initialFingerprint);
    await nothingLost(next);
  });

  step('rejoin --copy leaves the configuration outside the data directory', async () => {
    const master = await until('there is a master', () => cluster.master());
    const [node] = cluster.nodes.filter(({ name }) => name !== master.name);
    assert.ok(node !== undefined);
    await node.worker.stop();
    await node.server.stop();
    const { server, name } = node;
    const own = ['-D', debian.configuration(server), '-d', server.conninfo(keeperRole), '--node-name', name];
    const commands = [
      '--start-command',
      debian.command(server, 'start'),
      '--stop-command',
      debian.command(server, 'stop'),
    ];
    const result = await pgkeeper(['rejoin', ...own, ...commands, '--copy', '--json']);
    assert.equal(result.code, 0, result.err);
    assert.ok(!existsSync(join(server.dataDirectory, 'postgresql.conf')));
    assert.equal(debian.fingerprint(), initialFingerprint);
    startWorker(node);
    await cluster.untilSettled(master.name);
    await nothingLost(master);
  });

  step('clone adds a fourth node in a cluster directory that Debian has prepared', async () => {
    const master = await until('there is a master', () => cluster.master());
    const node = await cluster.addServer('n4');
    const { server } = node;
    await server.initialise();
    debian.place(server);
    const now = debian.fingerprint();
    const clone = ['clone', '--from', master.server.conninfo(keeperRole), '-D', debian.configuration(server)];
    const unforced = await pgkeeper([...clone, '--name', 'n4']);
    assert.equal(unforced.code, 4, unforced.err);
    const result = await pgkeeper([
      ...clone,
      '--name',
      'n4',
      '--force',
      '--remove-old',
      '--register',
      '--json',
    ]);
    assert.equal(result.code, 0, result.err);
    assert.equal((JSON.parse(result.out) as { voting: boolean }).voting, true);
    assert.equal(debian.fingerprint(), now, 'the prepared configuration is unchanged');
    startWorker(node);
    await cluster.untilSettled(master.name);
    await nothingLost(master);
  });
});
