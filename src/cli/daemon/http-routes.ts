/** Every path of the HTTP listener, wired to its source. */
import { patroniNode } from '../../http/patroni-node.js';
import { roleChecks } from '../../http/role-checks.js';
import { jsonAnswer, type NodeSource, type Routes } from '../../http/route.js';
import type { Settings } from '../../settings/settings.js';

export { listen } from '../../http/listener.js';

export interface RouteSources extends NodeSource {
  readonly settings: () => Settings;
}

export function routesOf(sources: RouteSources): Routes {
  const patroni = () => jsonAnswer(patroniNode(sources.view(), sources.clusterName(), sources.version));
  return new Map([...roleChecks(sources), ['/patroni', { isOpen: false, answer: patroni }]]);
}
