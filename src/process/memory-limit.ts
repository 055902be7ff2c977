/** How much memory a process may use: that of the host, or less by the limit of its cgroup or of a parent. */

import { totalmem } from 'node:os';
import { join, relative } from 'node:path';
import { readFileOrEmpty } from './read-file-or-empty.js';

type Read = (path: string) => string;

export function usableMemory(pid: number | 'self', read: Read = readFileOrEmpty): number {
  const limits = cgroupFolders(pid, read).flatMap((folder) => [
    ...['memory.max', 'memory.high', 'memory.limit_in_bytes'].map((name) => read(join(folder, name))),
    // Version 1 also shows the limit of the parents that a container cannot see.
    /^hierarchical_memory_limit (\d+)$/m.exec(read(join(folder, 'memory.stat')))?.[1] ?? '',
  ]);
  return Math.min(totalmem(), ...limits.map(Number).filter((bytes) => bytes > 0));
}

/** The folders of the process's cgroup and of its parents, in version 2 and in the memory hierarchy of version 1. */
function cgroupFolders(pid: number | 'self', read: Read): readonly string[] {
  const groups = read(`/proc/${pid}/cgroup`);
  return read('/proc/self/mountinfo')
    .split('\n')
    .flatMap((line) => {
      const [own = '', ofFileSystem = ''] = line.split(' - ');
      const [, , , root = '/', mountPoint = ''] = own.split(' ');
      const [type, , options = ''] = ofFileSystem.split(' ');
      if (type !== 'cgroup2' && !(type === 'cgroup' && options.split(',').includes('memory'))) return [];
      const pattern = type === 'cgroup2' ? /^0::(\/.*)$/m : /^\d+:(?:\w+,)*memory(?:,\w+)*:(\/.*)$/m;
      const path = pattern.exec(groups)?.[1];
      const parts = path === undefined ? [] : relative(root, path).split('/').filter(Boolean);
      if (path === undefined || parts.includes('..')) return [];
      return [mountPoint, ...parts.map((_, i) => join(mountPoint, ...parts.slice(0, i + 1)))];
    });
}
