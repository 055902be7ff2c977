/**
 * From a libpq connection string to a connected `pg` client. `pg` reads conninfos, PG* variables and sslmode
 * in its own way, so everything is resolved here and handed over explicitly.
 */

import type { X509Certificate } from 'node:crypto';
import type { Duplex } from 'node:stream';
import pg from 'pg';
import { isSocketHost } from '../../core/formats/conninfo-rules.js';
import type { LoginMethod } from './authentication.js';
import { type Keywords, passwordIn, resolveKeywords, targetIn } from './connection-parameters.js';
import { ConnectionError, classifyFailure, isSilence, NoPasswordError, sqlStateOf } from './failure.js';
import { awaitAddress, isName } from './name-lookup.js';
import type { Target } from './node-address.js';
import { trackSession } from './open-sessions.js';
import { statementName } from './prepared.js';
import { isSpareSql, withValues } from './sender-session.js';
import { type Encryption, ServerStream } from './server-stream.js';
import { sessionSettingsSql, watchVersion } from './session-settings.js';
import { openByRoute, type TcpRoute, tcpRouteFor } from './tcp-route.js';
import { onTimeout } from './timeout.js';

export { ConninfoError } from './failure.js';

export interface OpenOptions {
  readonly applicationName: string;
  readonly connectTimeoutMs: number;
  /**
   * How long a server that accepted the connection may take to get ready for queries, in ms. By default
   * connectTimeoutMs covers both steps. A busy server has already started a backend by then, and reconnecting
   * would add to its load.
   */
  readonly startupTimeoutMs?: number;
  /** The server must also begin to answer within connectTimeoutMs. The kernel accepts connections for a frozen one. */
  readonly needsEarlyAnswer?: boolean;
  /**
   * Opens a replication connection, as pg_basebackup and WAL receivers do. With 'database' it also accepts
   * SQL. It counts against max_wal_senders, so it is available when clients have used up
   * max_connections.
   */
  readonly replication?: true | 'database';
  /**
   * What openClient does if the server has no free connection. By default it takes a WAL sender that the
   * standbys can spare. 'any-sender' is for a session without which the local server would be fenced.
   */
  readonly whenFull?: 'fail' | 'any-sender';
  /** Ignores PGPASSWORD: the password must come from the conninfo or the password file. */
  readonly ownPasswordOnly?: boolean;
  /** The caller sends no statement, so the session needs no settings. */
  readonly isLoginOnly?: boolean;
  /** The target is PgBouncer's admin console, which does not accept SQL. */
  readonly adminConsole?: boolean;
  /**
   * Sends each statement at once, without waiting for the answer to the previous one. The server runs them in
   * order, each in its own transaction, also after one has failed. Close such a client with discardClient.
   */
  readonly pipeline?: boolean;
}

/** The server that a conninfo names, or the first of several. Throws ConninfoError. */
export function parseTarget(conninfo: string): Target {
  return targetIn(resolveKeywords(conninfo));
}

/**
 * The server chooses the number of iterations. Each attempt occupies a thread of Node's small pool until it
 * is done, even after a timeout, so there must be a limit. This many take about a second.
 */
const maxScramIterations = 2_000_000;

/** Some certificates cannot be bound. So a conninfo that asks for no protection is not failed by an attempt. */
function triesBinding(keywords: Keywords): boolean {
  const mode = keywords.get('channel_binding');
  return mode === 'require' || (mode !== 'disable' && keywords.has('require_auth'));
}

function configFor(
  conninfo: string,
  keywords: Keywords,
  options: OpenOptions,
  encryption: Encryption,
  route: TcpRoute | null,
): pg.ClientConfig {
  const target = targetIn(keywords);
  const { connectTimeoutMs, startupTimeoutMs = connectTimeoutMs, replication } = options;
  const acceptTimeoutMs = startupTimeoutMs > connectTimeoutMs ? connectTimeoutMs : null;
  const password = (): string => {
    // WAL receivers and pg_basebackup look their password up under this database name.
    const found = passwordIn(keywords, replication === true ? 'replication' : undefined);
    if (found !== undefined) return found;
    throw new NoPasswordError();
  };
  const config = {
    host: target.host,
    port: target.port,
    user: target.user,
    database: target.database,
    password,
    application_name: options.applicationName,
    connectionTimeoutMillis: Math.max(1, Math.round(startupTimeoutMs)),
    stream: () => {
      const stream = new ServerStream({
        keywords,
        target,
        encryption,
        acceptTimeoutMs,
        needsEarlyAnswer: options.needsEarlyAnswer === true,
        readsWal: replication === true,
        endsAtServer: route?.endsAtServer,
      });
      if (replication !== true && options.adminConsole !== true && options.isLoginOnly !== true)
        trackSession(stream, route === null ? target : parseTarget(conninfo), conninfo);
      return stream as unknown as Duplex;
    },
    // The stream does the TLS. Without these two, `pg` would read PGSSLMODE and PGSSLNEGOTIATION.
    ssl: false,
    sslnegotiation: 'postgres' as const,
    enableChannelBinding: encryption !== 'none' && triesBinding(keywords),
    scramMaxIterations: maxScramIterations,
    pipeline: options.pipeline === true,
    // `pg` takes PGOPTIONS in place of an empty value.
    options: keywords.get('options') || (process.env['PGOPTIONS'] ? ' ' : ''),
    ...(replication === undefined ? {} : { replication: String(replication) }),
  };
  return config;
}

