/** Every path of the HTTP listener, wired to its source. */
import { roleChecks } from '../../http/role-checks.js';
import type { NodeSource, Routes } from '../../http/route.js';
import type { Settings } from '../../settings/settings.js';
import type { NodeAddress } from './any-node.js';
import { clusterRoutes } from './cluster-routes.js';
import { ClusterSnapshot } from './cluster-snapshot.js';

export { listen } from '../../http/listener.js';

export interface RouteSources extends NodeSource {
  readonly settings: () => Settings;
  /** The other registered nodes, those that answer first. */
  readonly otherNodes: () => readonly NodeAddress[];
}

export function routesOf(sources: RouteSources): Routes {
  const snapshot = new ClusterSnapshot(() => serversOf(sources));
  return new Map([...roleChecks(sources), ...clusterRoutes(sources, snapshot, () => serversOf(sources))]);
}

/** The servers to read from, best first. The local one comes last while the worker has no session on it. */
function serversOf({ settings, view, otherNodes }: RouteSources): readonly NodeAddress[] {
  const local = { name: settings().nodeName, conninfo: settings().ownConninfo };
  return view().server === null ? [...otherNodes(), local] : [local, ...otherNodes()];
}
