/** Waits for the states of a server that commands depend on. */
import type { TestServer } from '../../src/testbed/server.js';
import { until } from '../../src/testbed/until.js';

/** Reloads the configuration and the client rules. pg_reload_conf() alone only sends the signal. */
export async function reloadAndWait(server: TestServer): Promise<void> {
  const [sent] = await server.query<{ at: string }>('select now()::text as at, pg_reload_conf()');
  const sql = 'select where pg_conf_load_time() >= $1';
  await until(`${server.name} has reloaded`, async () => (await server.query(sql, [sent?.at])).length > 0);
}
