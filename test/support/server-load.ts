/** Puts the load of a production server on a test server: idle sessions and running queries. */
import assert from 'node:assert/strict';
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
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

const scripts = {
  idle: '\\sleep 600 s\n',
  queries: 'select count(*) from (select generate_series(1, 500000)) s;\n',
};

/** A process may have only 1,024 open files by default. */
const clientsPerProcess = 500;

/** Runs `during` while `clients` sessions of pgbench are on the server. They run on its host, so no cut ends them. */
export async function withLoad<T>(
  server: TestServer,
  kind: keyof typeof scripts,
  clients: number,
  during: () => Promise<T>,
): Promise<T> {
  const name = `load-${kind}`;
  const pgbench = join(server.installation.binDirectory, 'pgbench');
  const onHost = server.namespace === null ? [] : ['ip', 'netns', 'exec', server.namespace];
  const countSql = 'select count(*)::int as count from pg_stat_activity where application_name = $1';
  const children: ChildProcess[] = [];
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
      const child = spawn('taskset', ['--cpu-list', freeCores, ...onHost, pgbench, ...args], {
        stdio: ['pipe', 'ignore', 'ignore'],
      });
      children.push(child);
      child.stdin.end(scripts[kind]);
      const areOpen = async () => {
        assert.deepEqual(await server.poll(countSql, [name]), [{ count: open }]);
        return true;
      };
      await until(`${open} sessions are open`, areOpen, 90_000, 250);
    }
    return await during();
  } finally {
    for (const child of children) child.kill('SIGKILL');
  }
}
