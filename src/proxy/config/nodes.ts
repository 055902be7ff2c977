/** The addresses of the nodes and their listeners, as HAProxy needs them. Pure. */
import { answered, type ClusterPoll, type NodePoll } from '../../cluster/polls/cluster-poll.js';
import { addressOf } from '../../core/detection/suspicion.js';
import { isLoopback } from '../../core/formats/conninfo-rules.js';
import { parseListenAddress } from '../../settings/http.js';
import { refused } from '../../terminal/exit-codes.js';
import { endpointText, type ProxyNode } from '../files/haproxy-cfg.js';
import { isPlainHost } from './options.js';

export const usualListener = '*:8008';

export interface ProxyNodes {
  readonly nodes: readonly ProxyNode[];
  /** The replicas that the read port does not lead to. */
  readonly omitted: readonly string[];
  /** No node has a listener. The files expect `usualListener`. */
  readonly lacksListeners: boolean;
  /** The nodes that did not answer. The files expect the port of the others there. */
  readonly silent: readonly string[];
  /** One line for each node whose worker could not open its listener. */
  readonly closedListeners: readonly string[];
}

const dataNodesOf = (cluster: ClusterPoll) => cluster.nodes.filter(({ voter }) => voter.kind === 'node');

export function closedListenersOf(cluster: ClusterPoll): readonly string[] {
  return dataNodesOf(cluster).flatMap((node) => {
    const error = answered(node)?.logins?.listenerError;
    return error ? [`on ${node.voter.name}: ${error}`] : [];
  });
}

/** Whether each node that answers has said how its listener is. */
export function hasListenerReports(cluster: ClusterPoll): boolean {
  return dataNodesOf(cluster).every(
    (node) => !answered(node) || answered(node)?.logins?.listenerError !== undefined,
  );
}

/** `former` are the nodes of the present file. A node that does not answer stays as it is there. */
export function proxyNodesOf(
  cluster: ClusterPoll,
  withReplicas: boolean,
  former: readonly ProxyNode[] = [],
): ProxyNodes {
  const { replicas = [] } = cluster;
  const kept = (node: NodePoll): ProxyNode | undefined => {
    const server = addressOf(node.voter.conninfo);
    const isSame = (one: ProxyNode): boolean =>
      one.name === node.voter.name && one.server.host === server?.host && one.server.port === server.port;
    return answered(node) === null ? former.find(isSame) : undefined;
  };
  const readers: readonly NodePoll[] = replicas.filter(
    (one) =>
      withReplicas &&
      (answered(one) === null ? kept(one) !== undefined : !answered(one)?.observation.isDelayed),
  );
  const polls = [...dataNodesOf(cluster), ...readers];
  const settingsOf = (node: NodePoll) => answered(node)?.keeperSettings;
  const listenOf = (node: NodePoll) => parseListenAddress(settingsOf(node)?.['http_listen'] ?? '');
  const nodeWithListener = polls.find((node) => listenOf(node) !== null);
  const nodes = polls.map((node): ProxyNode => {
    const { name, conninfo } = node.voter;
    const server = addressOf(conninfo);
    if (server === null || !isPlainHost(server.host))
      throw refused(
        `${name} is not registered with a host name or an IP address, so HAProxy cannot reach it`,
        ['pgkeeper set-address changes its address.'],
      );
    const settingsSource = settingsOf(node) === undefined ? nodeWithListener : node;
    const listen =
      nodeWithListener && settingsSource ? listenOf(settingsSource) : parseListenAddress(usualListener);
    const given = settingsSource === node ? (listen?.host ?? null) : null;
    const host = given === null || ['0.0.0.0', '::'].includes(given) ? server.host : given;
    if (listen === null || (isLoopback(host) && !isLoopback(server.host)))
      throw refused(
        `${name} has no HTTP listener that other hosts reach, and HAProxy must ask it for its role`,
        [`For every node: pgkeeper set 'pg_keeper.http_listen=${usualListener}'`],
      );
    const hasTls = Boolean(settingsSource && settingsOf(settingsSource)?.['http_cert_file']);
    const listener = kept(node)?.listener ?? { host, port: listen.port, hasTls };
    return { name, server, isReplica: readers.includes(node), listener };
  });
  const places = nodes.map(({ listener }) => endpointText(listener));
  const shared = nodes.filter(
    (_, at) => places.indexOf(places[at] ?? '') !== places.lastIndexOf(places[at] ?? ''),
  );
  if (shared.length > 0)
    throw refused(
      `${shared.map(({ name }) => name).join(', ')} share a host, so each needs an HTTP listener on a port of its own`,
      [
        "Set pg_keeper.http_listen = '*:PORT' in each postgresql.conf, and reload. Each of these nodes must be running.",
      ],
    );
  const silent = polls.filter((node) => settingsOf(node) === undefined).map(({ voter }) => voter.name);
  const omitted = replicas.filter((one) => !readers.includes(one)).map(({ voter }) => voter.name);
  return {
    nodes,
    omitted,
    lacksListeners: nodeWithListener === undefined,
    silent,
    closedListeners: closedListenersOf(cluster),
  };
}
