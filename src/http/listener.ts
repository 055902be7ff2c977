/** The read-only HTTP listener: binds the port, and answers each request from its route. */
import { once } from 'node:events';
import * as net from 'node:net';
import * as tls from 'node:tls';
import { Connections, finish, limits, takeOneRequest } from './connections.js';
import {
  type CredentialFiles,
  type Credentials,
  isAuthorized,
  readCredentials,
  readTokenDigest,
} from './credentials.js';
import { formatAnswer, parseHead, type Request } from './messages.js';
import { documentedPath } from './patroni-paths.js';
import { type Answer, type Routes, textAnswer, withHeader } from './route.js';

export interface ListenerOptions extends CredentialFiles {
  /** Null = every address. */
  readonly host: string | null;
  readonly port: number;
}

export interface Listener {
  /** Reads the certificate and the token again. If it rejects, the old ones stay in use. */
  reload(): Promise<void>;
  reloadToken(): Promise<void>;
  /** The certificate chain in use, in PEM. Empty without TLS. */
  certificates(): string;
  close(): void;
}

const methods = ['GET', 'HEAD', 'OPTIONS'];
const tokenAdvice = 'send "Authorization: Bearer TOKEN"; pgkeeper uri --dashboard prints the token';

/** Rejects if a file cannot be read or the address cannot be bound. */
export async function listen(
  options: ListenerOptions,
  routes: Pick<Routes, 'get'>,
  onError: (error: unknown) => void,
): Promise<Listener> {
  let credentials = await readCredentials(options);
  const connections = new Connections();
  const serve = async (socket: net.Socket, request: Request | null): Promise<void> => {
    try {
      const answer = await answerOf(request, socket, routes, credentials, connections);
      finish(socket, formatAnswer(answer, request?.method));
    } catch (error) {
      onError(error);
      finish(socket, formatAnswer(textAnswer(500, "internal error; see the worker's log"), request?.method));
    }
  };
  const server = createServer(credentials, (socket) =>
    takeOneRequest(socket, (head) => void serve(socket, parseHead(head))),
  );
  server.on('connection', (socket) => connections.admit(socket));
  server.listen({ port: options.port, ...(options.host === null ? {} : { host: options.host }) });
  await once(server, 'listening');
  server.on('error', onError);
  return {
    reload: async () => {
      credentials = await readCredentials(options);
      if (server instanceof tls.Server && credentials.tls !== null) server.setSecureContext(credentials.tls);
    },
    reloadToken: async () => {
      credentials = { ...credentials, tokenDigest: await readTokenDigest(options.tokenFile) };
    },
    certificates: () => String(credentials.tls?.cert ?? ''),
    close: () => {
      server.close();
      connections.closeAll();
    },
  };
}

function createServer(credentials: Credentials, serve: (socket: net.Socket) => void): net.Server {
  // A client may close its side after the request, and still expects the answer.
  const options = { allowHalfOpen: true, noDelay: true };
  if (credentials.tls === null) return net.createServer(options, serve);
  const server = tls.createServer(
    { ...options, ...credentials.tls, handshakeTimeout: limits.stepMs },
    (socket) => {
      socket.disableRenegotiation();
      serve(socket);
    },
  );
  return server.on('tlsClientError', (_, socket) => socket.destroy());
}

function answerOf(
  request: Request | null,
  socket: net.Socket,
  routes: Pick<Routes, 'get'>,
  credentials: Credentials,
  connections: Connections,
): Answer | Promise<Answer> {
  if (request === null) return textAnswer(400, 'this is no HTTP request');
  const { method, path, query, authorization, serverState } = request;
  if (!methods.includes(method))
    return withHeader(textAnswer(405, 'this listener is read-only'), 'allow', methods.join(', '));
  const route = routes.get(path) ?? routes.get(documentedPath(method, path));
  if (route === undefined) return textAnswer(404, 'no such path; try /primary, /replica, /metrics or /ui');
  const hasToken = isAuthorized(credentials, authorization);
  if (!hasToken && !route.isOpen)
    return withHeader(textAnswer(401, tokenAdvice), 'www-authenticate', 'Bearer');
  return route.answer(new URLSearchParams(query), hasToken, socket.remoteAddress, {
    tokenDigest: credentials.tokenDigest,
    isSeenUp: serverState?.startsWith('UP'),
    keepOpen: (released) => connections.keepOpen(socket, released),
  });
}
