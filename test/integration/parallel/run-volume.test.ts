/** What `pgkeeper run` does with the data that it finds: those of release 0.4.0, of a removed node, and damaged ones. */

import assert from 'node:assert/strict';
import { existsSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { readControlFile } from '../../../src/process/control-file.js';
import { copyFolderOf, setAsideData } from '../../../src/process/copy/unfinished-data.js';
import { runProgram } from '../../../src/process/run-command.js';
import { programVersion } from '../../../src/terminal/version.js';
import { until } from '../../../src/testbed/until.js';
import { program } from '../../support/command-line.js';
import { commitPastGate } from '../../support/default-gate.js';
import { Hosts, whyNoHosts } from '../../support/hosts.js';
import { succeeds } from '../../support/loopback-cluster.js';
import { ReleasedProgram, whyNoNodesOf } from '../../support/released-program.js';
import { RunCluster } from '../../support/run-cluster.js';
import type { RunNode } from '../../support/run-node.js';
import { installation } from '../../support/setup-host.js';
import { skipLoudly } from '../../support/skip.js';

const whyNot = whyNoHosts();
if (whyNot !== null) console.error(`!! NOT TESTED: the volumes of pgkeeper run: ${whyNot}`);

describe('the volume of pgkeeper run', { concurrency: false, skip: whyNot ?? false }, () => {
  const cluster = new RunCluster(new Hosts(['n1', 'n2', 'n3']));
  let released: ReleasedProgram | null = null;
  let master: RunNode;
  let standby: RunNode;
  let n3: RunNode;

  const command = (node: RunNode, ...args: readonly string[]) =>
    node.server.run(args, { PGDATA: node.server.data });
  const inodeOf = (path: string) => statSync(path).ino;
  const stopServer = ({ server }: RunNode) =>
    runProgram(join(installation.binDirectory, 'pg_ctl'), ['stop', '-D', server.data], {
      timeoutMs: 60_000,
      asOwnerOf: server.data,
    });

  async function removeN3(): Promise<void> {
    await n3.stop();
    await succeeds(command(master, 'del-node', 'n3'));
  }

  before(async () => {
    await cluster.prepare();
    [master, standby, n3] = cluster.nodes;
    released = whyNoNodesOf('0.4.0') ? null : ReleasedProgram.build('0.4.0');
    for (const node of cluster.nodes) {
      node.program = released?.path ?? program;
      void node.start();
    }
    await cluster.inService();
    await master.server.query('create table kept as select 1 as id');
  });

  after(async () => {
    await cluster.remove();
    released?.end();
  });

  cluster.step('the volumes of 0.4.0 open, and get the new SQL objects and grants', async (context) => {
    const whyNot = whyNoNodesOf('0.4.0');
    if (whyNot) return context.skip(whyNot);
    if (released === null) return skipLoudly(context, 'the history of this repository is not here');
    const inodes = cluster.nodes.map(({ server }) => inodeOf(server.data));
    await Promise.all(cluster.nodes.map((node) => node.stop()));
    for (const node of cluster.nodes) {
      node.program = program;
      void node.start();
    }
    await cluster.inService();
    await Promise.any(
      cluster.nodes.map((node) => node.shows(/upgraded the SQL objects and grants from 0\.4\.0/)),
    );
    assert.deepEqual(
      cluster.nodes.map(({ server }) => inodeOf(server.data)),
      inodes,
    );
    if ((await master.answers('/primary')) !== 200) await succeeds(command(master, 'switchover', 'n1'));
    await master.server.query('revoke connect on database postgres from public');
    assert.deepEqual(
      await master.server.query(
        `select pgkeeper.version(), has_database_privilege('pgkeeper', 'postgres', 'connect') as connects`,
      ),
      [{ version: programVersion(), connects: true }],
    );
    await cluster.inService();
    await succeeds(command(master, 'check'));
  });

  cluster.step(
    'a removed node keeps its data while another node does not stream, and a retry keeps one old copy',
    async () => {
      await removeN3();
      const original = inodeOf(n3.server.data);
      const [{ pid }] = await standby.server.query('select pid from pg_stat_wal_receiver');
      process.kill(pid, 'SIGSTOP');
      try {
        await master.server.query(`select pg_terminate_backend(pid) from pg_stat_replication`);
        void n3.start();
        await n3.shows(/(could not join yet: [^\n]*"n2" does not stream.*){2}/s);
        await n3.stop();
        assert.deepEqual([inodeOf(n3.server.data), setAsideData(n3.server.data)], [original, []]);
        for (const _attempt of [1, 2]) {
          const from = ['--from', master.address, '--password-file', join(cluster.folder, 'password')];
          const { err } = await n3.server.run([
            ...['join', '--force', ...from, '-D', n3.server.data, '--name', 'n3', '--port', String(n3.port)],
            ...['--no-service', '--bin-directory', installation.binDirectory],
          ]);
          assert.match(err, /copy n1.*"n2" does not stream/s);
          await stopServer(n3);
          assert.deepEqual(setAsideData(n3.server.data).map(inodeOf), [original]);
        }
      } finally {
        process.kill(pid, 'SIGCONT');
      }
    },
  );

  cluster.step(
    'data whose WAL is gone are replaced, and the first old copy outlasts that and a kill',
    async () => {
      const before = setAsideData(n3.server.data);
      const [{ needed }] = await master.server.query(
        'select pg_walfile_name(pg_current_wal_lsn()) as needed',
      );
      const removesWal = async (): Promise<boolean> => {
        for (const sql of ['insert into kept values (2)', 'select pg_switch_wal()', 'checkpoint'])
          await master.server.query(sql);
        return !existsSync(join(master.server.data, 'pg_wal', needed));
      };
      await until('the master has removed the WAL', removesWal, 60_000, 1000);
      void n3.start();
      await until('the copy has begun', () => existsSync(copyFolderOf(n3.server.data)), 120_000, 5);
      await n3.kill();
      assert.match(n3.lastLog, /replacing the data by a copy: .*the master has removed the WAL/);
      void n3.start();
      await n3.shows(/data\.old-\S+ holds data that a copy has replaced/);
      await n3.inService();
      assert.deepEqual(setAsideData(n3.server.data), before);
    },
  );

  cluster.step('a damaged pg_control is named, and the data are not touched', async () => {
    await removeN3();
    const path = join(n3.server.data, 'global', 'pg_control');
    const good = readFileSync(path);
    writeFileSync(path, Buffer.alloc(good.length));
    const before = n3.fingerprint();
    assert.equal(await n3.start(), 4);
    assert.match(n3.lastLog, /pg_control is damaged/);
    assert.equal(n3.fingerprint(), before);
    writeFileSync(path, good);
  });

  cluster.step('data with commits of their own are set aside beside the earlier ones', async () => {
    const [original, before] = [inodeOf(n3.server.data), setAsideData(n3.server.data).map(inodeOf)];
    await n3.server.boot();
    await n3.server.promote();
    await commitPastGate(n3.server, 'create table only_here ()');
    await stopServer(n3);
    const { timeline } = readControlFile(n3.server.data);
    void n3.start();
    await n3.inService();
    assert.deepEqual(setAsideData(n3.server.data).map(inodeOf), [...before, original]);
    assert.equal(readControlFile(setAsideData(n3.server.data).at(-1) ?? '').timeline, timeline);
    assert.deepEqual(await n3.server.query('select min(id) from kept'), [{ min: 1 }]);
  });
});
