/** Applies --zone to a node that has joined without it, or with another one. It does that once for each start. */
import { withSession } from '../cluster/connection/session.js';
import { onMaster } from '../cluster/polls/on-master.js';
import { setZone } from '../cluster/requests/zones.js';
import { isRunning } from '../host/node/local-server.js';
import { queryRows } from '../postgres/registry/cluster-settings.js';
import { workerLogin } from '../process/worker-login.js';
import type { Run } from './context.js';
import type { PeriodicTask } from './tasks.js';

const zoneSql = `select n ->> 'zone' as zone from pgkeeper.cluster_state c, jsonb_array_elements(c.nodes) n
  where n ->> 'name' = $1`;

export function zoneTask({ options: { dataDirectory, name }, logger }: Run, zone: string): PeriodicTask {
  let isDone = false;
  return {
    topic: 'zone',
    fix: 'correct --zone, or remove the cause; this node tries again every 10 s',
    retryMs: 10_000,
    perform: async () => {
      if (isDone || !isRunning(dataDirectory)) return;
      const conninfo = workerLogin(dataDirectory);
      // A server that is starting has not failed to apply anything.
      const [stored] = await withSession(conninfo, ({ client }) =>
        queryRows<{ zone: string | null }>(client, zoneSql, [name]),
      ).catch(() => []);
      if (stored === undefined) return;
      if (stored.zone !== zone && (await onMaster(conninfo, ({ client }) => setZone(client, name, zone))))
        logger.info(`this node is in zone ${zone} now`);
      isDone = true;
    },
  };
}
