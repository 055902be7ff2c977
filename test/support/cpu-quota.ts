/** Limits the CPU time of a node's server, worker and guard together, as a container's limit does. */
import { accessSync, constants, mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { serverProcesses } from '../../src/process/processes.js';
import { readFileOrEmpty } from '../../src/process/read-file-or-empty.js';
import type { TestNode } from '../../src/testbed/cluster.js';
import { until } from '../../src/testbed/until.js';
import { guardsOf } from './guards.js';

const [, ownPath = ''] = /^\d+:cpu(?:,cpuacct)?:(.*)$/m.exec(readFileOrEmpty('/proc/self/cgroup')) ?? [];
const parent = join('/sys/fs/cgroup/cpu', ownPath);

export function whyNoQuota(): string | null {
  try {
    accessSync(join(parent, 'cpu.cfs_quota_us'), constants.W_OK);
    return null;
  } catch {
    return 'a CPU quota needs root and cgroup v1';
  }
}

function move(pids: readonly unknown[], folder: string): void {
  for (const pid of pids.filter(Boolean))
    try {
      writeFileSync(join(folder, 'cgroup.procs'), String(pid));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
    }
}

/** A favoured worker and its guard stay outside the limit. */
export async function withQuota<T>(
  node: TestNode,
  cores: number,
  during: () => Promise<T>,
  isFavoured = false,
): Promise<T> {
  const folder = join(parent, `pgkeeper-quota-${process.pid}-${node.name}`);
  mkdirSync(folder);
  try {
    writeFileSync(join(folder, 'cpu.cfs_quota_us'), String(cores * 100_000));
    // Other programs on this machine must not take the quota away.
    writeFileSync(join(folder, 'cpu.shares'), String(20 * 1024));
    const server = serverProcesses(node.server.dataDirectory).map(({ pid }) => pid);
    move(isFavoured ? server : [...server, node.worker.pid, ...guardsOf(node)], folder);
    return await during();
  } finally {
    await until('the cgroup is removed', () => {
      move(readFileSync(join(folder, 'cgroup.procs'), 'utf8').split('\n'), parent);
      rmdirSync(folder);
      return true;
    });
  }
}

/** Each node gets a limit of its own. */
export function withQuotas<T>(
  nodes: readonly TestNode[],
  cores: number,
  during: () => Promise<T>,
): Promise<T> {
  const [first, ...others] = nodes;
  return first === undefined ? during() : withQuota(first, cores, () => withQuotas(others, cores, during));
}
