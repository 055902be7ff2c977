/** `backup setup` with a second repository in pgBackRest's file. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, describe } from 'node:test';
import { runShell } from '../../../../src/process/run-command.js';
import { environmentBeside } from '../../../../src/process/start-configuration.js';
import { freshFolder } from '../../../../src/testbed/owned-folder.js';
import { until } from '../../../../src/testbed/until.js';
import { shellWord } from '../../../../src/text/shell-word.js';
import { listed } from '../../../support/backup-list.js';
import { program } from '../../../support/command-line.js';
import { LoopbackCluster, succeeds } from '../../../support/loopback-cluster.js';
import { whyNoPgBackRest } from '../../../support/pgbackrest.js';

describe('backup setup with two repositories', { skip: whyNoPgBackRest() }, () => {
  const cluster = new LoopbackCluster();
  const { n1, folder } = cluster;
  after(() => cluster.remove());

  cluster.step('it names the second one, and its line gives that one backups', async () => {
    const [first = '', second, locks] = ['first', 'second', 'locks'].map((name) => freshFolder(folder, name));
    await succeeds(cluster.init());
    const [{ socket }] = await n1.query(
      "select split_part(current_setting('unix_socket_directories'), ',', 1) as socket",
    );
    const config = join(folder, 'pgbackrest.conf');
    writeFileSync(
      config,
      `[global]\nrepo1-path=${first}\nrepo2-path=${second}\nlock-path=${locks}\nlog-level-file=off\nstart-fast=y\ncompress-type=lz4\n` +
        `[main]\npg1-path=${n1.data}\npg1-port=${cluster.portOf(n1)}\npg1-socket-path=${socket}\n`,
    );
    writeFileSync(join(n1.data, 'environment'), `PGBACKREST_CONFIG = '${config}'\n`);
    n1.startWorker(program, environmentBeside(join(n1.data, 'postgresql.conf')));
    await until(
      'a restart is possible',
      async () => (await cluster.run(n1, 'restart', '--dry-run')).code === 0,
      60_000,
      500,
    );
    const { err } = await succeeds(
      n1.run(['backup', 'setup', '-D', n1.data, '--repository', first, '--restart']),
    );
    assert.match(err, /warning: pgBackRest's repo2 has no backup/);
    assert.doesNotMatch(err, /repo1 has no backup/);
    const line = /^ {4}(pgkeeper set .*)/m.exec(err)?.[1] ?? assert.fail(err);
    const pgkeeper = `${shellWord(process.execPath)} ${shellWord(program)} "$@" -d ${shellWord(cluster.conninfoOf(n1))}`;
    const { ok, output } = await runShell(`pgkeeper() { ${pgkeeper}; }\n${line}`, { timeoutMs: 120_000 });
    assert.ok(ok, output);
    const { backups, repositoryProblems } = await listed(n1);
    assert.deepEqual([[...new Set(backups.map(({ repo }) => repo))], repositoryProblems], [[1, 2], []]);
  });
});
