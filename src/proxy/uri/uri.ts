/** `pgkeeper uri`: one connection URI with every node in it, which finds the master wherever it is, or with every pool. */

import { type ConnectionOptions, conninfoOf } from '../../cluster/connection/connection-options.js';
import { type Session, withSession } from '../../cluster/connection/session.js';
import { sqlFailure } from '../../cluster/connection/sql-failure.js';
import { answered, pollWithReplicas } from '../../cluster/polls/cluster-poll.js';
import { parseConninfo } from '../../core/formats/conninfo.js';
import { withoutDemand } from '../../core/formats/login-demands.js';
import { parseTarget } from '../../postgres/client/connect.js';
import { passwordIn, resolveKeywords, withoutService } from '../../postgres/client/connection-parameters.js';
import { defaultPort, wholeConninfo } from '../../postgres/client/node-address.js';
import { CommandFailure, type ExitCode, exitCodes, wrongUsage } from '../../terminal/exit-codes.js';
import { print, printJson, printStderr } from '../../terminal/output.js';
import { parseDuration } from '../../text/duration.js';
import { portOf } from '../config/options.js';
import { poolsOfferTls } from '../files/pool-greeting.js';
import { authorityCertificate } from './authority.js';
import { printDashboard } from './dashboard.js';
import {
  type Driver,
  type DriverForm,
  defaultTimeoutSeconds,
  formFor,
  nodePostgresAdvice,
} from './driver-forms.js';
import { poolFormFor } from './pool-forms.js';
import { registeredPools } from './pools.js';
import type { Address, SessionAttrs, UriParts } from './uri-formats.js';

export interface UriOptions extends ConnectionOptions {
  readonly json?: boolean;
  readonly withPassword?: boolean;
  readonly clientUser?: string;
  readonly clientDbname?: string;
  readonly pools?: boolean;
  readonly ca?: boolean;
  /** HAProxy's write port. */
  readonly haproxy?: string;
  readonly dashboard?: string | true;
  readonly reads?: boolean;
  readonly replicas?: boolean;
  readonly targetSessionAttrs: SessionAttrs;
  readonly connectTimeout?: string;
  readonly jdbc?: boolean;
  readonly driver?: Driver | 'node-postgres';
}

export async function runUri(options: UriOptions): Promise<ExitCode> {
  const { dashboard } = options;
  if (dashboard !== undefined) {
    await withSession(conninfoOf(options), (session) =>
      printDashboard(session, dashboard === true ? null : dashboard, options.json === true),
    );
    return exitCodes.done;
  }
  if (options.clientUser === '' || options.clientDbname === '')
    throw wrongUsage('--client-user and --client-dbname must not be empty');
  if (options.ca === true) {
    const certificate = await withSession(conninfoOf(options), authorityCertificate);
    if (options.json === true) printJson({ certificate });
    else print(certificate.trimEnd());
    return exitCodes.done;
  }
  const { driver, connectTimeout, haproxy } = options;
  const given = connectTimeout === undefined ? null : secondsOf(connectTimeout);
  const writePort = haproxy === undefined ? null : String(portOf('--haproxy', haproxy));
  if (options.pools === true) {
    if (options.clientUser === undefined)
      throw wrongUsage(
        "--pools needs --client-user, because a pool admits neither superusers nor the workers' role",
      );
    if (options.jdbc === true || (driver !== undefined && driver !== 'libpq' && driver !== 'psycopg'))
      throw wrongUsage(`${driver ?? 'jdbc'} cannot leave a lost host in a list of pools`, [
        "On the application's host, run pgkeeper connect --install HOSTS, and connect to 127.0.0.1:6432. See docs/connect.md.",
      ]);
    const form = await withSession(conninfoOf(options), (session) =>
      poolForm(session, { ...options, driver }, given ?? defaultTimeoutSeconds),
    );
    printForm(form, options);
    return exitCodes.done;
  }
  if (driver === 'node-postgres') {
    const notes = nodePostgresAdvice;
    if (options.json === true) printJson({ uri: null, driver, notes });
    else print(notes.join('\n'));
    return exitCodes.done;
  }
  const timeout = given ?? (driver === undefined && writePort === null ? null : defaultTimeoutSeconds);
  const parts = await withSession(conninfoOf(options), async (session) => ({
    ...loginOf(session, options),
    places:
      writePort !== null
        ? await proxyPlaces(session, writePort)
        : [...(options.replicas === true ? await replicaRanks(session) : []), ...(await placesOf(session))],
    attrs:
      options.reads === true || options.replicas === true ? 'prefer-standby' : options.targetSessionAttrs,
    timeoutSeconds: timeout,
  }));
  printForm(formFor(driver ?? (options.jdbc === true ? 'jdbc' : 'libpq'), parts), options);
  if (driver === undefined && options.jdbc !== true && options.json !== true) printStderr(hintFor(timeout));
  return exitCodes.done;
}

/** The session's TLS options are for the servers' certificates, so the pools' URI has none of them. */
async function poolForm(
  session: Session,
  options: Omit<UriOptions, 'driver'> & { readonly driver: 'libpq' | 'psycopg' | undefined },
  timeoutSeconds: number,
): Promise<DriverForm> {
  const { security, ...login } = loginOf(session, options);
  const { conninfos, ...pools } = await registeredPools(session);
  const parts = { ...login, ...pools, places: conninfos.map(placeOf), timeoutSeconds };
  const form = poolFormFor(options.driver, parts);
  return { ...form, leftOut: security.map(([name, value]) => `${name}=${value}`) };
}

