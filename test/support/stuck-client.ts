/** A superuser's session whose client reads no answer, as if its host were lost. */
import type { Duplex } from 'node:stream';
import type { TestServer } from '../../src/testbed/server.js';
import { until } from '../../src/testbed/until.js';

/** Returns when the backend cannot send any more. The caller destroys the socket. */
export async function stuckClient(server: TestServer): Promise<Duplex> {
  const client = await server.connect();
  const { stream } = client.connection;
  stream.pause();
  client.query(`select repeat('x', 100000) from generate_series(1, 10000)`).catch(() => undefined);
  const waits = `select from pg_stat_activity where wait_event = 'ClientWrite'`;
  await until('the backend waits for its client', async () => (await server.query(waits)).length > 0);
  return stream;
}
