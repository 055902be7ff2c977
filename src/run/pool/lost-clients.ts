/** Does for the PgBouncer of `run-pool` what a worker does for the pool on its host: see `proxy/files/lost-clients.ts`. */
import { setTimeout as delay } from 'node:timers/promises';
import { UnansweredSockets } from '../../process/unanswered-sockets.js';
import { dropLostPoolClients } from '../../proxy/files/lost-clients.js';

const everyMs = 2000;

/** `login` gives the console's conninfo with its password. Returns when `ended` is aborted. */
export async function dropLostClients(port: number, login: () => string, ended: AbortSignal): Promise<void> {
  const sockets = new UnansweredSockets();
  while (await delay(everyMs, true, { signal: ended }).catch(() => false)) {
    const ofPool = (await sockets.poll()).filter((socket) => socket.port === port);
    // The nodes report a console that does not answer.
    const hosts = ofPool.length === 0 ? [] : await dropLostPoolClients(login(), ofPool).catch(() => []);
    if (hosts.length > 0)
      console.error(
        `pgkeeper: dropped the clients of a host that no longer answers: ${[...new Set(hosts)].join(', ')}`,
      );
  }
}
