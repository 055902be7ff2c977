/** The HTTP paths that read from servers, and /config. Requests for the same path share one read. */

import { setTimeout as delay } from 'node:timers/promises';
import type { ClusterPoll } from '../../cluster/polls/cluster-poll.js';
import { statusOf } from '../../diagnosis/status.js';
import { patroniConfig, patroniNode } from '../../http/patroni-node.js';
import {
  type Answer,
  jsonAnswer,
  patroniAnswer,
  type Route,
  type Routes,
  textAnswer,
} from '../../http/route.js';
import { sharedRead } from '../../http/shared-read.js';
import { readHistory } from '../../postgres/registry/history.js';
import { readServerDetails } from '../../postgres/upkeep/server-details.js';
import { type NodeAddress, readFromAny, readTimeoutMs } from './any-node.js';
import { type ClusterSnapshot, snapshotKeepMs } from './cluster-snapshot.js';
import { patroniCluster } from './patroni-cluster.js';
import { patroniHistory } from './patroni-history.js';
import type { RouteSources } from './route-sources.js';

/** /patroni waits this long for the local server, and then answers without the details. */
const detailsMs = 1000;

export function clusterRoutes(
  sources: RouteSources,
  snapshot: ClusterSnapshot,
  servers: () => readonly NodeAddress[],
): Routes {
  const config = () => {
    const { keepaliveTimeMs, keepaliveCount } = sources.settings();
    return patroniAnswer(patroniConfig(sources.view(), keepaliveTimeMs, keepaliveCount));
  };
  return new Map([
    ['/status', snapshotRoute(snapshot, (cluster) => jsonAnswer(statusOf(cluster)))],
    [
      '/cluster',
      snapshotRoute(snapshot, (cluster) => patroniAnswer(patroniCluster(cluster, sources.clusterName()))),
    ],
    ['/patroni', nodeRoute(sources)],
    ['/history', { isOpen: false, answer: sharedRead(() => historyAnswer(servers()), snapshotKeepMs) }],
    ['/config', { isOpen: false, answer: config }],
  ]);
}

function snapshotRoute(snapshot: ClusterSnapshot, answerOf: (cluster: ClusterPoll) => Answer): Route {
  return {
    isOpen: false,
    answer: snapshot.shaped((latest) =>
      latest.kind === 'none' ? textAnswer(503, latest.reason) : answerOf(latest.cluster),
    ),
  };
}

function nodeRoute({ view, settings, clusterName, version }: RouteSources): Route {
  const details = sharedRead(() => {
    const local = { name: settings().nodeName, conninfo: settings().ownConninfo };
    return readFromAny([local], ({ client }) => readServerDetails(client, detailsMs));
  }, snapshotKeepMs);
  return {
    isOpen: false,
    answer: async () => {
      const read = view().server === null ? null : await Promise.race([details(), delay(detailsMs, null)]);
      return patroniAnswer(
        patroniNode(view(), clusterName(), version, read?.kind === 'read' ? read.value : null),
      );
    },
  };
}

async function historyAnswer(servers: readonly NodeAddress[]): Promise<Answer> {
  const read = await readFromAny(servers, ({ client }) => readHistory(client, { timeoutMs: readTimeoutMs }));
  if (read.kind === 'failed') return textAnswer(503, read.reason);
  const history = read.value;
  return history.kind === 'history'
    ? patroniAnswer(patroniHistory(history.changes))
    : textAnswer(503, history.message);
}
