/** The form of the URI that each driver needs. test/hosts/applications.test.ts tries them on the real drivers. Pure. */
import {
  jdbcUrl,
  libpqUri,
  type Parameter,
  requireTcp,
  type UriParts,
  unknownToJdbc,
  uriWith,
} from './uri-formats.js';

export const defaultTimeoutSeconds = 3;

export interface DriverForm {
  readonly uri: string;
  /** The driver's name in a sentence. */
  readonly title: string;
  /** The keywords for TLS and authentication that the driver does not take in a URI. */
  readonly leftOut: readonly string[];
  /** What the application must do besides, or cannot rely on. */
  readonly notes: readonly string[];
}

const forms = {
  libpq: (parts) => ({ uri: libpqUri(parts), title: 'libpq', leftOut: [], notes: [] }),
  psycopg: (parts) => ({ uri: libpqUri(parts), title: 'psycopg', leftOut: [], notes: [] }),
  asyncpg: asyncpgForm,
  jdbc: (parts) => ({
    uri: jdbcUrl(parts),
    title: 'the JDBC driver',
    leftOut: unknownToJdbc(parts),
    notes: [],
  }),
  'postgres.js': postgresJsForm,
} as const satisfies Record<string, (parts: UriParts) => DriverForm>;

export type Driver = keyof typeof forms;

export function formFor(driver: Driver, parts: UriParts): DriverForm {
  return forms[driver](parts);
}

/** asyncpg and postgres.js send a parameter that they do not know to the server, which refuses the login. */
function splitSecurity(
  { security }: UriParts,
  isKnown: (parameter: Parameter) => boolean,
): { readonly known: readonly Parameter[]; readonly leftOut: readonly string[] } {
  return {
    known: security.filter(isKnown),
    leftOut: security.filter((one) => !isKnown(one)).map(([name]) => name),
  };
}

function asyncpgForm(parts: UriParts): DriverForm {
  const { known, leftOut } = splitSecurity(parts, ([name, value]) =>
    name === 'sslrootcert' ? value !== 'system' : /^ssl(mode|cert|key|crl|_min_protocol_version)$/.test(name),
  );
  return {
    uri: uriWith(parts, [...known, ['target_session_attrs', parts.attrs]]),
    title: 'asyncpg',
    leftOut,
    notes: [
      `asyncpg takes no timeout in a URI, so pass it: asyncpg.create_pool(uri, timeout=${parts.timeoutSeconds}). The URI needs asyncpg 0.28 or newer.`,
      'asyncpg gives up at a silent node, and does not try the next. pgkeeper connect avoids that.',
    ],
  };
}

function postgresJsForm(parts: UriParts): DriverForm {
  requireTcp(parts, 'postgres.js');
  const { known, leftOut } = splitSecurity(parts, ([name]) =>
    /^(ssl(mode|rootcert|cert|key)|channel_binding|require_auth)$/.test(name),
  );
  // The driver's manual advises `primary`. Its version 3 can take a standby for `read-write`.
  const attrs = parts.attrs === 'read-write' ? 'primary' : parts.attrs;
  return { uri: libpqUri({ ...parts, security: known, attrs }), title: 'postgres.js', leftOut, notes: [] };
}

export const nodePostgresAdvice: readonly string[] = [
  "node-postgres takes only one host, so no URI lets it find the master. On the application's host, run:",
  '  pgkeeper connect --install HOSTS',
  'Then connect to 127.0.0.1:5000. docs/drivers.md has the URL and its TLS option.',
];
