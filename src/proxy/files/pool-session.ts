/**
 * The two settings of PgBouncer with which the server's module keeps pooled clients apart.
 * docs/internals/pooled-sessions.md explains them. Pure.
 */
import { wrongUsage } from '../../terminal/exit-codes.js';

/**
 * PgBouncer refuses a login that gives any other setting, except its own five, such as TimeZone. The module has the
 * same list, in pool_carrier.c, because PgBouncer cannot send a connect_query of over 500 bytes.
 */
const loginSettings = [
  'IntervalStyle',
  'search_path',
  'role',
  'statement_timeout',
  'lock_timeout',
  'transaction_timeout',
  'idle_in_transaction_session_timeout',
  'idle_session_timeout',
  'default_transaction_isolation',
  'default_transaction_read_only',
  'default_transaction_deferrable',
  'synchronous_commit',
  'client_min_messages',
  'extra_float_digits',
  'bytea_output',
  'row_security',
  'work_mem',
  'maintenance_work_mem',
  'jit',
  'geqo',
  'plan_cache_mode',
  'scram_iterations',
];

/** Each carries 120 bytes of a client's settings. */
const carriers = Array.from({ length: 32 }, (_, number) => `pgk.p${number}`);

const maxListLength = 400;

/** The value of track_extra_parameters. `more` are further settings that clients may give at login. */
export function trackedParameters(more: readonly string[] = []): string {
  return [...new Set([...loginSettings, ...more, ...carriers])].join(',');
}

/**
 * The value of connect_query. PgBouncer ignores an error there, so exit_on_error ends the session on a server that
 * lacks the module.
 */
export function connectQuery(tracked: string): string {
  const more = tracked.split(',').filter((name) => !loginSettings.includes(name) && !carriers.includes(name));
  const list = ['on', ...more].join(',');
  if (list.length > maxListLength)
    throw wrongUsage(
      `the names of track_extra_parameters may have at most ${maxListLength} characters together`,
    );
  return `set local exit_on_error = on; show pg_keeper.pool_version; set local pg_keeper.pool = $$${list}$$`;
}
