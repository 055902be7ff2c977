/** What `init` and `join` derive from their host: the node's name, and the memory settings. */
import assert from 'node:assert/strict';
import { totalmem } from 'node:os';
import { test } from 'node:test';
import { driftingNames } from '../../../src/cluster/diagnosis/prerequisites/drift.js';
import { shortHostName } from '../../../src/host/machine/default-name.js';
import { usableMemory } from '../../../src/process/memory-limit.js';
import { fittedSizes, memorySizes } from '../../../src/settings/memory-sizes.js';

const [megabyte, gigabyte] = [2 ** 20, 2 ** 30];

test('the default name is the short host name, unless every host could have that', () => {
  assert.equal(shortHostName('db-1.example.com'), 'db-1');
  for (const name of ['localhost', 'LOCALHOST.localdomain', 'localhost6', '(none)', '', '10.0.0.1'])
    assert.equal(shortHostName(name), null, name);
});

test('the sizes follow the memory and the connections, within bounds', () => {
  const sizesOf = (bytes: number, connections = 100): string =>
    Object.values(memorySizes(bytes, connections)).join();
  assert.equal(sizesOf(8 * gigabyte), '2048MB,6144MB,512MB,10MB');
  assert.equal(sizesOf(8 * gigabyte, 1000), '2048MB,6144MB,512MB,4MB');
  assert.equal(sizesOf(256 * gigabyte), '65536MB,196608MB,1024MB,64MB');
  assert.equal(sizesOf(128 * megabyte), '32MB,96MB,16MB,4MB');
});

test("only a smaller host lowers the master's sizes, and it takes nothing but sizes", () => {
  const master = memorySizes(8 * gigabyte, 100);
  for (const bytes of [7.9 * gigabyte, 64 * gigabyte])
    assert.equal(fittedSizes(master, memorySizes(bytes, 100))['shared_buffers'], '2048MB');
  const small = memorySizes(gigabyte, 100);
  assert.deepEqual(fittedSizes(master, small), small);
  assert.deepEqual(fittedSizes({ work_mem: 'much', archive_command: 'x' }, small), { work_mem: '4MB' });
});

function memoryWith(mount: string, cgroup: string, files: Readonly<Record<string, number | string>>): number {
  const all: typeof files = { '/proc/self/mountinfo': `${mount}\n`, '/proc/7/cgroup': cgroup, ...files };
  return usableMemory(7, (path) => `${all[path] ?? ''}\n`);
}

test('the lowest limit of a cgroup and its parents counts, in version 2', () => {
  const mount = '30 24 0:26 / /cg rw shared:4 - cgroup2 cgroup2 rw';
  const files = { '/cg/a/b/memory.max': 'max', '/cg/c/memory.max': 1 };
  assert.equal(memoryWith(mount, '0::/a/b', files), totalmem());
  assert.equal(memoryWith(mount, '0::/a/b', { ...files, '/cg/a/memory.max': 5000 }), 5000);
  assert.equal(memoryWith(mount, '0::/a/b', { '/cg/a/memory.max': 5000, '/cg/a/b/memory.high': 4000 }), 4000);
  assert.equal(memoryWith(mount, '0::/', { '/cg/memory.max': 3000 }), 3000);
});

test('in version 1, the limits count also where a container sees only its own cgroup', () => {
  const mountOf = (root: string): string => `40 36 0:36 ${root} /cg rw - cgroup cgroup rw,memory`;
  const cgroup = '5:cpu:/c\n4:memory:/a/b\n0::/';
  const own = { '/cg/a/b/memory.limit_in_bytes': '9223372036854771712' };
  assert.equal(memoryWith(mountOf('/'), cgroup, own), totalmem());
  assert.equal(memoryWith(mountOf('/'), cgroup, { ...own, '/cg/a/memory.limit_in_bytes': 5000 }), 5000);
  const stat = { '/cg/memory.stat': 'cache 1\nhierarchical_memory_limit 4000' };
  assert.equal(memoryWith(mountOf('/a/b'), cgroup, stat), 4000);
});

test('values that were sized for each host are no drift, but a value of the user beside them is', () => {
  const server = (value: string, isSized: boolean) => ({
    name: value,
    valuesInForce: { work_mem: { value, unit: 'kB', isConfigured: true, isSized } },
  });
  assert.deepEqual(driftingNames([server('8192', true), server('4096', true)]), []);
  assert.deepEqual(driftingNames([server('8192', true), server('4096', false)]), ['work_mem']);
});
