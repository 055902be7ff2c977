/** This node in the shape of Patroni's `GET /patroni`, which is also the body of every role check. */

import type { NodeView, ServerView } from '../core/node-view.js';
import { parseState } from '../text/worker-state.js';

/** The release of Patroni whose answers these resemble. Tools choose their parser by this number. */
export const patroniVersion = '4.0.0';

export function isStreaming({ server }: NodeView): boolean {
  return server?.walReceiver?.status === 'streaming';
}

/** What only SQL can tell. Role checks do without it. */
export interface NodeDetails {
  readonly server_version: number;
  readonly pending_restart: boolean;
  readonly replayed_at: Date | null;
  readonly replication: readonly object[] | null;
}

/** As far as this node knows, no master holds the lease. A fenced node or one in maintenance does not say. */
export function isUnlocked({ name, master, state, leaseLeftMs }: NodeView): boolean {
  if (master === null || master === name) return leaseLeftMs === 0;
  const { role, isSettled } = parseState(state);
  return role === 'standby' && !isSettled;
}

export function patroniNode(
  view: NodeView,
  clusterName: string,
  version: string,
  details: NodeDetails | null = null,
): object {
  const { server } = view;
  return {
    state: server === null ? 'stopped' : 'running',
    ...(server === null ? {} : { postmaster_start_time: patroniTime(new Date(server.startedAt)) }),
    role: view.isPrimary ? 'primary' : server?.inRecovery === false ? 'demoted' : 'replica',
    ...(server === null ? {} : serverFacts(server, details)),
    ...(isStreaming(view) ? { replication_state: 'streaming' } : {}),
    ...(view.sync === 'priority' ? { sync_standby: true } : {}),
    ...(view.sync === 'quorum' ? { quorum_standby: true } : {}),
    ...(view.isPaused ? { pause: true } : {}),
    ...(isUnlocked(view) ? { cluster_unlocked: true } : {}),
    patroni: { version: patroniVersion, scope: clusterName, name: view.name },
    pgkeeper: { version, state: view.state, epoch: view.epoch, master: view.master },
  };
}

/** Patroni's cluster-wide settings, as far as pgkeeper has their like. Durations are in seconds. */
export function patroniConfig(view: NodeView, keepaliveTimeMs: number, keepaliveCount: number): object {
  const { wished } = view.syncSet;
  return {
    ttl: (keepaliveTimeMs * keepaliveCount) / 1000,
    loop_wait: keepaliveTimeMs / 1000,
    synchronous_mode: wished > 0,
    ...(wished > 0 ? { synchronous_node_count: wished } : {}),
    ...(view.isPaused ? { pause: true } : {}),
  };
}

function serverFacts(server: ServerView, details: NodeDetails | null): object {
  return {
    ...(details === null ? {} : { server_version: details.server_version }),
    ...(details?.pending_restart ? { pending_restart: true } : {}),
    ...(details?.replication ? { replication: details.replication } : {}),
    timeline: server.timeline,
    database_system_identifier: server.systemIdentifier,
    xlog: server.inRecovery
      ? {
          received_location: Number(server.received),
          replayed_location: Number(server.replayed),
          ...(details?.replayed_at ? { replayed_timestamp: patroniTime(details.replayed_at) } : {}),
          paused: server.replayPaused,
        }
      : { location: Number(server.received) },
  };
}

export function patroniTime(time: Date): string {
  return time.toISOString().replace('T', ' ').replace('Z', '000+00:00');
}
