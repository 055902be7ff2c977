/** Opens a command's session, with libpq's rules for multiple hosts. Explains failures and gives advice. */

import type pg from 'pg';
import { withKeywords } from '../../core/formats/conninfo.js';
import { isSocketHost, listOf, replicationProblem } from '../../core/formats/conninfo-rules.js';
import { isUnmetDemand } from '../../postgres/client/authentication.js';
import { discardClient, openClient, parseTarget, queryWithTimeout } from '../../postgres/client/connect.js';
import { type Keywords, resolveKeywords } from '../../postgres/client/connection-parameters.js';
import {
  ConninfoError,
  classifyFailure,
  type Failure,
  type FailureKind,
} from '../../postgres/client/failure.js';
import { borrowClient, useBorrowed } from '../../postgres/client/reused-sessions.js';
import { CommandFailure, exitCodes, wrongUsage } from '../../terminal/exit-codes.js';
import { oneLine } from '../../text/one-line.js';
import { changedPasswordFix, isWrongPassword } from '../../text/password-advice.js';
import { endShutdownFix } from '../../text/shutdown-advice.js';
import { failureText } from './failure-text.js';
import { deniedPrivileges, grantStatement, grantsCommand } from './grant-advice.js';
import { currentInvocation, ownerHint } from './server-owner.js';

/** Returns no keywords for an invalid conninfo. The connection attempt reports the problem. */
function keywordsOf(conninfo: string): Keywords {
  try {
    return resolveKeywords(conninfo);
  } catch {
    return new Map();
  }
}

/** One conninfo per host of a multi-host string, in its order. */
export function splitHosts(conninfo: string): readonly string[] {
  const keywords = keywordsOf(conninfo);
  const [hosts = [], addresses = [], ports = []] = ['host', 'hostaddr', 'port'].map((keyword) =>
    listOf(keywords, keyword),
  );
  const places = addresses.length > 1 ? addresses : hosts;
  if (places.length < 2) return [conninfo];
  // An empty item stays an empty value. Otherwise the whole list would be read again from the environment.
  return places.map((_, i) =>
    withKeywords(conninfo, {
      host: hosts[i] ?? null,
      hostaddr: addresses[i] ?? null,
      port: ports[i] ?? ports[0] ?? null,
    }),
  );
}

/** The connection timeout of commands, unless connect_timeout is given. */
const defaultConnectMs = 10_000;
/** Node.js fires a longer timer immediately. */
const maxTimerMs = 2 ** 31 - 1;

export function connectTimeoutMs(conninfo: string): number {
  const seconds = Number(keywordsOf(conninfo).get('connect_timeout') ?? '');
  return Number.isFinite(seconds) && seconds > 0 ? Math.min(seconds * 1000, maxTimerMs) : defaultConnectMs;
}

/** A working server answers a simple query within this time. */
const minAnswerMs = 1000;

/**
 * The timeout of one query during a wait that ends at `until`. Without one, a host that vanishes would block
 * the query until TCP gives up, minutes later.
 */
export function answerTimeoutMs(until: number): number {
  return Math.max(minAnswerMs, until - performance.now());
}

const advice: Partial<Record<FailureKind, string>> = {
  refused: 'Is the server running there, and does it listen on that address (listen_addresses)?',
  timeout: 'The host may be down, or a firewall may drop the packets; connect_timeout sets how long to wait.',
  auth: 'A password is taken from the connection string, PGPASSWORD or ~/.pgpass (mode 0600). -W prompts for it. Under pgkeeper run, that of the role pgkeeper comes from --password-file.',
  'missing-database': 'Use -d to name the database that holds the registry.',
  'starting-up': `The server is starting up or shutting down; try again in a moment.\nIf a shutdown lasts: ${endShutdownFix}.`,
  'shutting-down': `The server is shutting down; try again when it is back, or connect to another node.\nIf a shutdown lasts: ${endShutdownFix}.`,
  protocol: 'Is that the port of a PostgreSQL server?',
  'too-many-connections': 'Every connection slot is taken; raise max_connections or use a superuser.',
};

/** Describes the target of a conninfo for messages, without secrets. */
export function describeTarget(conninfo: string): string {
  const { host, port, user, database } = parseTarget(conninfo);
  const place = isSocketHost(host) ? `socket ${host}/.s.PGSQL.${port}` : `${host}:${port}`;
  return `${place} as user "${user}", database "${database}"`;
}

export function connectionFailure(conninfo: string, error: unknown): CommandFailure {
  if (error instanceof ConninfoError) return wrongUsage(error.message);
  return unreachable(conninfo, classifyFailure(error));
}

/** A failed connection. `kind` tells callers whether a server is running there at all. */
export class ConnectionFailure extends CommandFailure {
  readonly kind: FailureKind;

  constructor(kind: FailureKind, message: string, hints: readonly string[]) {
    super(exitCodes.cannotConnect, message, hints);
    this.kind = kind;
  }
}

/** Builds the error for a failed connection attempt, with advice. */
export function unreachable(
  conninfo: string,
  failure: Failure,
  dataDirectory: string | null = process.env['PGDATA'] || null,
): ConnectionFailure {
  const hint =
    methodHint(failure) ??
    rootsHint(conninfo, failure, dataDirectory) ??
    privilegeHint(conninfo, failure) ??
    passwordHint(conninfo, failure) ??
    advice[failure.kind];
  return new ConnectionFailure(
    failure.kind,
    `cannot connect to ${describeTarget(conninfo)}: ${oneLine(failureText(failure))}`,
    hint?.split('\n') ?? [],
  );
}

