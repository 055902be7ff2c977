/**
 * Keeps a file until this pool has first served, and while the master's worker has closed it. The chart's readiness probe
 * tests for that file, because the clients of a Service have only one address, and cannot move on by themselves.
 */

import { rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { KeptSession } from '../../postgres/client/kept-session.js';
import { areLookupsPaused, askConsole, type PoolDatabase } from '../../postgres/upkeep/pool-closure.js';
import { servingTest } from './first-session.js';

const everyMs = 2000;

/** `login` gives the console's conninfo with its password. Returns when `ended` is aborted. A console that does not answer leaves the pool to the probe's own test of the port. */
export async function markWhileClosed(port: number, login: () => string, ended: AbortSignal): Promise<void> {
  const file = join(tmpdir(), `pgkeeper-pool-${port}.closed`);
  const session = new KeptSession('pgkeeper run-pool', { adminConsole: true });
  const hasServed = servingTest(login);
  let isMarked = true;
  rmSync(file, { force: true });
  writeFileSync(file, '', { flag: 'wx' });
  while (await delay(everyMs, true, { signal: ended }).catch(() => false)) {
    const isPaused = await session
      .run(login(), everyMs, (client) => askConsole<PoolDatabase>(client, 'SHOW DATABASES'))
      .then(areLookupsPaused, () => false);
    const isClosed = isPaused || !(await hasServed());
    if (isClosed && !isMarked) writeFileSync(file, '', { flag: 'wx' });
    if (!isClosed && isMarked) rmSync(file, { force: true });
    isMarked = isClosed;
  }
  session.end();
  rmSync(file, { force: true });
}
