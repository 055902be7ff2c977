/** Every path of the HTTP listener, wired to its source. */
import type { DecisionTally } from '../../http/metrics/decision-tally.js';
import { metricsRoute } from '../../http/metrics/metrics-route.js';
import { roleChecks } from '../../http/role-checks.js';
import type { NodeSource, Routes } from '../../http/route.js';
import type { HostCondition } from '../../postgres/reports/host-notices.js';
import { serverFiguresReader } from '../../postgres/upkeep/server-figures.js';
import type { Settings } from '../../settings/settings.js';
import type { NodeAddress } from './any-node.js';
import { clusterRoutes } from './cluster-routes.js';
import { ClusterSnapshot } from './cluster-snapshot.js';
import { dashboardRoutes } from './dashboard/routes.js';

export { listen } from '../../http/listener.js';

export interface RouteSources extends NodeSource {
  readonly settings: () => Settings;
  readonly tally: DecisionTally;
  readonly hostConditions: () => readonly HostCondition[];
  /** The other registered nodes, those that answer first. */
  readonly otherNodes: () => readonly NodeAddress[];
}

export function routesOf(sources: RouteSources): Routes {
  const snapshot = new ClusterSnapshot(() => serversOf(sources));
  const figures = serverFiguresReader(() => sources.settings().ownConninfo);
  return new Map([
    ...roleChecks(sources),
    ...clusterRoutes(sources, snapshot, () => serversOf(sources)),
    ...dashboardRoutes(sources, snapshot, () => serversOf(sources)),
    ['/metrics', metricsRoute(sources, sources.tally, figures, sources.hostConditions)],
  ]);
}

/** The servers to read from, best first. The local one comes last while the worker has no session on it. */
function serversOf({ settings, view, otherNodes }: RouteSources): readonly NodeAddress[] {
  const local = { name: settings().nodeName, conninfo: settings().ownConninfo };
  return view().server === null ? [...otherNodes(), local] : [local, ...otherNodes()];
}