function streamOf(client: pg.Client): Duplex {
  return client.connection.stream;
}

export function serverCertificatesOf(client: pg.Client): readonly X509Certificate[] {
  return (streamOf(client) as unknown as ServerStream).serverCertificates();
}

export function loginMethodOf(client: pg.Client): LoginMethod | null {
  return (streamOf(client) as unknown as ServerStream).login;
}

/** Closes the socket at once, without waiting for the other side, which may be hung. */
export function discardClient(client: pg.Client): void {
  client.on('error', () => undefined);
  streamOf(client).destroy();
}

/**
 * The stream turns an exception in `pg` into a failed connection. A worker takes its decisions inside the
 * client's listeners, and an exception there is a defect of pgkeeper, which must still end the process.
 */
class Client extends pg.Client {
  override emit(event: string | symbol, ...values: unknown[]): boolean {
    try {
      return super.emit(event, ...values);
    } catch (error) {
      process.nextTick(() => {
        throw error;
      });
      return true;
    }
  }
}

/** A WAL sender accepts only the simple query protocol. This client supports only the forms that return a promise. */
class SenderClient extends Client {
  override readonly query = (async (
    given: string | pg.QueryConfig,
    givenValues?: readonly unknown[],
  ): Promise<unknown> => {
    const { text, values = givenValues ?? [] } = typeof given === 'string' ? { text: given } : given;
    if (values.length === 0) return super.query(text);
    return [await super.query(withValues(text, values))].flat().at(-1);
  }) as pg.Client['query'];
}

/** True if the client has a WAL sender's slot. */
export function usesWalSender(client: pg.Client): boolean {
  return client instanceof SenderClient;
}

interface Opened {
  readonly client: pg.Client;
  readonly config: pg.ClientConfig;
}

async function start(client: pg.Client, options: OpenOptions): Promise<void> {
  client.on('error', () => undefined);
  const major = watchVersion(client);
  try {
    await client.connect();
    if (options.replication === true || options.adminConsole === true || options.isLoginOnly === true) return;
    const timeoutMs = options.startupTimeoutMs ?? options.connectTimeoutMs;
    await queryWithTimeout(client, sessionSettingsSql(major(), usesWalSender(client)), [], timeoutMs);
  } catch (error) {
    discardClient(client);
    throw error;
  }
}

function firstEncryption(keywords: Keywords): Encryption {
  const sslmode = keywords.get('sslmode');
  if (isSocketHost(targetIn(keywords).host) || sslmode === 'disable' || sslmode === 'allow') return 'none';
  return sslmode === 'prefer' ? 'optional' : 'required';
}

/** With sslmode prefer or allow, libpq tries the other way after a failure of TLS or of authorization. */
function secondEncryption(keywords: Keywords, triedTls: boolean, error: unknown): Encryption | null {
  const sslmode = keywords.get('sslmode');
  const isRejected = sqlStateOf(error).startsWith('28');
  if (sslmode === 'allow') return isRejected && !isSocketHost(targetIn(keywords).host) ? 'required' : null;
  if (sslmode !== 'prefer' || !triedTls) return null;
  return isRejected || ['tls', 'local', 'cut'].includes(classifyFailure(error).kind) ? 'none' : null;
}

/** One error for both attempts: the one that says more about the server, with the other as its cause. */
function combined(first: unknown, second: unknown): unknown {
  if (!(first instanceof Error && second instanceof Error) || first.message === second.message) return second;
  if (isSilence(classifyFailure(second).kind)) return second;
  const prefersFirst =
    sqlStateOf(first) === '28P01' || (sqlStateOf(first) !== '' && sqlStateOf(second) === '');
  const [main, other] = prefersFirst ? [first, second] : [second, first];
  main.message += `; other attempt: ${other.message}`;
  main.cause = other;
  return main;
}

async function open(conninfo: string, options: OpenOptions): Promise<Opened> {
  const keywords = resolveKeywords(conninfo, options.ownPasswordOnly === true ? ['PGPASSWORD'] : []);
  try {
    return await openAt(conninfo, keywords, options, null);
  } catch (error) {
    const route = classifyFailure(error).stage === 'connect' ? await tcpRouteFor(keywords) : null;
    if (route === null) throw error;
    return openByRoute(keywords, route, (overTcp) => openAt(conninfo, overTcp, options, route));
  }
}

