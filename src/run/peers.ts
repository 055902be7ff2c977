/**
 * Asks the peers what they have. A node without data answers on PostgreSQL's port too, with an error that says so.
 * Silence proves nothing: that peer may have the only copy of the data.
 */

import { once } from 'node:events';
import { createServer, type Socket } from 'node:net';
import { formatConninfo } from '../core/formats/conninfo.js';
import { isLoopback } from '../core/formats/conninfo-rules.js';
import { noPlainPassword } from '../core/formats/login-demands.js';
import { workerRole } from '../host/machine/password.js';
import { portInUse } from '../host/machine/used-port.js';
import { withClient } from '../postgres/client/connect.js';
import { classifyFailure, isSilence } from '../postgres/client/failure.js';
import { refuseClient } from '../postgres/client/refuse-client.js';
import { queryRows } from '../postgres/registry/cluster-settings.js';
import { type UnappliedComments, unappliedSql } from '../postgres/reports/run-report.js';
import { oneLine } from '../text/one-line.js';
import { isRecorded } from './creation-record.js';
import type { RunOptions } from './options.js';
import { type Peer, peersText } from './peer-list.js';

export interface Running {
  readonly kind: 'runs';
  readonly identifier: string;
  readonly isMaster: boolean;
  /** The registered nodes and replicas. */
  readonly names: readonly string[];
  readonly unapplied?: UnappliedComments;
}

export type PeerAnswer = { readonly peer: Peer } & (
  | Running
  | { readonly kind: 'empty'; readonly name: string; readonly peers: string; readonly hasRecord?: true }
  /** `rejects`: a server refuses the login. `busy`: it has another reason not to answer. */
  | { readonly kind: 'silent' | 'rejects' | 'busy'; readonly detail: string }
);

const connectTimeoutMs = 2000;

const runningSql = `select 'runs' as kind, system_identifier::text as identifier, not pg_is_in_recovery() as "isMaster",
  array(select name from pgkeeper.node_info union all select name from pgkeeper.replica_info) as names,
  ${unappliedSql} as unapplied
  from pg_control_system()`;

/** This text is a protocol between nodes, which may run different releases. It must never change. */
const emptyText = (name: string, peers: string): string =>
  `pgkeeper has no data for ${name} yet; its peers are ${peers}`;
const emptyPattern = /pgkeeper has no data for (.*?) yet; its peers are (\S+)/;
/** Follows that text. Earlier releases ignore it. */
const recordText = ' and it has recorded a cluster';

/** In a startup packet, this asks for an empty cluster. */
const creationRequest = '\0database\0pgkeeper_create\0';

function askPeer(peer: Peer, { password }: RunOptions): Promise<PeerAnswer> {
  const keywords = {
    host: peer.host,
    port: String(peer.port),
    user: workerRole,
    dbname: 'postgres',
    password,
    // The certificates may not be valid yet. SCRAM gives a false server no password.
    require_auth: noPlainPassword,
  };
  const conninfo = formatConninfo(new Map(Object.entries({ ...keywords, hostaddr: '', sslmode: 'prefer' })));
  return withClient(conninfo, { applicationName: 'pgkeeper run', connectTimeoutMs }, async (client) => ({
    ...((await queryRows(client, runningSql))[0] as Running),
    peer,
  })).catch((error: unknown): PeerAnswer => {
    const { kind, message } = classifyFailure(error);
    const [, name, peers] = emptyPattern.exec(message) ?? [];
    if (name !== undefined && peers !== undefined)
      return {
        peer,
        kind: 'empty',
        name,
        peers,
        ...(message.includes(recordText) ? { hasRecord: true } : {}),
      };
    return {
      peer,
      kind: kind === 'auth' ? 'rejects' : isSilence(kind) ? 'silent' : 'busy',
      detail: oneLine(message),
    };
  });
}

export function askPeers(peers: readonly Peer[], options: RunOptions): Promise<readonly PeerAnswer[]> {
  return Promise.all(peers.map((peer) => askPeer(peer, options)));
}

export const othersOf = ({ peers, self }: RunOptions): readonly Peer[] =>
  peers.filter((peer) => peer !== self);

export function runningIn(answers: readonly PeerAnswer[]): readonly (PeerAnswer & Running)[] {
  return answers.filter((answer) => answer.kind === 'runs');
}

/** Tells the peers that this node has no data. Returns the function that ends that. */
export async function answerEmpty(options: RunOptions, onRequest: () => void): Promise<() => Promise<void>> {
  const { name, peers, self } = options;
  const sockets = new Set<Socket>();
  const server = createServer((socket) => {
    sockets.add(socket);
    socket.on('close', () => sockets.delete(socket)).on('error', () => socket.destroy());
    socket.setTimeout(connectTimeoutMs, () => socket.destroy());
    const text = emptyText(name, peersText(peers)) + (isRecorded(options) ? recordText : '');
    socket.once('data', (packet: Buffer) => refuseClient(socket, packet, text));
    socket.on('data', (packet: Buffer) => {
      if (packet.includes(creationRequest)) onRequest();
    });
  });
  server.listen({ port: self.port, ...(isLoopback(self.host) ? { host: self.host } : {}) });
  await once(server, 'listening').catch(() => Promise.reject(portInUse(self.host, self.port)));
  return async () => {
    for (const socket of sockets) socket.destroy();
    await new Promise((resolve) => server.close(resolve));
  };
}
