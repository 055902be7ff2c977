/**
 * The form of the pools' URI that each driver needs. Pure. docs/drivers.md has the code that the notes refer to, and
 * test/hosts/applications-lost-host.test.ts tries both on the real drivers.
 */
import type { Driver, DriverForm } from './driver-forms.js';
import { jdbcUrlWith, type Login, type Parameter, uriWith } from './uri-formats.js';

export interface PoolParts extends Login {
  /** For the login at one pool. */
  readonly timeoutSeconds: number;
  /** After this long without an answer, a client gives up its session. */
  readonly silenceSeconds: number;
  /** The pools offer TLS. */
  readonly hasTls: boolean;
}

type PoolForm = Omit<DriverForm, 'leftOut'>;

const marginMs = 5000;

/**
 * A pool that is paused, or waits for a new master, does not read. Linux counts that time towards tcp_user_timeout
 * if the client has more to send, and a driver counts it towards its limit for a query. So the limit outlasts both waits.
 */
export function silenceSecondsOf(failoverMs: number, pauseMs: number): number {
  return Math.round((Math.max(failoverMs, pauseMs) + marginMs) / 1000);
}

/** No form asks for the server's role: every pool leads to the master. */
const forms = {
  libpq: (parts) => spreadingLibpqForm(parts, 'libpq'),
  psycopg: (parts) => spreadingLibpqForm(parts, 'psycopg'),
  asyncpg: (parts) => ({
    uri: uriWith(parts, []),
    title: 'asyncpg',
    notes: [
      `asyncpg takes no timeouts in a URI, and gives up at a silent pool. Use the function in docs/drivers.md, "asyncpg", with timeout=${parts.timeoutSeconds} and silence=${parts.silenceSeconds}.`,
    ],
  }),
  jdbc: (parts) => ({
    uri: jdbcUrlWith(parts, [
      // With the default, prefer, the driver waits a second time for an unanswered login, without TLS.
      ['sslmode', parts.hasTls ? 'require' : null],
      ['loadBalanceHosts', 'true'],
      ['connectTimeout', parts.timeoutSeconds],
      ['socketTimeout', parts.silenceSeconds],
    ]),
    title: 'the JDBC driver',
    notes: [
      queryLimitNote('socketTimeout', parts),
      'With TLS, Java waits twice that long for a silent host.',
    ],
  }),
  'postgres.js': (parts) => ({
    uri: uriWith(parts, [
      ['sslmode', 'prefer'],
      ['connect_timeout', parts.timeoutSeconds],
      ['keep_alive', 1],
      ['query_timeout', parts.silenceSeconds],
      ['cancel_timeout', 2],
    ]),
    title: 'postgres.js',
    notes: [
      'query_timeout and cancel_timeout need postgres.js 4. With version 3, remove both, or the pools refuse the login.',
      'postgres.js begins with the first pool. To spread the clients, use the code in docs/drivers.md, "postgres.js".',
      queryLimitNote('query_timeout', parts),
    ],
  }),
  'node-postgres': (parts) => ({
    uri: uriWith(parts, [
      // The driver verifies the certificate in every other mode, and only the client knows where it keeps the CA's file.
      ['sslmode', parts.hasTls ? 'no-verify' : null],
      ['query_timeout', 1000 * parts.silenceSeconds],
    ]),
    title: 'node-postgres',
    notes: [
      `node-postgres takes only one host, so this URI needs the code in docs/drivers.md, "node-postgres", with connectionTimeoutMillis: ${1000 * parts.timeoutSeconds}.`,
      queryLimitNote('query_timeout', parts),
      ...(parts.hasTls
        ? [
            'To verify the pools, save the output of pgkeeper uri --ca as FILE, and replace sslmode=no-verify with sslmode=verify-full&sslrootcert=FILE.',
          ]
        : []),
    ],
  }),
} as const satisfies Record<Driver | 'node-postgres', (parts: PoolParts) => PoolForm>;

/** Without a driver, the form is for libpq 12 and newer. */
export function poolFormFor(driver: keyof typeof forms | undefined, parts: PoolParts): PoolForm {
  if (driver !== undefined) return forms[driver](parts);
  return {
    uri: uriWith(parts, libpqTimeouts(parts)),
    title: 'libpq',
    notes: [
      'This URI is for libpq 12 or newer, and its clients all take the first pool that works. For libpq 16 and other drivers, add --driver.',
    ],
  };
}

function libpqTimeouts({ timeoutSeconds, silenceSeconds }: PoolParts): readonly Parameter[] {
  return [
    ['connect_timeout', timeoutSeconds],
    ['tcp_user_timeout', 1000 * silenceSeconds],
    // A client that waits for an answer sends nothing, so only these probes can run into tcp_user_timeout.
    ['keepalives_idle', 5],
    ['keepalives_interval', 1],
  ];
}

function spreadingLibpqForm(parts: PoolParts, title: string): PoolForm {
  return {
    uri: uriWith(parts, [['load_balance_hosts', 'random'], ...libpqTimeouts(parts)]),
    title,
    notes: ['load_balance_hosts needs libpq 16. For an older libpq, leave out --driver.'],
  };
}

function queryLimitNote(option: string, { silenceSeconds }: PoolParts): string {
  return `${option} also ends a query that takes more than ${silenceSeconds} s. Raise it if you have longer queries.`;
}
