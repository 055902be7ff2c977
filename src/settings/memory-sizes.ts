/** The memory settings that suit a host whose only work is one server. Pure. */

import { parseSize } from '../text/setting-values.js';

/** It lies beside postgresql.conf. A setting from this file may differ between the nodes, because their hosts do. */
export const memoryFileName = 'pgkeeper.memory.conf';

type Values = Readonly<Record<string, string>>;

const megabyte = 2 ** 20;
/** Hosts of one type show slightly different amounts of memory. */
const tolerance = 1.1;

const within = (value: number, least: number, most: number): number => Math.min(Math.max(value, least), most);

export function memorySizes(memoryBytes: number, maxConnections: number): Values {
  const total = memoryBytes / megabyte;
  const sizes = {
    // PostgreSQL's manual starts with a quarter, and leaves the rest to the kernel's cache.
    shared_buffers: Math.max(total / 4, 16),
    // This only informs the planner. It counts both caches.
    effective_cache_size: Math.max((total * 3) / 4, 16),
    // Each of the three autovacuum workers may take this much.
    maintenance_work_mem: within(total / 16, 16, 1024),
    // Two sorts or hashes in every connection take another quarter. The least value is PostgreSQL's default.
    work_mem: within(total / 4 / (2 * maxConnections), 4, 64),
  };
  return Object.fromEntries(Object.entries(sizes).map(([name, size]) => [name, `${Math.floor(size)}MB`]));
}

/** The master's sizes, or the `own` one where the master's is too large. The result has only names of `own`, and sizes. */
export function fittedSizes(master: Values, own: Values): Values {
  const fitted = Object.entries(own).flatMap(([name, size]) => {
    const theirs = master[name];
    if (theirs === undefined) return [];
    const fits =
      /^\d+[kMG]B$/.test(theirs) && Number(parseSize(theirs)) <= Number(parseSize(size)) * tolerance;
    return [[name, fits ? theirs : size] as const];
  });
  return Object.fromEntries(fitted);
}

export function formatSizes(sizes: Values): string {
  return Object.entries(sizes)
    .map(([name, size]) => `${name} = ${size}`)
    .join(', ');
}
