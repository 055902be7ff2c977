/** Routine changes under `pgkeeper run`, on a hardened cluster: files, options, the password, certificates, lost volumes. */
import assert from 'node:assert/strict';
import { existsSync, readFileSync, rmSync, statfsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { readFileOrEmpty } from '../../../src/process/read-file-or-empty.js';
import { runProgram, runShell } from '../../../src/process/run-command.js';
import { freshFolder } from '../../../src/testbed/owned-folder.js';
import { until } from '../../../src/testbed/until.js';
import { writesTable } from '../../../src/testbed/writer.js';
import { makeCertificates } from '../../support/certificates.js';
import { program } from '../../support/command-line.js';
import { succeeds } from '../../support/loopback-cluster.js';
import { whyNoPgBackRest } from '../../support/pgbackrest.js';
import { RunCluster } from '../../support/run-cluster.js';
import type { RunNode } from '../../support/run-node.js';

const rules = 'local all all scram-sha-256\nhost all postgres 127.0.0.1/32 trust\n';

describe('routine changes under pgkeeper run', { concurrency: false }, () => {
  const cluster = new RunCluster();
  let [tls, settings] = ['', ''];

  /** The server's files are those of `addressed`, whose certificate lacks 127.0.0.1. */
  function install(name: string): void {
    for (const ending of ['crt', 'key'])
      writeFileSync(join(tls, `addressed.${ending}`), readFileSync(join(tls, `${name}.${ending}`)));
  }

  async function untilShown(command: string, node: RunNode, pattern: RegExp): Promise<void> {
    const shows = async () => {
      const { out, err } = await cluster.command(node, command);
      assert.match((out + err).replace(/\s+/g, ' '), pattern);
      return true;
    };
    await until(`${command} shows ${pattern}`, shows, 60_000, 2000);
  }

  async function untilVerifying(wanted: boolean): Promise<void> {
    const sql = `select conninfo from pgkeeper.node_info
      union all select (select conninfo from pg_stat_wal_receiver) where pg_is_in_recovery()`;
    for (const node of cluster.nodes)
      await until(
        `the conninfos on ${node.name} have changed`,
        async () =>
          (await node.sql(sql)).every(({ conninfo }) => conninfo?.includes('verify-full') === wanted),
        60_000,
        500,
      );
  }

  const othersOf = (node: RunNode) => cluster.nodes.filter((one) => one !== node) as [RunNode, RunNode];
  const setting = async (node: RunNode, name: string) => (await node.sql(`show ${name}`))[0][name];

  before(() =>
    cluster.prepare(() => {
      tls = freshFolder(cluster.folder, 'tls');
      makeCertificates(tls);
      settings = `ssl = on\nssl_cert_file = '${tls}/addressed.crt'\nssl_key_file = '${tls}/addressed.key'
        archive_mode = on\narchive_command = 'true'\n`;
      const scripts = freshFolder(cluster.folder, 'scripts');
      cluster.file(
        'scripts/1.sql',
        `create table ${writesTable} (id bigint primary key); revoke connect on database postgres from public`,
      );
      return {
        PGKEEPER_INIT_SCRIPTS: scripts,
        PGKEEPER_SETTINGS_FILE: cluster.file('settings', settings),
        PGKEEPER_HBA_FILE: cluster.file('rules', rules),
        PGKEEPER_PEER_CA_FILE: join(tls, 'ca.crt'),
        PGKEEPER_SLOT_SHARE: '10',
        PGKEEPER_ZONE: 'dc-a',
      };
    }),
  );

  after(() => cluster.remove());

  cluster.step(
    'no client rule keeps the cluster from being created, or a command from logging in',
    async () => {
      const [n1] = cluster.nodes;
      for (const node of cluster.nodes) void node.start();
      await cluster.inService();
      cluster.writer.start();
      await cluster.whole();
      for (const { server } of cluster.nodes)
        await until(
          'the rules are those of the operator',
          () => !readFileOrEmpty(join(server.data, 'pg_hba.conf')).includes('superuser'),
        );
      const environment = {
        PGDATA: n1.server.data,
        PGHOST: await setting(n1, 'unix_socket_directories'),
        PGPORT: String(n1.port),
      };
      const status = await runProgram(process.execPath, [program, 'status'], {
        timeoutMs: 60_000,
        asOwnerOf: n1.server.data,
        environment,
      });
      assert.ok(status.ok, status.output);
      assert.equal(await setting(n1, 'archive_timeout'), '4min');
      const { blocks, bsize } = statfsSync(n1.server.data);
      assert.deepEqual(
        await n1.sql(`select setting::int from pg_settings where name = 'max_slot_wal_keep_size'`),
        [{ setting: Math.ceil((blocks * bsize) / 10 / 2 ** 20) }],
      );
    },
  );

  cluster.step(
    'verification waits for a certificate with the host names, and a bad renewal is not loaded',
    async () => {
      const [n1] = cluster.nodes;
      await untilShown('status', n1, /the certificate lacks the host names 127\.0\.0\.1/);
      await untilVerifying(false);
      install('server');
      await untilVerifying(true);
      install('other');
      await untilShown(
        'status',
        n1,
        /n1 has not applied its new certificate: the other nodes could not connect/,
      );
      install('server');
      assert.equal(await cluster.whole(), n1);
    },
  );

  cluster.step('a bad setting shows in status and check, and does not hold back the rules', async () => {
    const [n1, n2] = cluster.nodes;
    cluster.file('settings', `${settings}work_mem = '2Gi'\n`);
    cluster.file('rules', `${rules}host all former all reject\n`);
    await n2.shows(/the client rules have changed/);
    assert.equal((await n2.sql(`select from pg_hba_file_rules where user_name = '{former}'`)).length, 1);
    for (const command of ['status', 'check'])
      await untilShown(command, n1, /has not applied its settings file: .*2Gi/);
    cluster.file('settings', settings.replace('ssl = on', ''));
    await n2.shows(/has not applied its settings file: ssl would be off/);
    cluster.file('settings', settings);
    await untilShown('status', n1, /^(?!.*not applied).*master/);
  });

  cluster.step(
    'all nodes restart with a mistyped option and a password that the role does not have yet',
    async () => {
      const [n1, n2, n3] = cluster.nodes;
      await Promise.all(cluster.nodes.map((node) => node.stop()));
      cluster.file('password', 'the second\n');
      // A new container has lost this file.
      rmSync(join(cluster.folder, 'secret'), { recursive: true });
      void n1.start({}, '--set', 'work_mem=2Gi');
      void n2.start({}, '--set', 'work_mem 8MB');
      void n3.start({}, '--set', 'shared_preload_libraries=typo');
      const since = performance.now();
      await until('the client writes', () => cluster.writer.firstSince(since), 120_000);
      for (const node of cluster.nodes) {
        await untilShown(
          'status',
          n1,
          new RegExp(
            `${node.name} has not applied its options.*${node.name} has not applied its password file`,
          ),
        );
        assert.equal(await node.answers('/in-service'), 503);
      }
      await Promise.all(cluster.nodes.map((node) => node.stop()));
      for (const node of cluster.nodes) void node.start();
      await cluster.whole();
    },
  );

  cluster.step('a former master that has missed ALTER ROLE comes back, in another zone', async () => {
    const former = await cluster.whole();
    await former.kill();
    const since = performance.now();
    const { server } = await until('the client writes', () => cluster.writer.firstSince(since), 60_000);
    await cluster.nodes.find(({ name }) => name === server)?.sql(`alter role pgkeeper password 'the second'`);
    for (const node of othersOf(former)) await node.shows(/the password has changed/);
    void former.start({ PGKEEPER_ZONE: 'dc-b' });
    const master = await cluster.whole();
    await former.shows(/this node is in zone dc-b now/);
    const zones = await master.sql('select zone from pgkeeper.zones order by zone');
    assert.deepEqual(
      zones.map(({ zone }) => zone),
      ['dc-a', 'dc-a', 'dc-b'],
    );
    await until(
      'the old password is forgotten',
      () => readFileOrEmpty(`${former.server.data}.pgkeeper-password`) === 'the second\n',
    );
  });

  cluster.step(
    'a node that restarts after ALTER ROLE waits for the file, and ends the verification',
    async () => {
      const master = await cluster.whole();
      const [standby] = othersOf(master);
      await master.sql(`set synchronous_commit = remote_apply; alter role pgkeeper password 'the: third'`);
      await standby.stop();
      void standby.start({ PGKEEPER_PEER_CA_FILE: '' });
      await standby.shows(/waiting: .*refuses the login/);
      await until('it is live', async () => (await standby.answers('/liveness')) === 200);
      cluster.file('password', 'the: third\n');
      await untilVerifying(false);
      assert.equal(await cluster.whole(), master);
      await until(
        'check finds no problem',
        () => succeeds(cluster.command(master, 'check')).then(() => true),
        60_000,
        1000,
      );
      for (const { log } of cluster.nodes) assert.doesNotMatch(log, /has not applied the SQL objects/);
    },
  );

  cluster.step('a failover works while one standby has not replayed ALTER ROLE', async () => {
    const master = await cluster.whole();
    const [late, current] = othersOf(master);
    await late.sql('select pg_wal_replay_pause()');
    cluster.file('password', 'the fourth\n');
    await master.sql(`alter role pgkeeper password 'the fourth'`);
    await until(
      'the other standby uses the new password',
      () => readFileOrEmpty(`${current.server.data}.pgkeeper-password`) === 'the fourth\n',
    );
    await master.kill();
    const since = performance.now();
    await until('the client writes', () => cluster.writer.firstSince(since), 60_000);
    void master.start();
    await cluster.whole();
  });

  cluster.step('empty volumes beside a backup repository become no empty cluster', async (context) => {
    const whyNot = whyNoPgBackRest();
    if (whyNot) return context.skip(whyNot);
    const [n1, n2] = cluster.nodes;
    await cluster.writer.stop();
    for (const node of cluster.nodes) await node.kill();
    const repository = freshFolder(cluster.folder, 'repository');
    const configure = (more: string) =>
      cluster.file(
        'pgbackrest.conf',
        `[global]\nrepo1-path=${repository}\nlock-path=${repository}/lock\nlog-level-file=off\n${more}`,
      );
    const tool = `pgbackrest --config ${configure('')} --pg1-path=${n1.server.data}`;
    const made = await runShell(`${tool} --stanza=main --no-online stanza-create`, {
      timeoutMs: 60_000,
      asOwnerOf: repository,
    });
    assert.ok(made.ok, made.output);
    const archiveInto = (stanza: string) =>
      cluster.file(
        'settings',
        `archive_mode = on\narchive_command = '${tool} --stanza=${stanza} archive-push %p'\n`,
      );
    archiveInto('main');
    for (const node of cluster.nodes) {
      node.emptyVolume();
      void node.start();
    }
    for (const node of [n1, n2])
      await node.shows(/the stanza main .* has a cluster.*--from-backup.*new stanza/);
    configure('repo1-cipher-type=aes-256-cbc\nrepo1-cipher-pass=wrong\n');
    await n1.shows(/the backup repository cannot be read.*--from-backup.*new stanza/);
    assert.ok(!existsSync(n1.server.data));
    cluster.forgetCreation();
    archiveInto('second');
    await n1.shows(/creating the cluster/);
  });
});
