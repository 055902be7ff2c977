/** Every path of the HTTP listener, wired to its source. */

import { metricsRoute } from '../../http/metrics/metrics-route.js';
import { forOwnCluster } from '../../http/own-cluster.js';
import { roleChecks } from '../../http/role-checks.js';
import type { Routes } from '../../http/route.js';
import { serverFiguresReader } from '../../postgres/upkeep/server-figures.js';
import { nodeListPath } from '../../proxy/connect/node-list.js';
import { nodeListRoute, poolRoute } from '../../proxy/connect/routes.js';
import type { NodeAddress } from './any-node.js';
import { clusterRoutes } from './cluster-routes.js';
import { ClusterSnapshot } from './cluster-snapshot.js';
import { dashboardRoutes } from './dashboard/routes.js';
import { inServiceRoute } from './in-service.js';
import type { RouteSources } from './route-sources.js';

export { listen } from '../../http/listener.js';

export function createRoutes(sources: RouteSources): Routes {
  const snapshot = new ClusterSnapshot(() => serversOf(sources));
  const figures = serverFiguresReader(() => sources.settings().ownConninfo);
  return new Map([
    ...[...roleChecks(sources), ['/pool', poolRoute(sources.poolTakesClients)] as const].map(
      ([path, route]) => [path, forOwnCluster(sources, route)] as const,
    ),
    [nodeListPath, nodeListRoute({ ...sources, poll: snapshot.latest })],
    ...clusterRoutes(sources, snapshot, () => serversOf(sources)),
    ...dashboardRoutes(sources, snapshot, () => serversOf(sources)),
    ['/in-service', inServiceRoute(sources)],
    [
      '/metrics',
      metricsRoute(
        sources,
        sources.tally,
        figures,
        sources.hostConditions,
        sources.logins,
        sources.backup,
        sources.findings,
      ),
    ],
  ]);
}

/** The servers to read from, best first. The local one comes last while the worker has no session on it. */
function serversOf({ settings, view, otherNodes }: RouteSources): readonly NodeAddress[] {
  const local = { name: settings().nodeName, conninfo: settings().ownConninfo };
  return view().server === null ? [...otherNodes(), local] : [local, ...otherNodes()];
}
