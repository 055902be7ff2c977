/** Hosts for `backup setup`. Each has a configuration folder as on Debian, whose file `environment` gives pgBackRest a file there. */
import assert from 'node:assert/strict';
import { chownSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { runProgram } from '../../src/process/run-command.js';
import { environmentBeside } from '../../src/process/start-configuration.js';
import { freshFolder } from '../../src/testbed/owned-folder.js';
import { type Outcome, program } from './command-line.js';
import type { LoopbackCluster } from './loopback-cluster.js';
import { installation, type SetupHost } from './setup-host.js';

export const packageFile = '[global]\nrepo1-path=/var/lib/pgbackrest\n#repo1-retention-full=2\n\n#[main]\n';
export const etc = (host: SetupHost): string => `${host.data}-etc`;
export const fileOf = (host: SetupHost): string => join(etc(host), 'pgbackrest.conf');
export const textOf = (host: SetupHost): string => readFileSync(fileOf(host), 'utf8');

export async function fails(outcome: Promise<Outcome>, code: number, pattern: RegExp): Promise<string> {
  const { code: actual, err } = await outcome;
  assert.equal(actual, code, err);
  assert.match(err, pattern);
  return err;
}

/** The file gets the owner of its folder. */
export function write(path: string, text: string): void {
  const { uid, gid } = statSync(dirname(path));
  writeFileSync(path, text);
  chownSync(path, uid, gid);
}

/** What the packages leave on a host, without the server's data. */
export async function installPackages(cluster: LoopbackCluster, host: SetupHost): Promise<void> {
  const { folder } = cluster;
  freshFolder(folder, `${host.name}-etc`);
  const port = await cluster.choosePort(host);
  write(
    join(etc(host), 'postgresql.conf'),
    `data_directory = '${host.data}'\nport = ${port}\nunix_socket_directories = '${folder}'\nshared_buffers = 16MB\n`,
  );
  write(join(etc(host), 'pg_hba.conf'), 'local all all peer\n');
  write(join(etc(host), 'pg_ident.conf'), '');
  write(fileOf(host), packageFile);
  const variables = { CONFIG: fileOf(host), LOCK_PATH: join(etc(host), 'lock'), LOG_LEVEL_FILE: 'off' };
  const lines = Object.entries(variables).map(([name, value]) => `PGBACKREST_${name} = '${value}'\n`);
  write(join(etc(host), 'environment'), lines.join(''));
}

/** Creates and starts the server of a host, with WAL segments of 1 MB. */
export async function createServer(cluster: LoopbackCluster, host: SetupHost): Promise<void> {
  const commands = {
    initdb: ['-D', host.data, '-N', '--wal-segsize=1'],
    pg_ctl: ['start', '-D', etc(host), '-l', `${host.data}.server`],
  };
  for (const [name, args] of Object.entries(commands)) {
    const options = { timeoutMs: 60_000, asOwnerOf: cluster.folder };
    const { ok, output } = await runProgram(join(installation.binDirectory, name), args, options);
    assert.ok(ok, output);
  }
}

export const startWorker = (host: SetupHost, path = program): void =>
  host.startWorker(path, environmentBeside(join(etc(host), 'postgresql.conf')));
