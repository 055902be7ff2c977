/** A logical slot on a standby. With one, every build of PostgreSQL 19 waits for its processes at a promotion (P48). */
import type { TestServer } from '../../src/testbed/server.js';
import { until } from '../../src/testbed/until.js';

/** The master must have a logical slot already. The standby's slot needs a record of its running transactions. */
export async function createLogicalSlot(standby: TestServer, master: TestServer): Promise<void> {
  let isOver = false;
  const created = standby
    .query(`select pg_create_logical_replication_slot('on_standby', 'pgoutput')`)
    .finally(() => {
      isOver = true;
    });
  const logged = until(
    'the standby has made its slot',
    async () => {
      await master.query('select pg_log_standby_snapshot()');
      return isOver;
    },
    30_000,
    300,
  );
  await Promise.all([created, logged]);
}
