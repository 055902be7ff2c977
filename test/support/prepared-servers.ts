/**
 * Creates test servers by copying a cached data directory. initdb, the registry and base backups would take
 * most of a cluster's setup time, and other tests cover them. As a result, all these clusters share one
 * system identifier.
 */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { grantsFile } from '../../src/postgres/registry/grants.js';
import { migrationsFolder } from '../../src/postgres/registry/migrations-folder.js';
import type { PostgresInstallation } from '../../src/process/find-postgres.js';
import { type ClusterOptions, keeperRole, TestCluster } from '../../src/testbed/cluster.js';
import type { TestServer } from '../../src/testbed/server.js';

/** The cache is next to the compiled tests, so later runs reuse it. */
const kept = fileURLToPath(new URL('../../prepared', import.meta.url));

/** Settings that must not be lower on a standby than on the server that its data came from. */
const isBound =
  /^max_(connections|wal_senders|worker_processes|prepared_transactions|locks_per_transaction)$/;

/** Returns the `makeServers` option for a cluster, or nothing if its options rule out the cached copy. */
export function preparedServers(options: Partial<ClusterOptions> = {}): Pick<ClusterOptions, 'makeServers'> {
  const { release, tablespace, superuser, settings = {} } = options;
  const isPlain = release === undefined && tablespace === undefined && superuser === undefined;
  return isPlain && !Object.keys(settings).some((name) => isBound.test(name)) ? { makeServers } : {};
}

async function makeServers(cluster: TestCluster, names: readonly string[]): Promise<void> {
  const data = await preparedData(cluster.options.installation);
  const servers: TestServer[] = [];
  for (const name of names) servers.push((await cluster.addServer(name)).server);
  const [first, ...others] = servers;
  if (first === undefined) throw new Error('a cluster needs a node');
  for (const server of servers) copyFolder(data, server.dataDirectory);
  await first.writeSettings();
  for (const server of others) await server.becomeStandbyOf(first, keeperRole);
  await first.start();
  await Promise.all(others.map((server) => server.start()));
}

/** The data directory of a cleanly stopped server, with the registry installed and no node registered. */
async function preparedData(installation: PostgresInstallation): Promise<string> {
  const place = join(kept, `${installation.version}-${fingerprint(installation)}`);
  if (existsSync(place)) return place;
  const cluster = new TestCluster({ nodes: 1, installation, program: '' });
  try {
    const { server } = await cluster.addServer('prepared');
    await server.initialise();
    await server.start();
    await cluster.installRegistry(server);
    await server.stop();
    mkdirSync(kept, { recursive: true });
    const half = `${place}.${process.pid}`;
    copyFolder(server.dataDirectory, half);
    try {
      renameSync(half, place);
    } catch (error) {
      // Another test has filled the cache first.
      rmSync(half, { recursive: true, force: true });
      if (!existsSync(place)) throw error;
    }
    return place;
  } finally {
    await cluster.remove();
  }
}

/** A hash of the other inputs of the cached data: PostgreSQL's path, the grants and the migrations. */
function fingerprint({ binDirectory }: PostgresInstallation): string {
  const migrations = migrationsFolder();
  const hash = createHash('sha256').update(binDirectory).update(readFileSync(grantsFile()));
  for (const name of readdirSync(migrations).sort()) hash.update(readFileSync(join(migrations, name)));
  return hash.digest('hex').slice(0, 12);
}

/** Uses cp, because Node.js would not preserve the owners. */
function copyFolder(from: string, to: string): void {
  execFileSync('cp', ['-a', `${from}/.`, to]);
}
