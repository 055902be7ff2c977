/** Where a node's HTTP listener can be reached from other hosts. Pure. */

import { addressOf } from '../../core/detection/suspicion.js';
import { isLoopback } from '../../core/formats/conninfo-rules.js';
import { parseListenAddress } from '../../settings/http.js';
import { answered, type NodePoll } from './cluster-poll.js';

/**
 * Known only if http_listen is among the server's settings. A flag of the worker does not show there. A
 * listener on every address gets the node's registered host.
 */
export function listenerUrlOf(node: NodePoll, path: string): string | null {
  const settings = answered(node)?.keeperSettings;
  const listen = parseListenAddress(settings?.['http_listen'] ?? '');
  if (listen === null || node.voter.kind === 'witness') return null;
  const registered = addressOf(node.voter.conninfo)?.host ?? '';
  const host = listen.host === null || ['0.0.0.0', '::'].includes(listen.host) ? registered : listen.host;
  // On a remote node, a loopback address would lead the client to its own host.
  if (!/^[\w.:-]+$/.test(host) || (isLoopback(host) && !isLoopback(registered))) return null;
  const scheme = settings?.['http_cert_file'] ? 'https' : 'http';
  return `${scheme}://${host.includes(':') ? `[${host}]` : host}:${listen.port}${path}`;
}