function methodHint({ message }: Failure): string | null {
  if (!isUnmetDemand(message)) return null;
  const method = /asks for (password|md5) /.exec(message)?.[1];
  const doubt = 'Make sure that this address still belongs to your server.';
  return method === undefined
    ? doubt
    : `${doubt} If it asks for that method on purpose, add require_auth=${method} to the connection string, or set PGREQUIREAUTH=${method}.`;
}

function privilegeHint(conninfo: string, { kind, message }: Failure): string | null {
  if (kind !== 'privilege') return null;
  const target = parseTarget(conninfo);
  return [
    'If this role is to be used, run as a superuser on the master:',
    ...deniedPrivileges(target.database, message).map((one) => grantStatement(one, target.user)),
    `-- Only for the workers' role, also while commits wait: ${grantsCommand(target)}`,
  ].join('\n');
}

/** True if the server rejects the password in the file of `init` or `join`. */
export function rejectsWorkersPassword(conninfo: string, { message }: Failure): boolean {
  const keywords = keywordsOf(conninfo);
  const usesFile = keywords.has('passfile') && !keywords.get('password');
  return isWrongPassword(message) && usesFile && keywords.get('user') === 'pgkeeper';
}

function passwordHint(conninfo: string, failure: Failure): string | null {
  return rejectsWorkersPassword(conninfo, failure) ? `Probably ${changedPasswordFix}.` : null;
}

function rootsHint(conninfo: string, { kind }: Failure, dataDirectory: string | null): string | null {
  return kind === 'auth' ? ownerHint(parseTarget(conninfo), dataDirectory, currentInvocation()) : null;
}

export interface Session {
  readonly client: pg.Client;
  /** The conninfo of the one host that this session is connected to. */
  readonly conninfo: string;
}

type Attempt = readonly [conninfo: string, targetSessionAttrs: string];

/** The attempts in libpq's order. prefer-standby tries all hosts for a standby, then again for any server. */
function attemptsOf(conninfo: string): readonly Attempt[] {
  const keywords = keywordsOf(conninfo);
  const problem = replicationProblem(keywords);
  if (problem !== null) throw wrongUsage(problem);
  const isRandom = keywords.get('load_balance_hosts') === 'random';
  const hosts = splitHosts(conninfo)
    .map((one) => ({ one, rank: isRandom ? Math.random() : 0 }))
    .toSorted((a, b) => a.rank - b.rank);
  const desiredSync = keywords.get('target_session_attrs') ?? 'any';
  const passes = desiredSync === 'prefer-standby' ? ['standby', 'any'] : [desiredSync];
  return passes.flatMap((attrs) => hosts.map(({ one }): Attempt => [one, attrs]));
}

/** Connects to the first host that meets target_session_attrs. Throws a CommandFailure if none does. */
export function connect(conninfo: string): Promise<Session> {
  return connectBy(openClient, conninfo);
}

async function connectBy(open: typeof borrowClient, conninfo: string): Promise<Session> {
  const byHost = new Map<string, CommandFailure>();
  for (const [one, attrs] of attemptsOf(conninfo)) {
    try {
      const client = await open(one, {
        applicationName: 'pgkeeper',
        connectTimeoutMs: connectTimeoutMs(one),
      });
      const unfit = await unfitness(client, attrs, connectTimeoutMs(one));
      if (unfit === null) return { client, conninfo: one };
      client.end().catch(() => discardClient(client));
      byHost.set(
        one,
        new CommandFailure(exitCodes.cannotConnect, `${describeTarget(one)}: the server is ${unfit}`),
      );
    } catch (error) {
      byHost.set(one, connectionFailure(one, error));
    }
  }
  const failures = [...byHost.values()];
  const [first, ...others] = failures;
  if (first !== undefined && others.length === 0) throw first;
  throw new CommandFailure(
    first?.exitCode ?? exitCodes.cannotConnect,
    failures.map((failure) => failure.message).join('\n'),
    [...new Set(failures.flatMap((failure) => failure.hints))],
  );
}

/** Our sessions override default_transaction_read_only. reset_val is the value that libpq would have seen. */
const roleSql = `select pg_is_in_recovery() as standby, reset_val = 'on' as read_only
  from pg_settings where name = 'default_transaction_read_only'`;

/** Why the server does not meet target_session_attrs, or null. */
async function unfitness(client: pg.Client, attrs: string, timeoutMs: number): Promise<string | null> {
  if (attrs === 'any') return null;
  const [row] = (await queryWithTimeout(client, roleSql, [], timeoutMs)).rows;
  if (row?.standby === true) return attrs === 'standby' || attrs === 'read-only' ? null : 'a standby';
  if (row?.read_only === true && attrs.startsWith('read-'))
    return attrs === 'read-only' ? null : 'read-only by default_transaction_read_only';
  return attrs === 'primary' || attrs === 'read-write' ? null : 'not a standby';
}

/** Calls `run` with a session, and always closes the session afterwards. */
export async function withSession<T>(conninfo: string, run: (session: Session) => Promise<T>): Promise<T> {
  const session = await connect(conninfo);
  try {
    return await run(session);
  } finally {
    await session.client.end().catch(() => undefined);
  }
}

/** Like withSession, for a poll that is repeated (postgres/client/reused-sessions.ts). */
export async function withReusedSession<T>(
  conninfo: string,
  run: (session: Session) => Promise<T>,
): Promise<T> {
  const session = await connectBy(borrowClient, conninfo);
  return useBorrowed(session.client, () => run(session));
}

/** The value of a setting on the session's server. Empty if it has none. */
export async function settingOn({ client }: Session, name: string): Promise<string> {
  const { rows } = await client.query<{ text: string | null }>('select current_setting($1, true) as text', [
    name,
  ]);
  return rows[0]?.text ?? '';
}
