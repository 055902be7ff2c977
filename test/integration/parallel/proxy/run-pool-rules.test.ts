/** Client rules change under `pgkeeper run` and the real PgBouncer of `run-pool`. */

import assert from 'node:assert/strict';
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { withClient } from '../../../../src/postgres/client/connect.js';
import { freePort } from '../../../../src/testbed/free-port.js';
import { until } from '../../../../src/testbed/until.js';
import { environment, program } from '../../../support/command-line.js';
import { loadsModule } from '../../../support/default-gate.js';
import { RenderedChart, whyNoHelm } from '../../../support/kubernetes-chart.js';
import { RunCluster } from '../../../support/run-cluster.js';
import type { RunNode } from '../../../support/run-node.js';
import { whyMissing } from '../../../support/shipped-config.js';

const host = '127.0.0.1';
const rules = `host all postgres all trust
host postgres app all scram-sha-256
host all all all reject
`;

describe('client rules and a pool in containers', {
  concurrency: false,
  skip: whyMissing('pgbouncer-13') ?? false,
}, () => {
  const cluster = new RunCluster();
  let node: RunNode;
  let pool: ChildProcess | null = null;
  let [port, passwordFile, log] = [0, '', ''];

  const stopPool = async (): Promise<void> => {
    if (pool?.kill('SIGTERM')) await once(pool, 'exit');
  };
  const logIn = (user: string, dbname: string, sql: string): Promise<unknown> =>
    withClient(
      `host=${host} port=${port} user=${user} password=${user} dbname=${dbname}`,
      { applicationName: 'test', connectTimeoutMs: 10_000, adminConsole: true },
      (client) => client.query(sql),
    );
  /** A new PgBouncer has no session that could hide a missing rule. */
  const startPool = async (openFiles: string, ...more: readonly string[]): Promise<void> => {
    await stopPool();
    const { uid, gid } = statSync(node.server.data);
    const args = ['--target', node.address, '--listen', `${host}:${port}`, '--password-file', passwordFile];
    const env = environment({
      PATH: `${cluster.folder}:${process.env['PATH']}`,
      TMPDIR: dirname(node.server.data),
    });
    const command = [`--nofile=${openFiles}`, process.execPath, program, 'run-pool', ...args, ...more];
    pool = spawn('prlimit', command, { uid, gid, env, stdio: ['ignore', 'ignore', 'pipe'] });
    pool.stderr?.on('data', (chunk: Buffer) => {
      log += chunk.toString();
    });
    await until('the pool listens', () => logIn('pgkeeper_pool', 'pgbouncer', 'SHOW VERSION'));
    await logIn('app', 'postgres', 'select');
  };
  const assertNewLogin = (): Promise<void> => startPool('1024:');
  const untilListed = (wanted: boolean): Promise<unknown> =>
    until('the list of pools follows', async () => {
      const [row] = await node.sql(`select current_setting('pg_keeper.pgbouncer') <> '' as listed`);
      return row.listed === wanted;
    });
  const give = async (text: string): Promise<string> => {
    const { code, out, err } = await cluster.command(node, 'hba', '--file', cluster.file('shared', text));
    assert.equal(code, 0, out + err);
    return err;
  };

  before(async () => {
    port = await freePort(host);
    await cluster.prepare(() => {
      passwordFile = cluster.file('pool-password', 'pgkeeper_pool\n');
      writeFileSync(join(cluster.folder, 'pgbouncer'), '#!/bin/sh\nexec pgbouncer-13 "$@"\n', {
        mode: 0o755,
      });
      return { PGKEEPER_HBA_FILE: cluster.file('rules', rules) };
    });
    [node] = cluster.nodes;
    const pools = { PGKEEPER_POOLS: `${host}:${port}`, PGKEEPER_POOL_PASSWORD_FILE: passwordFile };
    void node.start({ PGKEEPER_PEERS: node.address, ...pools }, ...loadsModule);
    await node.inService();
    await node.shows(/installed the role pgkeeper_pool/);
    await node.sql(`create role app login password 'app'`);
  });

  after(async () => {
    await stopPool();
    await cluster.remove();
  });

  cluster.step('a reject rule of --hba-file keeps the login', assertNewLogin);

  cluster.step(
    'the pool takes as many clients as it can open files for, and says if those are fewer',
    async () => {
      await startPool('1024:4096', '--set', 'max_client_conn=3000');
      assert.match(log, /descriptor limit: 4096 .*max_client_conn: 3000/);
      assert.doesNotMatch(log, /takes only/);
      await startPool('1024:2048', '--set', 'max_client_conn=3000');
      assert.match(log, /needs 3100 open files.*only 2048, so the pool takes only 1948 clients/);
      assert.match(log, /descriptor limit: 2048 .*max_client_conn: 1948/);
    },
  );

  test("the chart's readiness probe fails while the pool is closed", { skip: whyNoHelm() }, async () => {
    const { readinessProbe } = new RenderedChart('pooler: {enabled: true}').container('pgbouncer');
    const [shell = '', ...args] = (readinessProbe?.exec?.command ?? []).map((word) =>
      word.replaceAll('6432', String(port)).replace('/tmp', dirname(node.server.data)),
    );
    const isReady = (): boolean => spawnSync(shell, args).status === 0;
    await until('the new pool is ready', isReady);
    await logIn('pgkeeper_pool', 'pgbouncer', 'PAUSE pgkeeper_auth');
    await until('the pool is not ready', () => !isReady());
    await logIn('pgkeeper_pool', 'pgbouncer', 'RESUME pgkeeper_auth');
    await until('the pool is ready', isReady);
  });

  cluster.step('a shared reject rule keeps the login of a pool that is away', async () => {
    await untilListed(true);
    await stopPool();
    await untilListed(false);
    assert.match(await give(rules), /host postgres pgkeeper_pool all scram-sha-256/);
    await assertNewLogin();
  });

  cluster.step('without --pools, the rules of the pools go', async () => {
    await node.stop();
    void node.start({ PGKEEPER_PEERS: node.address });
    const dryRun = ['hba', '--file', '/dev/null', '--dry-run'];
    await until('the node is master again', async () => (await cluster.command(node, ...dryRun)).code === 0);
    await give(rules);
    assert.doesNotMatch(readFileSync(join(node.server.data, 'pg_hba.conf'), 'utf8'), /pgkeeper_pool/);
  });
});
