/** A pgBackRest repository for the nodes of a test cluster. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { recommendedLines } from '../../src/backup/setup/own-options.js';
import { firstRelease } from '../../src/backup/setup/pgbackrest.js';
import { runShell } from '../../src/process/run-command.js';
import { freshFolder } from '../../src/testbed/owned-folder.js';
import { installation } from './setup-host.js';

/** The N of release 2.N, or NaN. */
export const pgBackRestRelease = (): number =>
  Number(/ 2\.(\d+)/.exec(spawnSync('pgbackrest', ['version'], { encoding: 'utf8' }).stdout ?? '')?.[1]);

/** For the option `skip` of a test. */
export function whyNoPgBackRest(): string | false {
  if (pgBackRestRelease() >= (firstRelease[installation.major] ?? 99)) return false;
  const why = `no pgbackrest that supports PostgreSQL ${installation.major} is installed`;
  console.error(`!! NOT TESTED: pgBackRest: ${why}`);
  return why;
}

export class PgBackRest {
  readonly repository: string;
  /** The start of each command line. */
  readonly tool: string;

  /** `more` are lines for the section [global]. */
  constructor(cluster: { readonly folder: string }, more = '') {
    const repository = freshFolder(cluster.folder, 'repository');
    const file = join(cluster.folder, 'pgbackrest.conf');
    const options = `repo1-path=${repository}\nlock-path=${repository}/lock\nspool-path=${repository}/spool`;
    const usual = recommendedLines(pgBackRestRelease(), 1).map(({ text }) => text);
    writeFileSync(file, ['[global]', options, 'log-level-file=off', ...usual, more, ''].join('\n'));
    this.repository = repository;
    this.tool = `pgbackrest --config=${file} --stanza=main`;
  }

  /** Runs as the owner of the servers. */
  async shell(command: string): Promise<void> {
    const { ok, output } = await runShell(command, { timeoutMs: 120_000, asOwnerOf: this.repository });
    assert.ok(ok, output);
  }

  /** The nodes share this host, so each call names its node. */
  async on(host: { query(sql: string): Promise<Record<string, unknown>[]> }, command: string): Promise<void> {
    const [{ node } = {}] =
      await host.query(`select format('--pg1-path=%s --pg1-port=%s --pg1-socket-path=%s',
      current_setting('data_directory'), current_setting('port'), split_part(current_setting('unix_socket_directories'), ',', 1)) as node`);
    await this.shell(`${this.tool} ${node} ${command}`);
  }
}
