/**
 * The settings of every SQL session of pgkeeper. They replace whatever the server, the database, the role or
 * PGOPTIONS has as a default. synchronous_commit and track_activities are left alone: `check` reads them.
 */
import type pg from 'pg';
import { oldestMajor, since } from '../../core/formats/postgres-versions.js';

/** These could end the session. They come first, because they apply to the statements that follow. */
const limits = {
  statement_timeout: '0',
  exit_on_error: 'off',
  idle_session_timeout: '0',
  idle_in_transaction_session_timeout: '0',
  lock_timeout: '0',
} as const;

/** Any role may set these, in every supported version. client_encoding is in the startup message. */
const settings: Readonly<Record<string, string>> = {
  ...limits,
  role: 'none',
  // A standby refuses every query of a serializable transaction, also of this first one.
  transaction_isolation: "'read committed'",
  default_transaction_isolation: "'read committed'",
  default_transaction_read_only: 'off',
  default_transaction_deferrable: 'off',
  // No function or operator that others put into a schema is ever called.
  search_path: 'pg_catalog, pg_temp',
  // How statements are read.
  standard_conforming_strings: 'on',
  backslash_quote: 'safe_encoding',
  array_nulls: 'on',
  transform_null_equals: 'off',
  row_security: 'on',
  'plpgsql.extra_errors': 'none',
  // How results are written. `pg` reads only these formats.
  datestyle: 'iso, mdy',
  intervalstyle: 'postgres',
  timezone: "'UTC'",
  bytea_output: 'hex',
  extra_float_digits: '1',
  quote_all_identifiers: 'off',
  client_min_messages: 'notice',
  // Compiling a query or starting parallel workers takes longer than any of pgkeeper's queries.
  jit: 'off',
  max_parallel_workers_per_gather: '0',
  // A bind parameter may be a conninfo with its password.
  log_parameter_max_length_on_error: '0',
};

/** Any role may set these, but some versions lack them. */
const whereKnown: Readonly<Record<string, string>> = {
  force_parallel_mode: 'off',
  debug_parallel_query: 'off',
  restrict_nonsystem_relation_kind: '',
};

/** Only a superuser may set these, or from PostgreSQL 15 on a role that was granted SET. */
const wherePermitted: Readonly<Record<string, string>> = {
  session_replication_role: 'origin',
  log_parameter_max_length: '0',
  'auto_explain.log_parameter_max_length': '0',
};

/** Likewise, in a WAL sender. There a parameter is part of its statement, and it may hold a password. */
const unlogged: Readonly<Record<string, string>> = {
  log_statement: 'none',
  log_min_error_statement: 'panic',
  log_min_duration_statement: '-1',
  log_min_duration_sample: '-1',
};

function setWhere(values: Readonly<Record<string, string>>, condition: string): string {
  const rows = Object.entries(values).map(([name, value]) => `('${name}', '${value}')`);
  return `select set_config(name, value, false) from (values ${rows.join(', ')}) s (name, value)
  where current_setting(name, true) <> value and ${condition}`;
}

/** An unsupported server may lack these. Its session must still open, so that a command can name the version. */
const notInOlderVersions = ['idle_session_timeout', 'log_parameter_max_length_on_error', 'jit'];

export function sessionSettingsSql(major: number, isWalSender = false): string {
  const lacking = major > 0 && major < oldestMajor ? notInOlderVersions : [];
  const all = { ...(major >= since.transactionTimeout ? { transaction_timeout: '0' } : {}), ...settings };
  const maySet =
    major >= since.parameterPrivileges
      ? "has_parameter_privilege(name, 'set')"
      : "current_setting('is_superuser') = 'on'";
  return [
    ...Object.entries(all)
      .filter(([name]) => !lacking.includes(name))
      .map(([name, value]) => `set ${name} = ${value}`),
    setWhere(whereKnown, 'true'),
    setWhere({ ...wherePermitted, ...(isWalSender ? unlogged : {}) }, maySet),
  ].join('; ');
}

/** Call it before connecting. The function that it returns gives the major version of the client's server. */
export function watchVersion(client: pg.Client): () => number {
  let major = 0;
  client.connection.on('parameterStatus', (status: { parameterName: string; parameterValue: string }) => {
    if (status.parameterName === 'server_version') major = Number.parseInt(status.parameterValue, 10);
  });
  return () => major;
}

/** libpq's `options` with the limits lifted, for a client in which pgkeeper cannot run a statement. */
export function withoutLimits(options: string | undefined): string {
  const own = Object.entries({ ...limits, role: 'none' }).map(([name, value]) => `-c ${name}=${value}`);
  return [options ?? '', ...own].join(' ').trim();
}
