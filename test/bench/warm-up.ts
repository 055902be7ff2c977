/** Brings a cluster into the same state before each fault, with workers or without. */
import { setTimeout as delay } from 'node:timers/promises';
import type { TestCluster } from '../../src/testbed/cluster.js';
import type { TestServer } from '../../src/testbed/server.js';
import { until } from '../../src/testbed/until.js';
import type { Writer } from '../../src/testbed/writer.js';
import type { Site } from './site.js';

/** How long the client writes before each fault. */
export const writingMs = 1000;

/** Returns a client that is writing to `master`. */
export async function warmUp(site: Site, cluster: TestCluster, master: TestServer): Promise<Writer> {
  // A re-pointed standby streams its current WAL segment again from the start. Without a new segment, the time
  // would depend on how full it happens to be.
  await master.query('select pg_switch_wal()');
  const writer = site.startWriter(cluster);
  await delay(writingMs);
  await until('the client writes', () => writer.acknowledged.length > 0);
  return writer;
}
