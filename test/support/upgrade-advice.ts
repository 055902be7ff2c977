/** Runs `pgkeeper upgrade` and SQL on a small cluster, as the operator who follows the printed advice. */

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { keywordOf } from '../../src/core/formats/conninfo.js';
import { localConninfo, readDataDirectory } from '../../src/process/data-directory.js';
import { runProgram } from '../../src/process/run-command.js';
import { until } from '../../src/testbed/until.js';
import { type LoopbackCluster, succeeds } from './loopback-cluster.js';
import type { SetupHost } from './setup-host.js';
import { forgetColumnVersionsSql, target } from './upgrade-scene.js';

/** Runs the statements one by one as the superuser, and returns what they print. */
export async function psql(
  host: SetupHost,
  database: string,
  ...statements: readonly string[]
): Promise<string> {
  const directory = readDataDirectory(host.data);
  const socket = ['host', 'port'].map((name) => `--${name}=${keywordOf(localConninfo(directory), name)}`);
  const args = [...socket, '-XAtq', '-v', 'ON_ERROR_STOP=1', ...statements.flatMap((one) => ['-c', one])];
  const environment = {
    PGDATABASE: database,
    PGCLIENTENCODING: 'UTF8',
    PGOPTIONS: '-c client_min_messages=error',
  };
  const options = { timeoutMs: 120_000, asOwnerOf: host.data, readsAll: true, environment };
  const { ok, output } = await runProgram(join(target.binDirectory, 'psql'), args, options);
  assert.ok(ok, output);
  return output;
}

export async function forgetColumnVersions(host: SetupHost, databases: readonly string[]): Promise<void> {
  for (const database of databases) await psql(host, database, forgetColumnVersionsSql);
}

/** Runs the commands of each message that has some. Returns the databases. */
export async function follow(host: SetupHost, messages: readonly string[]): Promise<readonly string[]> {
  const databases: string[] = [];
  for (const message of messages) {
    const [first = '', ...commands] = message.split('\n');
    const [, database] = /run this as a superuser in the database (.*):$/.exec(first) ?? [];
    if (database === undefined) continue;
    await psql(host, database, ...commands);
    databases.push(database);
  }
  return databases;
}

export async function untilHealthy(cluster: LoopbackCluster, voters: number): Promise<void> {
  const isWhole = async (): Promise<boolean> => {
    const { out } = await succeeds(cluster.run(cluster.n1, 'status'));
    // The master holds the vote of a standby before the standby's worker runs.
    const workers = out.match(/ (master|standby):connected /g) ?? [];
    return out.includes(`votes held ${voters} of ${voters}`) && (voters === 1 || workers.length === voters);
  };
  await until('the master holds all votes, and all workers are connected', isWhole, 90_000, 500);
}
