/**
 * How the hosts reach the master's worker while its server is down for a major upgrade. The worker listens on
 * PostgreSQL's port, which every firewall between the nodes lets through. That also keeps a server from starting
 * there. The protocol is HTTP in TLS with a pre-shared key, which the other hosts have read through the server.
 */
import { once } from 'node:events';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { createServer as createHttpsServer, request } from 'node:https';
import { createServer, type Server, type Socket } from 'node:net';
import { json } from 'node:stream/consumers';
import { pipeline } from 'node:stream/promises';
import { keywordOf } from '../../core/formats/conninfo.js';
import { parseTarget } from '../../postgres/client/connect.js';
import { refuseClient } from '../../postgres/client/refuse-client.js';
import type { Listening } from '../../process/upgrade-journal.js';
import type { Length } from './cluster-files.js';
import type { MastersFiles, Shutdown } from './links.js';
import type { Manifest } from './manifest.js';

export interface MasterState {
  /** `linking`: pg_upgrade has ended, and the standbys are to prepare. */
  readonly stage: 'upgrading' | 'linking' | 'committed' | 'aborting';
  /** What the master does now, for people. */
  readonly step: string;
  /** The last step has failed, and is tried again. */
  readonly hasFailed?: boolean;
  /** Null while it is unknown, and if no standby may link its files. */
  readonly shutdown: Shutdown | null;
  /** Why no standby may link its files. */
  readonly whyCopied?: string;
  /** The prepared servers, each with the reason for its copy, or with null if it has linked its files. */
  readonly prepared: Readonly<Record<string, string | null>>;
}

/** A worker sends its name with each poll, as a sign of life. */
export interface Message {
  readonly node?: string;
  readonly prepared?: { readonly whyCopied: string | null };
  /** Asks the master to go back, for this reason. */
  readonly abort?: string;
  /** The relations that are shorter on the standby. */
  readonly lengths?: readonly Length[];
}

export interface Routes {
  readonly onMessage: (message: Message) => MasterState;
  /** Null unless the standbys are to prepare. */
  readonly files: () => MastersFiles | null;
}

/** A certificate cannot stand in for the key, because no other cipher is offered. */
const pskOnly = { ciphers: 'ECDHE-PSK-CHACHA20-POLY1305', maxVersion: 'TLSv1.2' } as const;
const tlsHandshake = 0x16;
const silentPeerMs = 30_000;

/** Returns the function that closes the channel. As PostgreSQL does, it fails only if no address can be bound. */
export async function openChannel(listening: Listening, key: string, routes: Routes): Promise<() => void> {
  const https = createHttpsServer(
    { ...pskOnly, pskCallback: () => Buffer.from(key, 'hex') },
    (question, answer) => {
      route(routes, question, answer).catch(() => answer.destroy());
    },
  );
  const sockets = new Set<Socket>();
  const accept = (socket: Socket): void => {
    sockets.add(socket);
    socket.on('close', () => sockets.delete(socket)).on('error', () => socket.destroy());
    socket.setTimeout(silentPeerMs, () => socket.destroy());
    socket.once('data', (first: Buffer) => {
      if (first[0] !== tlsHandshake) return refuseClient(socket, first, upgradeRefusal, 'pgkeeper-upgrade');
      socket.setTimeout(0).pause().unshift(first);
      https.emit('connection', socket);
    });
  };
  const hosts = listening.addresses.flatMap((address) => (address === '*' ? ['0.0.0.0', '::'] : [address]));
  const attempts = await Promise.allSettled(
    hosts.map(async (host): Promise<Server> => {
      const server = createServer(accept).listen({ host, port: listening.port, ipv6Only: host === '::' });
      await once(server, 'listening');
      return server.on('error', () => undefined);
    }),
  );
  const servers = attempts.flatMap((attempt) => (attempt.status === 'fulfilled' ? [attempt.value] : []));
  if (servers.length === 0 && attempts[0]?.status === 'rejected') throw attempts[0].reason;
  // Local clients learn of the upgrade too. The server has removed its sockets, and replaces those that a kill leaves.
  for (const folder of listening.sockets.filter((one) => one.startsWith('/'))) {
    const options = { path: `${folder}/.s.PGSQL.${listening.port}`, readableAll: true, writableAll: true };
    servers.push(
      createServer(accept)
        .on('error', () => undefined)
        .listen(options),
    );
  }
  return () => {
    for (const server of servers) server.close();
    for (const socket of sockets) socket.destroy();
  };
}

async function route(routes: Routes, question: IncomingMessage, answer: ServerResponse): Promise<void> {
  const message = (await json(question)) as Message;
  if (question.url === '/state') return void answer.end(JSON.stringify(routes.onMessage(message)));
  const files = routes.files();
  if (files === null) answer.writeHead(409).end();
  else if (question.url === '/manifest') answer.end(JSON.stringify(files.manifest));
  else if (question.url === '/used')
    answer.end(JSON.stringify(await files.firstUsedBeyond(message.lengths ?? [])));
  else await pipeline(files.contents, answer);
}

const upgradeRefusal = 'pgkeeper is upgrading this server to a new major version';

export interface ChannelAddress {
  readonly conninfo: string;
  readonly key: string;
}

const stateTimeoutMs = 3000;

async function post(
  { conninfo, key }: ChannelAddress,
  path: string,
  message: Message,
  timeout: number,
): Promise<IncomingMessage> {
  const { host, port } = parseTarget(conninfo);
  const pskCallback = (): object => ({ psk: Buffer.from(key, 'hex'), identity: 'pgkeeper' });
  const tls = { ...pskOnly, pskCallback, checkServerIdentity: () => undefined };
  const address = { host: keywordOf(conninfo, 'hostaddr') || host, port };
  const question = request({ ...tls, ...address, path, method: 'POST', agent: false, timeout });
  question.on('timeout', () => question.destroy(new Error('the master does not answer')));
  question.on('error', () => undefined).end(JSON.stringify(message));
  const [answer] = (await once(question, 'response')) as [IncomingMessage];
  if (answer.statusCode === 200) return answer.on('error', () => undefined);
  answer.destroy();
  throw new Error('the master no longer offers its files');
}

/** Null if the master's worker does not listen. */
export function sendToMaster(address: ChannelAddress, message: Message): Promise<MasterState | null> {
  return post(address, '/state', message, stateTimeoutMs)
    .then((answer) => json(answer) as Promise<MasterState>)
    .catch(() => null);
}

export async function fetchFiles(address: ChannelAddress): Promise<MastersFiles> {
  const fetch = async (path: string, message: Message): Promise<unknown> =>
    json(await post(address, path, message, silentPeerMs));
  return {
    manifest: (await fetch('/manifest', {})) as Manifest,
    contents: fetchContents(address),
    firstUsedBeyond: async (lengths) => (await fetch('/used', { lengths })) as string | null,
  };
}

/** The request is sent when the first chunk is asked for. */
async function* fetchContents(address: ChannelAddress): AsyncGenerator<Buffer> {
  yield* await post(address, '/contents', {}, silentPeerMs);
}