function printForm({ uri, title, leftOut, notes }: DriverForm, { driver, json }: UriOptions): void {
  if (leftOut.length > 0)
    printStderr(`warning: the URL lacks ${leftOut.join(', ')}; configure ${title} for that`);
  if (json === true) printJson(driver === undefined ? { uri } : { uri, driver, notes });
  else {
    print(uri);
    for (const note of notes) printStderr(`note: ${note}`);
  }
}

function hintFor(timeoutSeconds: number | null): string {
  const lack = timeoutSeconds === null ? ', and has no connect timeout' : '';
  return `hint: this URI is for libpq${lack}. For a tested form, add --driver with libpq, psycopg, asyncpg, jdbc, postgres.js or node-postgres.`;
}

function secondsOf(text: string): number {
  const parsed = parseDuration(text);
  if (parsed.kind === 'problem') throw wrongUsage(`--connect-timeout: ${parsed.message}`);
  if (parsed.ms < 1000 || parsed.ms % 1000 !== 0)
    throw wrongUsage('--connect-timeout: give whole seconds, 1s or more');
  return parsed.ms / 1000;
}

const securityKeywords = [
  'sslmode',
  'sslrootcert',
  'sslcert',
  'sslkey',
  'sslcrl',
  'sslcrldir',
  'ssl_min_protocol_version',
  'channel_binding',
  'require_auth',
] as const;

/** These belong to the login of one role. */
const loginKeywords: ReadonlySet<string> = new Set(['sslcert', 'sslkey', 'require_auth']);

/** The user, database and TLS options default to this session's. */
function loginOf(
  session: Session,
  options: Omit<UriOptions, 'driver'>,
): Pick<UriParts, 'user' | 'password' | 'database' | 'security'> {
  const target = parseTarget(session.conninfo);
  const user = options.clientUser ?? target.user;
  if (options.withPassword === true && user !== target.user)
    throw wrongUsage(
      `--with-password: this command knows only the password of "${target.user}", not that of "${user}"`,
      ['Leave out --with-password, and give the client its password separately.'],
    );
  const keywords = keywordsOf(withoutDemand(withoutService(session.conninfo)));
  const security = securityKeywords.flatMap((name) => {
    const value = keywords.get(name);
    return value === undefined || (user !== target.user && loginKeywords.has(name))
      ? []
      : [[name, value] as const];
  });
  return {
    user,
    password: options.withPassword === true ? passwordOf(session) : null,
    database: options.clientDbname ?? target.database,
    security,
  };
}

function passwordOf({ conninfo }: Session): string {
  const password = passwordIn(resolveKeywords(conninfo));
  if (password === undefined)
    throw new CommandFailure(exitCodes.failed, '--with-password: no password was given or found', [
      'Give it in -d, in PGPASSWORD or in ~/.pgpass.',
    ]);
  return password;
}

/** Lists the master first, so that a client finds it at the first attempt. */
async function placesOf({ client }: Session): Promise<readonly Address[]> {
  const { rows } = await client
    .query<{ name: string; conninfo: string }>(
      'select name, conninfo from pgkeeper.node_info order by is_master desc, is_nextmaster desc, seqno',
    )
    .catch((error: unknown) => {
      throw sqlFailure(error);
    });
  if (rows.length === 0)
    throw new CommandFailure(exitCodes.failed, 'no node is registered', [
      'On the master: pgkeeper add-node NAME CONNINFO',
    ]);
  return rows.map(({ conninfo }) => placeOf(conninfo));
}

/** The cluster registers only pools, and each of them has an HAProxy on its host. */
async function proxyPlaces(session: Session, port: string): Promise<readonly Address[]> {
  const hosts = [...new Set((await registeredPools(session)).conninfos.map((one) => placeOf(one).host))];
  if ((await poolsOfferTls(hosts.map((host) => `host=${host} port=${port}`))) === null)
    printStderr(
      `warning: from here, port ${port} answers on none of the pools' hosts. If HAProxy has another write port, give it: --haproxy PORT`,
    );
  return hosts.map((host) => ({ host, port }));
}

/** Only a replica that answers can show that it has no delay. */
async function replicaRanks(session: Session): Promise<readonly Address[]> {
  const { replicas = [] } = (await pollWithReplicas(session)) ?? {};
  return replicas.flatMap((replica) => {
    const own = answered(replica)?.observation;
    if (own?.inRecovery === true && own.isDelayed !== true) return [placeOf(replica.voter.conninfo)];
    const why = own === undefined ? 'does not answer' : own.inRecovery ? 'is delayed' : 'was promoted';
    printStderr(`leaving out the replica ${replica.voter.name}, which ${why}`);
    return [];
  });
}

function placeOf(conninfo: string): Address {
  const keywords = keywordsOf(wholeConninfo(conninfo));
  return {
    host: keywords.get('host') || keywords.get('hostaddr') || 'localhost',
    port: keywords.get('port') || defaultPort,
  };
}

function keywordsOf(conninfo: string): ReadonlyMap<string, string> {
  const parsed = parseConninfo(conninfo);
  return parsed.kind === 'parsed' ? parsed.keywords : new Map();
}