async function openAt(
  conninfo: string,
  keywords: Keywords,
  options: OpenOptions,
  route: TcpRoute | null,
): Promise<Opened> {
  const prepare = (encryption: Encryption): Opened => {
    const config = configFor(conninfo, keywords, options, encryption, route);
    const client = options.replication === 'database' ? new SenderClient(config) : new Client(config);
    // PgBouncer refuses the startup parameter `options`, which `pg` fills from PGOPTIONS.
    if (options.adminConsole === true)
      Object.assign(Reflect.get(client, 'connectionParameters'), { options: '' });
    return { client, config };
  };
  const { host } = targetIn(keywords);
  if (isName(host)) await awaitAddress(host, options.connectTimeoutMs);
  const first = prepare(firstEncryption(keywords));
  try {
    await start(first.client, options);
    return first;
  } catch (error) {
    const { triedTls } = streamOf(first.client) as unknown as ServerStream;
    const encryption = secondEncryption(keywords, triedTls, error);
    if (encryption === null) throw error;
    const second = prepare(encryption);
    await start(second.client, options).catch((again: unknown) => {
      throw combined(error, again);
    });
    return second;
  }
}

/** Returns a connected client. Its later errors are never uncaught. A timeout closes its socket. */
export async function openClient(conninfo: string, options: OpenOptions): Promise<pg.Client> {
  try {
    return (await open(conninfo, options)).client;
  } catch (error) {
    const isOrdinary = options.replication === undefined && options.adminConsole !== true;
    const isFull = classifyFailure(error).kind === 'too-many-connections';
    if (!isFull || !isOrdinary || options.whenFull === 'fail') throw error;
    // The first error is the one to report: it names the cause, and shows that the server runs.
    const client = await openOnWalSender(conninfo, options).catch(() => null);
    if (client === null) throw error;
    return client;
  }
}

/** Null if the standbys may need that WAL sender. */
async function openOnWalSender(conninfo: string, options: OpenOptions): Promise<pg.Client | null> {
  const { client } = await open(conninfo, { ...options, replication: 'database' });
  let isKept = false;
  try {
    const { rows } = await queryWithTimeout(client, isSpareSql, [], options.connectTimeoutMs);
    isKept = options.whenFull === 'any-sender' || (rows[0] as { readonly is_spare: boolean }).is_spare;
    return isKept ? client : null;
  } finally {
    if (!isKept) discardClient(client);
  }
}

/**
 * For a library that makes its own client: the configuration with which a connection has just succeeded.
 * `inspect` gets that connection and may refuse the server by throwing.
 */
export async function resolveClientConfig(
  conninfo: string,
  options: OpenOptions,
  inspect: (client: pg.Client) => Promise<void> = async () => undefined,
): Promise<pg.ClientConfig> {
  const { client, config } = await open(conninfo, options);
  try {
    await inspect(client);
  } finally {
    client.end().catch(() => undefined);
  }
  return config;
}

/** Runs a query with a client-side deadline. When the deadline passes, the socket is closed. */
export async function queryWithTimeout(
  client: pg.Client,
  text: string,
  values: readonly unknown[],
  timeoutMs: number,
): Promise<pg.QueryResult> {
  let cancel = (): void => undefined;
  const late = new Promise<never>((_, reject) => {
    cancel = onTimeout(timeoutMs, () => {
      discardClient(client);
      reject(new ConnectionError('timeout', `timeout: no answer in ${Math.round(timeoutMs)} ms`));
    });
  });
  const name = statementName(client, text);
  // Without values the text may hold several statements.
  const unnamed = () => (values.length === 0 ? client.query(text) : client.query(text, [...values]));
  const query = name === undefined ? unnamed() : client.query({ name, text, values: [...values] });
  query.catch(() => undefined);
  try {
    return await Promise.race([query, late]);
  } finally {
    cancel();
  }
}

/**
 * The argument of a SET that ends a statement on the server, soon after the client's deadline has passed. A
 * backend that waits for a lock does not notice a closed socket, so repeated reads would use up
 * max_connections.
 */
export function backstopFor(timeoutMs: number): string {
  return `statement_timeout = ${Math.ceil(timeoutMs) + 1000}`;
}

/** Runs `work` on a new connection. Always closes the connection afterwards, without waiting for that. */
export async function withClient<T>(
  conninfo: string,
  options: OpenOptions,
  work: (client: pg.Client) => Promise<T>,
): Promise<T> {
  const client = await openClient(conninfo, options);
  try {
    return await work(client);
  } finally {
    client.end().catch(() => undefined);
  }
}
