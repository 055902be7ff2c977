/** Makes the shutdown of a server slow. */
import type { TestNode } from '../../src/testbed/cluster.js';

/** Stops one backend, which delays every shutdown. The returned function lets it go on. */
export async function holdBackend({ server }: TestNode): Promise<() => void> {
  const client = await server.connect();
  const pid = Number((await client.query('select pg_backend_pid() as pid')).rows[0].pid);
  process.kill(pid, 'SIGSTOP');
  return () => {
    try {
      process.kill(pid, 'SIGCONT');
    } catch {
      // It was killed with its server.
    }
    client.end().catch(() => undefined);
  };
}
