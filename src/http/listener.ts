/**
 * The read-only HTTP listener. It shares the event loop with the lease renewals, so it limits what a client
 * can cost: connections, header size, time, and one request for each connection.
 */
import { createHash, timingSafeEqual } from 'node:crypto';
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import * as http from 'node:http';
import { type Answer, type Routes, textAnswer } from './route.js';

export interface ListenerOptions {
  /** Null = every address. */
  readonly host: string | null;
  readonly port: number;
  readonly tls: { readonly certFile: string; readonly keyFile: string } | null;
  readonly tokenFile: string | null;
}

export interface Listener {
  close(): void;
}

const mostConnections = 256;
const mostHeaderBytes = 8192;
/** For a TLS handshake, and for the head of a request. */
const requestMs = 2000;
/** For a whole connection. */
const connectionMs = 15_000;
const methods = ['GET', 'HEAD', 'OPTIONS'];

const serverOptions: http.ServerOptions = {
  // HAProxy sends no Host header unless it is told to.
  requireHostHeader: false,
  maxHeaderSize: mostHeaderBytes,
  headersTimeout: requestMs,
  requestTimeout: requestMs,
  connectionsCheckingInterval: requestMs / 2,
};

/** Rejects if a file cannot be read or the address cannot be bound. */
export async function listen(
  options: ListenerOptions,
  routes: Routes,
  onError: (error: unknown) => void,
): Promise<Listener> {
  const token = options.tokenFile === null ? null : await readToken(options.tokenFile);
  const server = await createServer(options);
  server.maxConnections = mostConnections;
  server.maxRequestsPerSocket = 1;
  server.timeout = connectionMs;
  server.on('request', (request, response) => {
    void answerOf(request, routes, token)
      .catch((error: unknown) => {
        onError(error);
        return textAnswer(500, "internal error; see the worker's log");
      })
      .then((answer) => send(response, answer));
  });
  server.listen({ port: options.port, ...(options.host === null ? {} : { host: options.host }) });
  await once(server, 'listening');
  server.on('error', onError);
  return {
    close: () => {
      server.close();
      server.closeAllConnections();
    },
  };
}

async function createServer({ tls }: ListenerOptions): Promise<http.Server> {
  if (tls === null) return http.createServer(serverOptions);
  const https = await import('node:https');
  const [cert, key] = await Promise.all([readFile(tls.certFile), readFile(tls.keyFile)]);
  return https.createServer({ ...serverOptions, cert, key, handshakeTimeout: requestMs });
}

async function readToken(path: string): Promise<Buffer> {
  const token = (await readFile(path, 'utf8')).trim();
  if (!/^[!-~]+$/.test(token)) throw new Error(`${path} must hold one token of printable ASCII characters`);
  return digestOf(token);
}

/** Digests have equal lengths, so comparing them takes constant time. */
function digestOf(token: string): Buffer {
  return createHash('sha256').update(token).digest();
}

async function answerOf(
  request: http.IncomingMessage,
  routes: Routes,
  token: Buffer | null,
): Promise<Answer> {
  if (!methods.includes(request.method ?? ''))
    return withHeader(textAnswer(405, 'this listener is read-only'), 'allow', methods.join(', '));
  const [, path = '', query = ''] = /^([^?]*)\??(.*)$/s.exec(request.url ?? '') ?? [];
  const route = routes.get(path.replace(/(?<=.)\/$/, ''));
  if (route === undefined) return textAnswer(404, 'no such path; try /primary, /replica, /metrics or /ui');
  const given = /^Bearer +(\S+)$/i.exec(request.headers.authorization ?? '')?.[1] ?? '';
  const isAuthorized = token === null || timingSafeEqual(digestOf(given), token);
  if (isAuthorized || route.isOpen) return route.answer(new URLSearchParams(query), isAuthorized);
  return withHeader(textAnswer(401, 'send "Authorization: Bearer TOKEN"'), 'www-authenticate', 'Bearer');
}

function withHeader(answer: Answer, name: string, value: string): Answer {
  return { ...answer, headers: { ...answer.headers, [name]: value } };
}

function send(response: http.ServerResponse, { status, headers, body }: Answer): void {
  response.writeHead(status, {
    'cache-control': 'no-store',
    'x-content-type-options': 'nosniff',
    ...headers,
    'content-length': Buffer.byteLength(body),
    connection: 'close',
  });
  response.end(body);
}
