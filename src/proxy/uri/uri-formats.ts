/** Writes a multi-host connection URI in the syntax of libpq or of the PostgreSQL JDBC driver. Pure. */
import { isSocketHost } from '../../core/formats/conninfo-rules.js';
import { CommandFailure, exitCodes } from '../../terminal/exit-codes.js';

/** JDBC's targetServerType for each value of libpq's target_session_attrs. */
const serverTypes = {
  'read-write': 'primary',
  primary: 'primary',
  'prefer-standby': 'preferSecondary',
  standby: 'secondary',
  'read-only': 'secondary',
  any: 'any',
} as const;

export type SessionAttrs = keyof typeof serverTypes;

export interface Address {
  readonly host: string;
  readonly port: string;
}

export type Parameter = readonly [name: string, value: string | number | null];

export interface Login {
  readonly places: readonly Address[];
  readonly user: string;
  readonly password: string | null;
  readonly database: string;
}

export interface UriParts extends Login {
  /** libpq's keywords for TLS and authentication. */
  readonly security: readonly Parameter[];
  readonly attrs: SessionAttrs;
  readonly timeoutSeconds: number | null;
}

export function libpqUri(parts: UriParts): string {
  return uriWith(parts, [
    ...parts.security,
    ['target_session_attrs', parts.attrs],
    ['connect_timeout', parts.timeoutSeconds],
  ]);
}

/** Takes the login, the nodes and the database from `parts`, and no other parameters than those given. */
export function uriWith(parts: Login, parameters: readonly Parameter[]): string {
  const password = parts.password === null ? '' : `:${encodeURIComponent(parts.password)}`;
  return `postgresql://${encodeURIComponent(parts.user)}${password}@${pathOf(parts)}${queryOf(parameters)}`;
}

/** The keywords that mean the same to JDBC. sslkey does not: the driver needs another file format. */
const jdbcNames: ReadonlyMap<string, string> = new Map([
  ['sslmode', 'sslmode'],
  ['sslrootcert', 'sslrootcert'],
  ['channel_binding', 'channelBinding'],
]);

function jdbcNameOf([name, value]: Parameter): string | undefined {
  // JDBC would take "system" for the name of a file.
  return name === 'sslrootcert' && value === 'system' ? undefined : jdbcNames.get(name);
}

/** The keywords that jdbcUrl leaves out. */
export function unknownToJdbc({ security }: UriParts): readonly string[] {
  return security.filter((one) => jdbcNameOf(one) === undefined).map(([name]) => name);
}

export function requireTcp({ places }: UriParts, driver: string): void {
  const socket = places.find(({ host }) => isSocketHost(host));
  if (socket !== undefined)
    throw new CommandFailure(
      exitCodes.failed,
      `a node is registered with the socket directory ${socket.host}, and ${driver} needs TCP`,
      ['Register the nodes with host names or IP addresses.'],
    );
}

export function jdbcUrl(parts: UriParts): string {
  requireTcp(parts, 'JDBC');
  const security = parts.security.flatMap((one): Parameter[] => {
    const name = jdbcNameOf(one);
    return name === undefined ? [] : [[name, one[1]]];
  });
  return jdbcUrlWith(parts, [
    ...security,
    ['targetServerType', serverTypes[parts.attrs]],
    ['connectTimeout', parts.timeoutSeconds],
  ]);
}

/** Like `uriWith`, in JDBC's syntax. */
export function jdbcUrlWith(parts: Login, parameters: readonly Parameter[]): string {
  const query = queryOf([['user', parts.user], ['password', parts.password], ...parameters]);
  return `jdbc:postgresql://${pathOf(parts)}${query}`;
}

function pathOf({ places, database }: Login): string {
  const hosts = places.map(
    ({ host, port }) => `${host.includes(':') ? `[${host}]` : encodeURIComponent(host)}:${port}`,
  );
  return `${hosts.join(',')}/${encodeURIComponent(database)}`;
}

function queryOf(parameters: readonly Parameter[]): string {
  const query = parameters
    .flatMap(([name, value]) => (value === null ? [] : [`${name}=${encodeURIComponent(value)}`]))
    .join('&');
  return query === '' ? '' : `?${query}`;
}
