/** The paths of the worker's HTTP listener that serve `pgkeeper connect` and load balancers. */

import { type ClusterPoll, pollSession } from '../../cluster/polls/cluster-poll.js';
import { nodeAtPool } from '../../cluster/polls/pool-poll.js';
import { addressOf } from '../../core/detection/suspicion.js';
import { isLoopback } from '../../core/formats/conninfo-rules.js';
import { failoverTimeMs, type Voter } from '../../core/model/types.js';
import { clusterIdOf } from '../../http/own-cluster.js';
import { jsonAnswer, type NodeSource, type Route, textAnswer, withHeader } from '../../http/route.js';
import { sharedRead } from '../../http/shared-read.js';
import { isSigned, requireTokenCommand, signatureOf } from '../../http/token.js';
import { withClient } from '../../postgres/client/connect.js';
import { readFormerIdentifiers } from '../../postgres/registry/upgrade.js';
import { coreSettingsOf, type Settings } from '../../settings/settings.js';
import { maskedMessageOf } from '../../text/error-text.js';
import { proxyNodesOf } from '../config/nodes.js';
import { isPlainHost } from '../config/options.js';
import type { ProxyPool } from '../files/haproxy-cfg.js';
import { answerText, type NodeList, requestText, signatureHeader } from './node-list.js';

/** Anybody may ask, so requests share one connection to the pool. */
export function poolRoute(takesClients: () => Promise<boolean>): Route {
  const read = sharedRead(takesClients, 1000);
  return {
    isOpen: true,
    answer: async () => ((await read()) ? textAnswer(200, 'yes') : textAnswer(503, 'no')),
  };
}

export interface ListSources extends Pick<NodeSource, 'view' | 'systemIdentifier'> {
  readonly settings: () => Settings;
  /** The registered nodes and witnesses. */
  readonly registered: () => readonly Voter[];
  readonly poll: () => Promise<
    | { readonly kind: 'polled'; readonly cluster: ClusterPoll }
    | { readonly kind: 'none'; readonly reason: string }
  >;
}

type Members = Pick<NodeList, 'systemIdentifier' | 'formerIdentifiers' | 'nodes' | 'pools'>;

export function nodeListRoute(sources: ListSources): Route {
  const members = membersReader(sources);
  const listOf = async (): Promise<NodeList> => {
    const found = await members();
    const { name, isPrimary, epoch } = sources.view();
    const failoverMs = failoverTimeMs(coreSettingsOf(sources.settings()));
    return { ...found, failoverMs, node: name, isMaster: isPrimary, epoch };
  };
  return {
    isOpen: true,
    answer: (query, _, __, caller) => {
      const [nonce, tokenDigest] = [query.get('nonce') ?? '', caller?.tokenDigest ?? null];
      if (tokenDigest === null)
        return textAnswer(409, `its HTTP listener has no token; on a node, run: ${requireTokenCommand}`);
      if (!isSigned(tokenDigest, requestText(nonce), query.get('signature') ?? ''))
        return textAnswer(401, 'it has another token');
      return listOf().then(
        (list) => {
          const answer = jsonAnswer(list);
          return withHeader(
            answer,
            signatureHeader,
            signatureOf(tokenDigest, answerText(nonce, String(answer.body))),
          );
        },
        (error: unknown) => textAnswer(503, maskedMessageOf(error)),
      );
    },
  };
}

const keptMs = { least: 5000, most: 300_000 };

/**
 * Only a poll of all servers shows their listeners, and it costs a login on each. The other nodes follow a change a
 * little later than this one, so the time between two polls doubles from the last change on.
 */
function membersReader({
  settings,
  registered,
  systemIdentifier,
  poll,
}: ListSources): () => Promise<Members> {
  let kept: {
    readonly key: string;
    readonly since: number;
    readonly until: number;
    readonly members: Members;
  } | null = null;
  return async () => {
    const { pgbouncer, http, ownConninfo } = settings();
    const key = JSON.stringify([systemIdentifier?.(), registered(), pgbouncer, http]);
    if (kept?.key === key && performance.now() < kept.until) return kept.members;
    const snapshot = await poll();
    if (snapshot.kind === 'none') throw new Error(snapshot.reason);
    const members = {
      ...(await membersOf(snapshot.cluster, pgbouncer, kept?.members)),
      formerIdentifiers: await withClient(ownConninfo, pollSession, readFormerIdentifiers),
    };
    const now = performance.now();
    const since = kept?.key === key ? kept.since : now;
    kept = { key, since, until: now + Math.min(Math.max(now - since, keptMs.least), keptMs.most), members };
    return members;
  };
}

async function membersOf(
  cluster: ClusterPoll,
  consoles: readonly string[],
  former?: Members,
): Promise<Omit<Members, 'formerIdentifiers'>> {
  const { registry } = cluster;
  const { nodes } = proxyNodesOf(cluster, false, former?.nodes);
  // On the application's host, a loopback address would lead back to `connect` itself.
  const isLocalCluster = nodes.every(({ server }) => isLoopback(server.host));
  const pools = consoles
    .flatMap((conninfo) => addressOf(conninfo) ?? [])
    .filter(({ host }) => isPlainHost(host) && (isLocalCluster || !isLoopback(host)))
    .map(
      async ({ host, port }): Promise<ProxyPool> => ({
        host,
        port,
        node: await nodeAtPool(`${host}:${port}`, registry),
      }),
    );
  return { systemIdentifier: clusterIdOf(registry), nodes, pools: await Promise.all(pools) };
}
