/** Puts the load of a production server on a test server: idle sessions, running queries and logins. */

import assert from 'node:assert/strict';
import { type ChildProcess, execFileSync, spawn, spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { serverProcesses } from '../../src/process/processes.js';
import type { TestNode } from '../../src/testbed/cluster.js';
import type { TestServer } from '../../src/testbed/server.js';
import { until } from '../../src/testbed/until.js';
import { guardsOf } from './guards.js';

const allowed = /^Cpus_allowed_list:\s+(\S+)/m.exec(readFileSync('/proc/self/status', 'utf8'))?.[1] ?? '0';
const [firstCore = 0, ...otherCores] = allowed.split(',').flatMap((range) => {
  const [from = 0, to = from] = range.split('-').map(Number);
  return Array.from({ length: to - from + 1 }, (_, i) => from + i);
});
const loadedCore = String(firstCore);
const freeCores = otherCores.join() || loadedCore;

/** Moves server, worker and guard of the loaded nodes to one core, and those of the others away from it. */
export function pinToCores(all: readonly TestNode[], loaded: readonly TestNode[]): void {
  for (const node of all) {
    const server = serverProcesses(node.server.dataDirectory).map(({ pid }) => pid);
    const cores = loaded.includes(node) ? loadedCore : freeCores;
    for (const pid of [node.worker.pid, ...guardsOf(node), ...server])
      spawnSync('taskset', ['--all-tasks', '--cpu-list', '--pid', cores, String(pid)]);
  }
}

/** Real-time priority for worker and guard stands in for the CPUWeight of their unit. It needs root. */
export function favourWorker(node: TestNode, isFavoured: boolean): void {
  const policy = isFavoured ? ['--rr', '--pid', '1'] : ['--other', '--pid', '0'];
  for (const pid of [node.worker.pid, ...guardsOf(node)])
    execFileSync('chrt', ['--all-tasks', '--reset-on-fork', ...policy, String(pid)]);
}

/** As the restore of `pg_dumpall --clean` does: each DROP DATABASE blocks logins for 5 s, and then fails. */
export async function blockLogins(server: TestServer, times: number): Promise<void> {
  for (let done = 0; done < times; done++)
    await assert.rejects(server.query('drop database postgres', [], 'postgres', 'template1'), {
      code: '55006',
    });
}

const scripts = {
  logins: 'select 1;\n',
  idle: '\\sleep 600 s\n',
  queries: 'select count(*) from (select generate_series(1, 500000)) s;\n',
};

/** A process may have only 1,024 open files by default. */
const clientsPerProcess = 1000;

async function startLoad(
  server: TestServer,
  kind: keyof typeof scripts,
  clients: number,
  children: ChildProcess[],
): Promise<void> {
  const name = 'load';
  const pgbench = join(server.installation.binDirectory, 'pgbench');
  const onHost = server.namespace === null ? [] : ['ip', 'netns', 'exec', server.namespace];
  const countSql = 'select count(*)::int as count from pg_stat_activity where application_name = $1';
  await until(
    'the last load has ended',
    async () => (await server.poll(countSql, [name]))[0]?.['count'] === 0,
    90_000,
    250,
  );
  // A master that stays under the load may take no further login in time.
  const counter = await server.connect();
  try {
    for (let open = 0; open < clients; ) {
      const more = Math.min(clientsPerProcess, clients - open);
      open += more;
      const args = [
        '-n',
        '-c',
        `${more}`,
        '-T',
        '600',
        '-f',
        '-',
        `${server.conninfo()} application_name=${name}`,
      ];
      // A thread of pgbench waits for each login, so every client needs its own.
      const reconnects = kind === 'logins' ? ['-C', '-j', `${more}`] : [];
      const child = spawn('taskset', ['--cpu-list', freeCores, ...onHost, pgbench, ...reconnects, ...args], {
        stdio: ['pipe', 'ignore', 'ignore'],
      });
      children.push(child);
      child.stdin.end(scripts[kind]);
      const areOpen = async () => {
        assert.deepEqual((await counter.query(countSql, [name])).rows, [{ count: open }]);
        return true;
      };
      if (kind !== 'logins') await until(`${open} sessions are open`, areOpen, 90_000, 250);
    }
  } finally {
    void counter.end().catch(() => undefined);
  }
}

/** Runs `during` with `clients` sessions of pgbench on each node. They run on its host, so no cut ends them. */
export async function withLoad<T>(
  nodes: readonly TestNode[],
  kind: keyof typeof scripts,
  clients: number,
  during: () => Promise<T>,
): Promise<T> {
  const children: ChildProcess[] = [];
  try {
    await Promise.all(nodes.map(({ server }) => startLoad(server, kind, clients, children)));
    return await during();
  } finally {
    for (const child of children) child.kill('SIGKILL');
  }
}
