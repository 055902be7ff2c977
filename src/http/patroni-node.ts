/** This node in the shape of Patroni's `GET /patroni`, which is also the body of every role check. */
import type { NodeView, ServerView } from '../core/node-view.js';

/** The release of Patroni whose answers these resemble. Tools choose their parser by this number. */
export const patroniVersion = '4.0.0';

export function isStreaming({ server }: NodeView): boolean {
  return server?.walReceiver?.status === 'streaming';
}

export function patroniNode(view: NodeView, clusterName: string, version: string): object {
  const { server } = view;
  return {
    state: server === null ? 'stopped' : 'running',
    role: view.isPrimary ? 'primary' : server?.inRecovery === false ? 'demoted' : 'replica',
    ...(server === null ? {} : serverFacts(server)),
    ...(isStreaming(view) ? { replication_state: 'streaming' } : {}),
    ...(view.sync === 'priority' ? { sync_standby: true } : {}),
    ...(view.sync === 'quorum' ? { quorum_standby: true } : {}),
    ...(view.isPaused ? { pause: true } : {}),
    patroni: { version: patroniVersion, scope: clusterName, name: view.name },
    pgkeeper: { version, state: view.state, epoch: view.epoch, master: view.master },
  };
}

function serverFacts(server: ServerView): object {
  return {
    timeline: server.timeline,
    postmaster_start_time: patroniTime(new Date(server.startedAt)),
    database_system_identifier: server.systemIdentifier,
    xlog: server.inRecovery
      ? {
          received_location: Number(server.received),
          replayed_location: Number(server.replayed),
          paused: server.replayPaused,
        }
      : { location: Number(server.received) },
  };
}

export function patroniTime(time: Date): string {
  return time.toISOString().replace('T', ' ').replace('Z', '000+00:00');
}
