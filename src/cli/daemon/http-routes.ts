/** Every path of the HTTP listener, wired to its source. */
import { patroniNode } from '../../http/patroni-node.js';
import { roleChecks } from '../../http/role-checks.js';
import { jsonAnswer, type NodeSource, type Route, type Routes, textAnswer } from '../../http/route.js';
import type { Settings } from '../../settings/settings.js';
import type { ClusterPoll } from '../cluster/cluster-poll.js';
import { statusOf } from '../commands/status.js';
import type { NodeAddress } from './any-node.js';
import { ClusterSnapshot } from './cluster-snapshot.js';

export { listen } from '../../http/listener.js';

export interface RouteSources extends NodeSource {
  readonly settings: () => Settings;
  /** The other registered nodes, those that answer first. */
  readonly otherNodes: () => readonly NodeAddress[];
}

export function routesOf(sources: RouteSources): Routes {
  const snapshot = new ClusterSnapshot(() => serversOf(sources));
  const patroni = () => jsonAnswer(patroniNode(sources.view(), sources.clusterName(), sources.version));
  return new Map([
    ...roleChecks(sources),
    ['/patroni', { isOpen: false, answer: patroni }],
    ['/status', clusterRoute(snapshot, statusOf)],
  ]);
}

/** The servers to read from, best first. The local one comes last while the worker has no session on it. */
function serversOf({ settings, view, otherNodes }: RouteSources): readonly NodeAddress[] {
  const local = { name: settings().nodeName, conninfo: settings().ownConninfo };
  return view().server === null ? [...otherNodes(), local] : [local, ...otherNodes()];
}

function clusterRoute(snapshot: ClusterSnapshot, shape: (cluster: ClusterPoll) => unknown): Route {
  return {
    isOpen: false,
    answer: async () => {
      const latest = await snapshot.latest();
      return latest.kind === 'polled' ? jsonAnswer(shape(latest.cluster)) : textAnswer(503, latest.reason);
    },
  };
}
