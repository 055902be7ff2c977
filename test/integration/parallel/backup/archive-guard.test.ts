/** Nodes with the restore_command of pgBackRest, with and without the commit gate. */
import assert from 'node:assert/strict';
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { archiveGuard, noArchiveFile } from '../../../../src/core/formats/restore-command.js';
import { readFileOrEmpty } from '../../../../src/process/read-file-or-empty.js';
import { makeTestFolder, type TestNode } from '../../../../src/testbed/cluster.js';
import { freePort } from '../../../../src/testbed/free-port.js';
import { TestServer } from '../../../../src/testbed/server.js';
import { until } from '../../../../src/testbed/until.js';
import { program } from '../../../support/command-line.js';
import { gateFolder, whyNoGate } from '../../../support/gate-module.js';
import { InstalledCluster } from '../../../support/installed-cluster.js';
import { PgBackRest, whyNoPgBackRest } from '../../../support/pgbackrest.js';
import { installation } from '../../../support/setup-host.js';

const switchWal = (server: TestServer) =>
  server.query(`select pg_create_restore_point('x'), pg_switch_wal()`);

for (const hasGate of [true, false]) {
  const gate = hasGate ? gateFolder(installation) : null;
  const skip = whyNoPgBackRest() || (hasGate && gate === null && whyNoGate);

  describe(`restore_command ${hasGate ? 'with' : 'without'} the gate`, { concurrency: false, skip }, () => {
    const folder = makeTestFolder();
    const backups = new PgBackRest({ folder });
    const [calls, hangs] = [join(folder, 'calls'), join(folder, 'hangs')];
    const tool = `${backups.tool} --pg1-path="$PWD"`;
    const command = `echo "$PWD $PGKEEPER_EVENT." >> ${calls}; test ! -e ${hangs} || sleep 120; ${tool} archive-get %f "%p"`;
    const settings = {
      logging_collector: 'off',
      archive_mode: 'on',
      archive_command: `${tool} archive-push %p`,
      restore_command: command,
      'pg_keeper.startup_grace': '1s',
    };
    const cluster = new InstalledCluster({
      nodes: 3,
      installation,
      program,
      syncNames: 'ANY 1 (*)',
      gate: hasGate,
      settings,
    });
    const hasRead = ({ dataDirectory }: TestServer, event = '') =>
      readFileOrEmpty(calls).includes(`${dataDirectory} ${event}.`);
    const assertNoNodeHasRead = () =>
      assert.deepEqual(
        cluster.nodes.filter(({ server }) => hasRead(server)).map(({ name }) => name),
        [],
      );
    let master: TestNode;

    before(async () => {
      await cluster.create();
      master = cluster.node('n1');
      await backups.on(master.server, 'stanza-create');
      await master.server.query('create table t (g int)');
      await backups.on(master.server, 'backup');
    });

    after(async () => {
      await cluster.remove();
      rmSync(folder, { recursive: true, force: true });
    });

    cluster.step('init and join guard it, in the files only without the gate', async () => {
      for (const { server } of cluster.nodes) {
        assert.deepEqual(await server.query('show restore_command'), [
          { restore_command: `${archiveGuard} ${command}` },
        ]);
        assert.equal(
          readFileOrEmpty(join(server.dataDirectory, 'pgkeeper.private.conf')).includes(archiveGuard),
          !hasGate,
        );
      }
      const { code, text } = await cluster.attempt(master, 'check');
      assert.equal(code, 0, text);
      assert.doesNotMatch(text, /restore_command/);
      assert.equal(/without the commit gate/.test(text), !hasGate);
    });

    cluster.step(
      'a restore by hand reads the archive, and its timeline costs nothing after a power cut',
      async () => {
        const [host, port] = ['127.0.0.1', await freePort('127.0.0.1')];
        const restored = new TestServer({
          name: 'restored',
          folder: cluster.folder,
          host,
          port,
          installation,
          settings: {},
        });
        const data = restored.dataDirectory;
        try {
          // Without the tool's own restore_command, that of the nodes applies.
          await backups.shell(
            `${backups.tool} --pg1-path=${data} restore && echo port=${port} > ${data}/postgresql.auto.conf`,
          );
          await restored.start();
          await until('its timeline is archived', () =>
            existsSync(join(data, 'pg_wal/archive_status/00000002.history.done')),
          );
          for (let segment = 0; segment < 4; segment++) await switchWal(restored);
          await backups.on(restored, 'check');
        } finally {
          await restored.remove();
        }
        assert.ok(hasRead(restored));
        await master.server.query('insert into t select generate_series(1, 135)');
        await Promise.all(cluster.nodes.map((node) => cluster.switchOff(node)));
        for (const { worker } of cluster.nodes) worker.start();
        master = await cluster.untilMaster();
        await cluster.untilSettled(master.name);
        for (const { server } of cluster.nodes)
          assert.equal((await server.query('select from t')).length, 135);
        assertNoNodeHasRead();
      },
    );

    cluster.step('check names the taken timeline, and its advice repairs the archive', async () => {
      await switchWal(master.server);
      await cluster.untilPrinted(
        master,
        'check',
        /cannot archive 00000002.*another server has archived this timeline/,
      );
      await backups.shell(`rm -r ${backups.repository}/archive/main/*/00000002????????`);
      await master.server.query('checkpoint');
      await switchWal(master.server);
      await backups.on(master.server, 'backup');
    });

    cluster.step('an archive that hangs delays no failover, and pg_rewind reads the archive', async () => {
      const old = master;
      const [row] = await old.server.query('select redo_wal_file as file from pg_control_checkpoint()');
      await backups.on(old.server, 'check');
      writeFileSync(hangs, '');
      await cluster.switchOff(old);
      master = await cluster.untilMaster(old);
      rmSync(hangs);
      // The old master gets WAL of its own, and loses the segment with the last common checkpoint.
      const { dataDirectory } = old.server;
      await backups.shell(
        `rm ${old.server.folder}/.s.PGSQL.*.lock ${dataDirectory}/postmaster.pid && ${installation.binDirectory}/postgres --single -D ${dataDirectory} postgres < /dev/null`,
      );
      rmSync(join(dataDirectory, 'pg_wal', row?.['file']));
      writeFileSync(join(dataDirectory, 'standby.signal'), '');
      await old.server.start();
      const since = Date.now();
      old.worker.start();
      const rejoined = await old.worker.untilDecision('rejoined', since, 60_000);
      assert.match(rejoined.msg, /rewound with pg_rewind/);
      await cluster.untilSettled(master.name);
      assert.ok(hasRead(old.server, 'clone'));
      assertNoNodeHasRead();
    });

    cluster.step('set guards it, clone_command reads the archive, and the copy does not', async () => {
      const clone = `${backups.tool} --pg1-path=%d restore && sed -i /^restore_command/d %d/postgresql.auto.conf`;
      const { code, text } = await cluster.attempt(
        master,
        'set',
        `restore_command=${command}`,
        `pg_keeper.clone_command=${clone}`,
      );
      assert.equal(code, 0, text);
      assert.equal(/begins with a shell test that disables it/.test(text), !hasGate);
      const standby = cluster.nodes.find((node) => node !== master) ?? assert.fail();
      await cluster.switchOff(standby);
      rmSync(calls, { force: true });
      assert.match((await cluster.attempt(standby, 'rejoin', '--copy')).text, /made by clone_command/);
      standby.worker.start();
      await cluster.untilSettled(master.name);
      assert.match(readFileOrEmpty(calls), / clone\./);
      assertNoNodeHasRead();
    });

    cluster.step('a replica reads the archive, and so does a node with read_archive', async () => {
      const { name, server } = cluster.nodes.find((node) => node !== master) ?? assert.fail();
      const steps = [
        [true, 'make-replica', name],
        [false, 'make-node', name],
        [true, 'set', 'pg_keeper.read_archive=on'],
        [false, 'set', 'pg_keeper.read_archive=off'],
      ] as const;
      for (const [reads, ...args] of steps) {
        await cluster.run(master, ...args);
        await until(
          'the worker has followed',
          () => existsSync(join(server.dataDirectory, noArchiveFile)) !== reads,
        );
        rmSync(calls, { force: true });
        await server.restart();
        assert.equal(hasRead(server), reads, args.join(' '));
        await cluster.untilSettled(master.name);
      }
    });
  });
}
