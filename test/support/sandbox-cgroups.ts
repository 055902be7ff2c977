/** A child of this process's cgroup in every hierarchy of cgroup v1. A container engine sees it as the root. */
import { existsSync, mkdirSync, readdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

export interface Cgroup {
  /** Where the hierarchy is mounted. */
  readonly mountPoint: string;
  /** The options of mount(8) for the hierarchy. */
  readonly mountOptions: string;
  readonly folder: string;
}

export function createCgroups(name: string): readonly Cgroup[] {
  if (existsSync('/sys/fs/cgroup/cgroup.controllers'))
    throw new Error('the container tests need cgroup v1, and this machine has only cgroup v2');
  const lines = readFileSync('/proc/self/cgroup', 'utf8').trim().split('\n');
  return lines.flatMap((line) => {
    const [, controllers = '', path = ''] = line.split(':');
    const mountPoint = join('/sys/fs/cgroup', controllers.replace('name=', '') || 'unified');
    if (!existsSync(mountPoint)) return [];
    const folder = join(mountPoint, path, name);
    mkdirSync(folder);
    // A cpuset takes no process until it has processors and memory.
    if (controllers === 'cpuset')
      for (const file of ['cpuset.cpus', 'cpuset.mems'])
        writeFileSync(join(folder, file), readFileSync(join(folder, '..', file)));
    // By default, the whole sandbox would get as much CPU time as one process outside it.
    if (controllers.split(',').includes('cpu')) writeFileSync(join(folder, 'cpu.shares'), String(20 * 1024));
    const options = controllers.startsWith('name=') ? `none,${controllers}` : controllers;
    return [{ mountPoint, folder, mountOptions: options === '' ? '-t cgroup2' : `-t cgroup -o ${options}` }];
  });
}

/** The cgroup and all below it, each child before its parent. */
function deepestFirst(folder: string): readonly string[] {
  const children = readdirSync(folder, { withFileTypes: true }).filter((entry) => entry.isDirectory());
  return [...children.flatMap(({ name }) => deepestFirst(join(folder, name))), folder];
}

/** Waits for the killed processes of the cgroups to exit, and removes the cgroups. */
export function removeCgroups(cgroups: readonly Cgroup[]): void {
  const deadline = performance.now() + 15_000;
  for (;;) {
    try {
      const folders = cgroups
        .map(({ folder }) => folder)
        .filter(existsSync)
        .flatMap(deepestFirst);
      // A process of a paused container does not die while it is frozen.
      for (const state of folders.map((folder) => join(folder, 'freezer.state')).filter(existsSync))
        writeFileSync(state, 'THAWED');
      for (const folder of folders) rmdirSync(folder);
      return;
    } catch (error) {
      if (performance.now() > deadline) throw error;
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 100);
    }
  }
}
