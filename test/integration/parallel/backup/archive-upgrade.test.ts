/** A cluster of release 0.5.0 with stored settings, rules and a restore_command that its nodes use. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { archiveGuard, noArchiveFile } from '../../../../src/core/formats/restore-command.js';
import { readFileOrEmpty } from '../../../../src/process/read-file-or-empty.js';
import type { TestNode } from '../../../../src/testbed/cluster.js';
import { until } from '../../../../src/testbed/until.js';
import { program } from '../../../support/command-line.js';
import { InstalledCluster } from '../../../support/installed-cluster.js';
import { ReleasedProgram } from '../../../support/released-program.js';
import { installation } from '../../../support/setup-host.js';

const release = ReleasedProgram.build('0.5.0');

describe('a cluster of 0.5.0', { concurrency: false, skip: release === null && 'no git history' }, () => {
  const released = release?.path ?? '';
  const command = 'test ! -e ../hangs || sleep 120; exit 1';
  const settings = { restore_command: command };
  const cluster = new InstalledCluster({
    nodes: 3,
    installation,
    program: released,
    syncNames: 'ANY 1 (*)',
    settings,
  });
  const rules = join(cluster.folder, 'rules');
  let master: TestNode;

  const store = async (workMem: string, role: string) => {
    writeFileSync(rules, `host all ${role} all scram-sha-256\n`);
    await cluster.run(master, 'set', `work_mem=${workMem}`);
    await cluster.run(master, 'hba', '--file', rules);
  };
  const assertEverywhere = async (name: string, value: string) => {
    for (const { server } of cluster.nodes)
      assert.deepEqual(await server.query(`show ${name}`), [{ [name]: value }]);
  };

  before(async () => {
    await cluster.create();
    master = cluster.node('n1');
    await store('7MB', 'first');
  });

  after(async () => {
    await cluster.remove();
    release?.end();
  });

  cluster.step('keeps all three in an upgrade', async () => {
    await cluster.run(master, 'stop', '--yes');
    for (const { worker } of cluster.nodes.toReversed()) await worker.stop();
    for (const { worker } of cluster.nodes) {
      worker.program = program;
      worker.start();
    }
    await cluster.run(master, 'start', '-D', master.server.dataDirectory);
    await cluster.run(master, 'migrate');
    await cluster.untilSettled('n1');
    assert.match(await cluster.run(master, 'set'), /work_mem +7MB( +applied){3}/);
    assert.match(await cluster.run(master, 'hba'), /host all first/);
    await assertEverywhere('restore_command', command);
    for (const { server } of cluster.nodes) {
      assert.equal(readFileOrEmpty(join(server.dataDirectory, 'pgkeeper.archive')), 'on\n');
      assert.ok(!existsSync(join(server.dataDirectory, noArchiveFile)));
    }
  });

  cluster.step('the command that check prints ends the reading', async () => {
    const [, change = ''] = await cluster.untilPrinted(
      master,
      'check',
      /reads the archive.*?pgkeeper set (\S+)/,
    );
    await cluster.run(master, 'set', change);
    await assertEverywhere('restore_command', `${archiveGuard} ${command}`);
    assert.doesNotMatch(await cluster.run(master, 'check'), /restore_command|are ignored/);
  });

  cluster.step('status and explain name an archive that blocks a failover, and their fix works', async () => {
    assert.match(
      (await cluster.attempt(master, 'set', 'pg_keeper.read_archive=on')).text,
      /can block a failover/,
    );
    const standbys = cluster.nodes.slice(1);
    for (const { server } of standbys) writeFileSync(join(server.folder, 'hangs'), '');
    await cluster.switchOff(master);
    await cluster.untilPrinted(cluster.node('n2'), 'status', /waits for the archive/);
    await until('an election names it', () =>
      standbys.some(({ worker }) => /restore_command/.test(worker.log())),
    );
    const fixes = [];
    for (const node of standbys) {
      const pattern = new RegExp(`on ${node.name}, as a superuser: (.*?); (.*?); .*? pkill -KILL -P (\\d+)`);
      fixes.push({ node, match: await cluster.untilPrinted(node, 'explain', pattern) });
    }
    for (const { node, match } of fixes) {
      for (const sql of match.slice(1, 3)) await node.server.query(sql);
      execFileSync('pkill', ['-KILL', '-P', match[3] ?? '']);
    }
    await cluster.untilMaster(master);
  });
});
