/** Pools of `pgkeeper run-pool` die, break, are replaced and are scaled down, beside three nodes of `pgkeeper run`. */

import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { after, before, describe } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { readFileOrEmpty } from '../../../../src/process/read-file-or-empty.js';
import { haproxyCfg } from '../../../../src/proxy/files/haproxy-cfg.js';
import { freePort } from '../../../../src/testbed/free-port.js';
import { until } from '../../../../src/testbed/until.js';
import { environment, program, shortUpkeep } from '../../../support/command-line.js';
import { loadsModule } from '../../../support/default-gate.js';
import { RunCluster } from '../../../support/run-cluster.js';
import type { RunNode } from '../../../support/run-node.js';
import { whyMissing } from '../../../support/shipped-config.js';

const host = '127.0.0.1';
const pageDelayMs = 8000;

describe('the findings about pools in containers', {
  concurrency: false,
  skip: whyMissing('haproxy-13', 'pgbouncer-13') ?? false,
}, () => {
  const cluster = new RunCluster();
  const pools = new Map<number, ChildProcess>();
  let haproxy: ChildProcess | null = null;
  let [first, second, writePort, readPort] = [0, 0, 0, 0];
  let master: RunNode;

  const pathOf = (name: string): string => join(cluster.folder, name);
  const startNode = (node: RunNode, ports: readonly number[]): void => {
    const command = `echo "$PGKEEPER_EVENT $PGKEEPER_FINDING $PGKEEPER_SENTENCE" >> ${pathOf('pages')}`;
    const variables = {
      PGKEEPER_POOLS: ports.map((port) => `${host}:${port}`).join(),
      PGKEEPER_POOL_PASSWORD_FILE: pathOf('pool-password'),
      PGKEEPER_POOL_STARTED_FILE: pathOf('started'),
      PGKEEPER_TEST_PERIODS: `${shortUpkeep.PGKEEPER_TEST_PERIODS},finding-delay=${pageDelayMs},pools=4000`,
    };
    void node.start(
      variables,
      ...loadsModule,
      '--set',
      'pg_keeper.event_mode=pager',
      '--set',
      `pg_keeper.event_command=${command}`,
    );
  };
  const startPool = (port: number): void => {
    const { uid, gid } = statSync(master.server.data);
    const env = environment({
      PATH: `${cluster.folder}:${process.env['PATH']}`,
      TMPDIR: dirname(master.server.data),
    });
    const args = [
      '--target',
      `${host}:${writePort}`,
      '--listen',
      `${host}:${port}`,
      '--password-file',
      pathOf('pool-password'),
    ];
    pools.set(
      port,
      spawn(process.execPath, [program, 'run-pool', ...args], { uid, gid, env, stdio: 'ignore' }),
    );
  };
  const end = async (child: ChildProcess | null | undefined): Promise<void> => {
    if (child?.kill('SIGTERM')) await once(child, 'exit');
  };
  const signalPgBouncer = (port: number, signal: NodeJS.Signals): void => {
    const pid = pools.get(port)?.pid;
    process.kill(Number(readFileOrEmpty(`/proc/${pid}/task/${pid}/children`)) || assert.fail(), signal);
  };
  /** It reaches the listeners only of the nodes in `reached`. */
  const startHaproxy = (reached: readonly RunNode[] = cluster.nodes): void => {
    const nodes = cluster.nodes.map((node) => ({
      name: node.name,
      server: { host, port: node.port },
      listener: { host, port: reached.includes(node) ? node.httpPort : 1, hasTls: false },
    }));
    const text = haproxyCfg({
      heading: [],
      bind: host,
      writePort,
      readPort,
      nodes,
      failoverMs: 3000,
      checkMs: 100,
    });
    haproxy = spawn('haproxy-13', ['-db', '-f', cluster.file('haproxy.cfg', text)], { stdio: 'ignore' });
  };
  const untilListed = (count: number): Promise<unknown> =>
    until(
      `each node lists ${count} pools`,
      async () => {
        for (const node of cluster.nodes) {
          const [{ text }] = await node.sql(`select current_setting('pg_keeper.pgbouncer') as text`);
          if (text.split('port=').length - 1 !== count) return false;
        }
        return true;
      },
      60_000,
      500,
    );
  const run = async (...args: readonly string[]) => {
    const { code, out, err } = await cluster.command(master, ...args);
    return { code, text: (out + err).replace(/\s+/g, ' ') };
  };
  const poolPages = (): readonly string[] =>
    readFileOrEmpty(pathOf('pages'))
      .split('\n')
      .filter((line) => /pool|PgBouncer/.test(line));
  const untilPage = (pattern: RegExp): Promise<unknown> =>
    until(`the pager has ${pattern}`, () => pattern.test(poolPages().join('\n')), 90_000, 200);
  const assertQuiet = async (): Promise<void> => {
    await delay(2 * pageDelayMs);
    assert.deepEqual(poolPages(), []);
    assert.doesNotMatch((await run('status')).text, /pool|PgBouncer/);
  };

  before(async () => {
    [first, second, writePort, readPort] = [
      await freePort(host),
      await freePort(host),
      await freePort(host),
      await freePort(host),
    ];
    await cluster.prepare(() => ({
      PGKEEPER_HBA_FILE: cluster.file('rules', 'host all postgres all trust\n'),
    }));
    cluster.file('pool-password', 'a pool\n');
    chmodSync(cluster.file('pages', ''), 0o666);
    writeFileSync(pathOf('pgbouncer'), '#!/bin/sh\nexec pgbouncer-13 "$@"\n', { mode: 0o755 });
    for (const node of cluster.nodes) startNode(node, [first, second]);
    await cluster.inService();
    [master] = cluster.nodes;
    await master.shows(/installed the role pgkeeper_pool/);
    startHaproxy();
  });

  after(async () => {
    await Promise.all([haproxy, ...pools.values()].map(end));
    await cluster.remove();
  });

  cluster.step('pools that are switched off or replaced page nobody', async () => {
    assert.doesNotMatch((await run('check')).text, /PgBouncer|no pool/);
    for (const port of [first, second]) startPool(port);
    await untilListed(2);
    cluster.file('started', '');
    await end(pools.get(first));
    await untilListed(1);
    startPool(first);
    await untilListed(2);
    // As the script of Compose does for POOLS=0.
    rmSync(pathOf('started'));
    for (const port of [first, second]) await end(pools.get(port));
    await assertQuiet();
    for (const port of [first, second]) startPool(port);
    await untilListed(2);
    cluster.file('started', '');
  });

  cluster.step('a killed pool pages, and check fails when the other one is frozen', async () => {
    signalPgBouncer(first, 'SIGKILL');
    await untilPage(new RegExp(`finding-lasts pool-fails .*PgBouncer ${host}:${first}: .*ECONNREFUSED`));
    const { text } = await run('check');
    assert.match(text, new RegExp(`PgBouncer ${host}:${first}: `));
    assert.doesNotMatch(text, /no pool accepts clients/);
    signalPgBouncer(second, 'SIGSTOP');
    try {
      await untilListed(0);
      await until(
        'status names it',
        async () => (await run('status')).text.includes(`PgBouncer ${host}:${second}: `),
        60_000,
        2000,
      );
      const checked = await run('check');
      assert.equal(checked.code, 1, checked.text);
      assert.match(checked.text, /no pool accepts clients/);
    } finally {
      signalPgBouncer(second, 'SIGCONT');
    }
    startPool(first);
    await untilPage(new RegExp(`finding-ended pool-fails .*:${first}`));
  });

  cluster.step('a pool that one node no longer names is scaled down', async () => {
    const [, , last] = cluster.nodes;
    await last.stop();
    startNode(last, [second]);
    await last.inService();
    await end(pools.get(first));
    await master.shows(new RegExp(`(does not reach the pool ${host}:${first}.*){2}`, 's'));
    await cluster.nodes[1].shows(new RegExp(`(does not reach the pool ${host}:${first}.*){2}`, 's'));
    await until(
      'status is quiet',
      async () => !/PgBouncer|list of pools/.test((await run('status')).text),
      10_000,
      1000,
    );
  });

  cluster.step('a master that stops hands over, although the proxy reaches no standby', async () => {
    await end(haproxy);
    startHaproxy([master]);
    await until(
      'status names both',
      async () => /(n[23] cannot be reached on.*){2}/.test((await run('status')).text),
      60_000,
      1000,
    );
    await master.stop();
    assert.match(master.lastLog, /handed over: n[23] is master/);
  });
});
