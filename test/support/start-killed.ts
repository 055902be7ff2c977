/**
 * Starts a killed server. Removes its lock files first, because the pid of an unreaped postmaster still looks
 * alive.
 */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import type { TestServer } from '../../src/testbed/server.js';
import { until } from '../../src/testbed/until.js';

export async function startKilled(server: TestServer): Promise<void> {
  await until('the killed server has exited', () => !server.isRunning());
  rmSync(join(server.dataDirectory, 'postmaster.pid'), { force: true });
  rmSync(join(server.folder, `.s.PGSQL.${server.port}.lock`), { force: true });
  await server.start();
}
