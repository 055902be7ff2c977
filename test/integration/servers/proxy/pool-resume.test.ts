/** The worker's RESUME to a real PgBouncer that is stopped, replaced, hidden or silent. */

import assert from 'node:assert/strict';
import { connect, createServer } from 'node:net';
import { pipeline } from 'node:stream';
import { describe, type TestContext, test } from 'node:test';
import type { KeeperEvent } from '../../../../src/core/model/events.js';
import { examineConsole } from '../../../../src/postgres/upkeep/pool-console.js';
import { poolRole } from '../../../../src/postgres/upkeep/pool-login.js';
import { PgBouncerPools } from '../../../../src/postgres/upkeep/pools.js';
import { freePort } from '../../../../src/testbed/free-port.js';
import { until } from '../../../../src/testbed/until.js';
import { TestPgBouncer } from '../../../support/pgbouncer.js';
import { whyMissing } from '../../../support/shipped-config.js';

/** The admin console needs no server. */
const noServer = { host: '127.0.0.1', port: 1 };

async function startPool(context: TestContext): Promise<TestPgBouncer> {
  const pool = await TestPgBouncer.create();
  context.after(() => pool.remove());
  await pool.start(noServer);
  return pool;
}

const consoleOf = (pool: TestPgBouncer): string => `${pool.console} dbname=pgbouncer`;

function workerOf(consoles: readonly string[]) {
  const events: KeeperEvent[] = [];
  const timeouts = { toldAfterMs: 100, askedEveryMs: 300 };
  const pools = new PgBouncerPools({ nodeName: 'n1', consoles: () => consoles, timeouts }, (event) =>
    events.push(event),
  );
  const next = (): Promise<KeeperEvent> => until('the pools have answered', () => events.shift() ?? null);
  const resume = (): Promise<KeeperEvent> => {
    pools.resume();
    return next();
  };
  return { pools, next, resume };
}

const resumed = (count: number, named: number): KeeperEvent => ({
  kind: 'pools-resumed',
  ok: true,
  detail: '',
  resumed: count,
  named,
});

describe('RESUME', { concurrency: false, skip: whyMissing('pgbouncer') ?? false }, () => {
  test('does not fail for a pool that was stopped, or whose name does not exist', async (context) => {
    const [running, stopped] = [await startPool(context), await startPool(context)];
    for (const pool of [running, stopped]) await pool.command('PAUSE');
    await stopped.stop();
    // The resolver rejects so long a label without asking a name server.
    const unknown = `host=${'x'.repeat(64)}.invalid port=6432 user=pgkeeper dbname=pgbouncer`;
    assert.match((await examineConsole(unknown, 'test')) ?? '', /ENOTFOUND/);
    const { resume } = workerOf([consoleOf(running), consoleOf(stopped), unknown]);
    assert.deepEqual(await resume(), resumed(1, 3));
    assert.equal(await running.isPaused(), false);
  });

  test('reaches a paused pool whose port has refused connections for a while', async (context) => {
    const pool = await startPool(context);
    await pool.command('PAUSE');
    const port = await freePort('127.0.0.1');
    const { resume, next } = workerOf([`${consoleOf(pool)} port=${port}`]);
    assert.deepEqual(await resume(), resumed(0, 1));
    const forwarder = createServer((socket) =>
      pipeline(socket, connect(pool.port, '127.0.0.1'), socket, () => undefined),
    );
    context.after(() => forwarder.close());
    forwarder.listen(port, '127.0.0.1');
    assert.deepEqual(await next(), resumed(1, 1));
    assert.equal(await pool.isPaused(), false);
  });

  test('fails for a silent pool, and is repeated until that pool answers', async (context) => {
    const pool = await startPool(context);
    await pool.command('PAUSE');
    pool.signal('SIGSTOP');
    const { resume, next } = workerOf([consoleOf(pool)]);
    const failed = await resume();
    assert.ok(failed.kind === 'pools-resumed' && !failed.ok);
    assert.match(failed.detail, /^PgBouncer 127\.0\.0\.1:\d+: .*timeout/);
    pool.signal('SIGCONT');
    assert.deepEqual(await next(), resumed(1, 1));
    assert.equal(await pool.isPaused(), false);
  });
});

describe('the target of a switchover', { concurrency: false, skip: whyMissing('pgbouncer') ?? false }, () => {
  const untilSessions = (pool: TestPgBouncer, count: number): Promise<unknown> =>
    until(`the console has ${count} sessions of the worker`, async () => {
      const clients = await pool.command('SHOW CLIENTS');
      return clients.filter(({ user }) => user === poolRole).length === count;
    });

  async function prepared(context: TestContext) {
    const pool = await startPool(context);
    const worker = workerOf([`${consoleOf(pool)} user=${poolRole}`]);
    worker.pools.expectResume(1);
    await untilSessions(pool, 1);
    return { pool, ...worker };
  }

  test('resumes without a new login, and then leaves the console', async (context) => {
    const { pool, pools, resume } = await prepared(context);
    await pool.command('PAUSE');
    pools.expectResume(1);
    assert.deepEqual(await resume(), resumed(1, 1));
    pools.expectResume(1);
    await untilSessions(pool, 0);
    assert.equal(await pool.isPaused(), false);
    assert.equal(pool.log().match(new RegExp(`login attempt: .*user=${poolRole}`, 'g'))?.length, 1);
  });

  test('logs in again if the pool was restarted meanwhile', async (context) => {
    const { pool, resume } = await prepared(context);
    await pool.stop();
    await pool.start(noServer);
    await pool.command('PAUSE');
    assert.deepEqual(await resume(), resumed(1, 1));
    assert.equal(await pool.isPaused(), false);
  });

  test('leaves the console and its pause alone if the switchover fails', async (context) => {
    const { pool, pools } = await prepared(context);
    await pool.command('PAUSE');
    pools.expectResume(null);
    await untilSessions(pool, 0);
    assert.equal(await pool.isPaused(), true);
  });
});
