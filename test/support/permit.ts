/** Fixtures for a master with a permit. */
import assert from 'node:assert/strict';
import type { PermitState } from '../../src/core/model/permit.js';
import type { TestServer } from '../../src/testbed/server.js';
import { until } from '../../src/testbed/until.js';

export async function permitOf(server: TestServer): Promise<PermitState> {
  return (await server.poll(`select current_setting('pg_keeper.permit_state')::json as permit`))[0]?.[
    'permit'
  ];
}

export function untilPermit(server: TestServer, state: PermitState['state']): Promise<PermitState> {
  return until(
    `the permit of ${server.name} is ${state}`,
    async () => {
      const permit = await permitOf(server);
      assert.equal(permit.state, state);
      return (state !== 'ready' || permit.watcher > 0) && permit;
    },
    60_000,
    100,
  );
}

/** Waits until the worker has seen its permit in a poll, and so has told its guard. */
export async function untilSpared(server: TestServer): Promise<void> {
  await untilPermit(server, 'ready');
  const sql = `select from pg_stat_activity a, pg_stat_activity w where w.backend_type = 'pgkeeper watcher'
    and a.application_name like 'pgk master:%' and a.state_change > greatest(w.backend_start, $1) + interval '1.5 s'`;
  const since = new Date();
  await until(
    'the worker has polled again',
    async () => (await server.poll(sql, [since])).length > 0,
    30_000,
    200,
  );
}

/** The master keeps its postmaster, a session and unlogged rows through `disturb`, which must end its fault. */
export async function assertStays(server: TestServer, disturb: () => Promise<unknown>): Promise<void> {
  await untilSpared(server);
  const session = await server.connect();
  const sql = 'select pg_postmaster_start_time(), pg_backend_pid(), count(*) from unlogged_rows';
  try {
    await session.query(
      'create unlogged table if not exists unlogged_rows (); insert into unlogged_rows default values',
    );
    const { rows } = await session.query(sql);
    await disturb();
    await session.query('select');
    await untilPermit(server, 'ready');
    assert.deepEqual((await session.query(sql)).rows, rows);
    await session.query('truncate unlogged_rows');
  } finally {
    await session.end().catch(() => undefined);
  }
}
