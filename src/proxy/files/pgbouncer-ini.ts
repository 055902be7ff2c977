/** Writes the files of a PgBouncer in front of HAProxy's write port. Pure. */

import { poolAuthDatabase, poolAuthQuery, poolRole } from '../../postgres/upkeep/pool-login.js';
import { poolKeepaliveLines } from '../../settings/keepalives.js';
import { type Endpoint, waitMsOf } from './haproxy-cfg.js';
import { connectQuery } from './pool-session.js';

/** An older one knows neither prepared statements in transaction mode nor all of these settings. */
export const oldestPgBouncer = '1.22';

/** `versionText` is what `pgbouncer --version` prints. Returns the version if it is too old, or else null. */
export function tooOldPgBouncer(versionText: string): string | null {
  const version = /PgBouncer (\d+\.\d+)/.exec(versionText)?.[1];
  const isOlder =
    version !== undefined && version.localeCompare(oldestPgBouncer, 'en', { numeric: true }) < 0;
  return isOlder ? version : null;
}

export interface PoolTls {
  /** Refuses sessions without TLS, on both sides. */
  readonly isRequired: boolean;
  readonly certFile: string;
  readonly keyFile: string;
  /** Verifies the servers' certificates. Their names cannot be verified, because the pool knows only HAProxy. */
  readonly serverCaFile: string | null;
}

export interface PoolPlan {
  /** The comment at the top. */
  readonly heading: readonly string[];
  /** The host `*` is every address. */
  readonly listen: Endpoint;
  /** HAProxy's write port. */
  readonly target: Endpoint;
  /** The host of `target` for the sessions of applications, if HAProxy limits those. */
  readonly entryHost?: string;
  /** The registry's database. */
  readonly database: string;
  /** The path of the text of `formatUserlist`. */
  readonly userlistFile: string;
  /** Also takes passwords that are stored as MD5. */
  readonly takesMd5: boolean;
  readonly tls: PoolTls | null;
  /** The value of track_extra_parameters. */
  readonly tracked: string;
  /** T. */
  readonly failoverMs: number;
}

const withoutTls = `
; The clients have no TLS, so the pool must not pass a client rule that asks for it.
server_tls_sslmode = disable
`;

function tlsLines({ isRequired, certFile, keyFile, serverCaFile }: PoolTls): string {
  const mode = isRequired ? 'require' : 'prefer';
  return `
client_tls_sslmode = ${mode}
client_tls_cert_file = ${certFile}
client_tls_key_file = ${keyFile}
server_tls_sslmode = ${serverCaFile === null ? mode : `verify-ca\nserver_tls_ca_file = ${serverCaFile}`}
`;
}

export function pgbouncerIni(plan: PoolPlan): string {
  const { listen, target, tls } = plan;
  const waitSeconds = Math.ceil(waitMsOf(plan.failoverMs) / 1000);
  return `${plan.heading.map((line) => `; ${line}`).join('\n')}
; It needs PgBouncer ${oldestPgBouncer} or newer.

[databases]
; With connect_query, the server's module pg_keeper keeps the clients apart. A server without it ends the session.
* = host=${plan.entryHost ?? target.host} port=${target.port} auth_user=${poolRole} connect_query='${connectQuery(plan.tracked)}'
; The lookup of passwords has its own sessions, so a busy database blocks no login.
${poolAuthDatabase} = host=${target.host} port=${target.port} dbname='${plan.database.replaceAll("'", "''")}' pool_size=2

[pgbouncer]
listen_addr = ${listen.host}
listen_port = ${listen.port}
unix_socket_dir =

; The workers pause the pool in a switchover. That takes effect between two transactions.
pool_mode = transaction
admin_users = ${poolRole}
max_prepared_statements = 200
; These settings follow each client. The list must fit connect_query, so change it only with --set. That needs a restart.
track_extra_parameters = ${plan.tracked}
; Each client needs an open file.
max_client_conn = 800

auth_type = ${plan.takesMd5 ? 'md5' : 'scram-sha-256'}
auth_file = ${plan.userlistFile}
auth_dbname = ${poolAuthDatabase}
auth_query = ${poolAuthQuery}

; HAProxy keeps a new connection waiting until there is a master. PgBouncer refuses clients after a failed login.
server_connect_timeout = ${waitSeconds}
server_login_retry = 0.1
client_login_timeout = ${2 * waitSeconds}
${poolKeepaliveLines}
log_connections = 0
log_disconnections = 0
${tls === null ? withoutTls : tlsLines(tls)}`;
}

/** PgBouncer logs in with this password, so it cannot be a hash. */
export function formatUserlist(password: string): string {
  return `"${poolRole}" "${password.replaceAll('"', '""')}"\n`;
}

export function passwordInUserlist(text: string): string | null {
  return new RegExp(`^"${poolRole}" "(.+)"\\r?$`, 'm').exec(text)?.[1]?.replaceAll('""', '"') ?? null;
}
