/** The HTTP listeners, as the servers' settings show them. A worker's flags and environment are not seen. */
import { parseToken, tokenFileName } from '../../http/token.js';
import { withClient } from '../../postgres/client/connect.js';
import { readServerFile } from '../../postgres/registry/cluster-settings.js';
import { parseListenAddress } from '../../settings/http.js';
import { answered, type NodePoll } from './cluster-poll.js';

export function hasListener(node: NodePoll): boolean {
  return parseListenAddress(answered(node)?.keeperSettings['http_listen'] ?? '') !== null;
}

/** Null if the listener asks for no token. */
export function tokenFileOf(node: NodePoll): string | null {
  return answered(node)?.keeperSettings['http_token_file'] || null;
}

/** The token that the node asks for, or else the cluster's own. Null if that file is missing. */
export function readToken(node: NodePoll): Promise<string | null> {
  const session = { applicationName: 'pgkeeper', connectTimeoutMs: 5000 };
  return withClient(node.voter.conninfo, session, async (client) =>
    parseToken(await readServerFile(client, tokenFileOf(node) ?? tokenFileName)),
  );
}
