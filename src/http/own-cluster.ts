/** Lets a proxy tell its cluster from another one that has got the address of a lost node. */
import { isDrill, type Registry } from '../core/model/types.js';
import { type NodeSource, type Route, textAnswer, withHeader } from './route.js';

/** Other programs ignore the parameter, so a proxy must insist on this header. */
export const sameClusterHeader = 'pgkeeper-cluster';

/** A drill has the system identifier of production, and must not get its clients. */
export const clusterIdOf = (registry: Registry): string =>
  `${registry.systemIdentifier}${isDrill(registry) ? '-drill' : ''}`;

/** With `cluster=SYSTEM_IDENTIFIER`, a node of another cluster answers no, and takes no note of the proxy. */
export function forOwnCluster(node: Pick<NodeSource, 'systemIdentifier'>, route: Route): Route {
  return {
    ...route,
    answer: (query, ...rest) => {
      const [wanted, own] = [query.get('cluster'), node.systemIdentifier?.() ?? null];
      if (wanted === null || own === null) return route.answer(query, ...rest);
      if (wanted !== own) return textAnswer(503, 'no: this node belongs to another cluster');
      return Promise.resolve(route.answer(query, ...rest)).then((answer) =>
        withHeader(answer, sameClusterHeader, 'same'),
      );
    },
  };
}
