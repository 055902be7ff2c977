/** Lists the rights from deploy/grants.sql that a role lacks, each as in `GRANT privilege TO role`. */
import { type Ask, ungrantedRights } from '../../postgres/registry/public-rights.js';

/** `name: 'RIGHT, RIGHT'` as rows of (name, right). */
function pairs(rights: Readonly<Record<string, string>>): string {
  const rows = Object.entries(rights).flatMap(([name, list]) =>
    list.split(', ').map((right) => `('${name}', '${right}')`),
  );
  return `(values ${rows.join(', ')})`;
}

const everyRow = 'SELECT, INSERT, UPDATE, DELETE';

const tableRights = pairs({
  node_info: everyRow,
  witness_info: everyRow,
  replica_info: everyRow,
  events: everyRow,
  node_state: everyRow,
  requests: everyRow,
  node_plan: everyRow,
  lag_samples: everyRow,
  replication_hosts: everyRow,
  zones: everyRow,
  settings: everyRow,
  settings_trial: everyRow,
  hba: everyRow,
  upgrade: everyRow,
  rebuilds: everyRow,
  backups: everyRow,
  backup_requests: everyRow,
  restore_tests: everyRow,
  health: 'SELECT',
  findings: 'SELECT',
  cluster_state: 'SELECT, UPDATE',
  cluster_plan: 'SELECT, UPDATE',
  status: 'SELECT',
  repl_status: 'SELECT',
  history: 'SELECT',
  lag_history: 'SELECT',
});

const parameterRights = pairs({
  synchronous_standby_names: 'ALTER SYSTEM',
  primary_conninfo: 'ALTER SYSTEM',
  primary_slot_name: 'ALTER SYSTEM',
  wal_retrieve_retry_interval: 'ALTER SYSTEM',
  'pg_keeper.fenced': 'ALTER SYSTEM',
  log_min_error_statement: 'SET',
  lc_messages: 'SET',
});

const serverFunctions = `array['pg_promote(boolean,integer)', 'pg_reload_conf()', 'pg_wal_replay_pause()', 'pg_wal_replay_resume()',
  'pg_show_all_file_settings()', 'pg_hba_file_rules()', 'pg_backup_start(text,boolean)', 'pg_backup_stop(boolean)', 'pg_ls_dir(text,boolean,boolean)',
  'pg_stat_file(text,boolean)', 'pg_read_binary_file(text)', 'pg_read_binary_file(text,bigint,bigint,boolean)']`;

/**
 * Needs PostgreSQL 15 or newer. A test revokes each right of deploy/grants.sql in turn, and expects this
 * query to report it.
 */
const missingRightsSql = `select v.missing from (
  select r.rolname::text, pg_has_role($1::name, r.oid, 'usage') from pg_roles r
    where r.rolname in ('pg_monitor', 'pg_signal_backend', 'pg_checkpoint', 'pg_use_reserved_connections')
  union all select 'USAGE ON SCHEMA ' || n.nspname, has_schema_privilege($1::name, n.oid, 'usage') from pg_namespace n
    where n.nspname = 'pgkeeper'
  union all select w.kind || ' ON pgkeeper.' || c.relname, has_table_privilege($1::name, c.oid, w.kind) from ${tableRights} as w(name, kind)
    join pg_class c on c.relname = w.name join pg_namespace n on n.oid = c.relnamespace and n.nspname = 'pgkeeper'
  union all select w.kind || ' ON SEQUENCE pgkeeper.' || c.relname, has_sequence_privilege($1::name, c.oid, w.kind)
    from unnest(array['USAGE', 'SELECT', 'UPDATE']) as w(kind), pg_class c join pg_namespace n on n.oid = c.relnamespace
    where c.relkind = 'S' and n.nspname = 'pgkeeper'
  union all select 'EXECUTE ON ALL FUNCTIONS IN SCHEMA pgkeeper', bool_and(has_function_privilege($1::name, p.oid, 'execute'))
    from pg_proc p join pg_namespace n on n.oid = p.pronamespace where n.nspname = 'pgkeeper'
  union all select 'EXECUTE ON FUNCTION ' || f.name, has_function_privilege($1::name, 'pg_catalog.' || f.name, 'execute') from unnest(${serverFunctions}) as f(name)
  union all select w.kind || ' ON PARAMETER ' || w.name, has_parameter_privilege($1::name, w.name, w.kind) from ${parameterRights} as w(name, kind)
  union all select 'SET ON PARAMETER pg_keeper.gate_order', has_parameter_privilege($1::name, 'pg_keeper.gate_order', 'SET')
    where current_setting('pg_keeper.gate_state', true) <> ''
  union all select 'EXECUTE ON FUNCTION pg_log_standby_snapshot()', has_function_privilege($1::name, p.oid, 'execute') from pg_proc p
    where p.proname = 'pg_log_standby_snapshot' and p.pronamespace = 'pg_catalog'::regnamespace
  union all select 'ALTER SYSTEM ON PARAMETER ' || s.name, has_parameter_privilege($1::name, s.name, 'ALTER SYSTEM') from pg_settings s
    where s.name = 'synchronized_standby_slots'
  union all select 'SELECT ON pg_catalog.' || f.name, has_table_privilege($1::name, 'pg_catalog.' || f.name, 'select') from unnest(array['pg_file_settings', 'pg_hba_file_rules']) as f(name)
) as v(missing, has) where not v.has`;

export interface Rights {
  readonly missing: readonly string[];
  /** The role has these only as long as PUBLIC has them. */
  readonly throughPublic: readonly string[];
}

/** Without `isComplete`, only the rights that PUBLIC has by default are examined. They fit every release. */
export async function readRights(ask: Ask, role: string, isComplete: boolean): Promise<Rights> {
  const ungranted = (await ungrantedRights(ask, role)).filter(({ isNeeded }) => isNeeded);
  const others = isComplete ? await ask(missingRightsSql, [role]) : [];
  return {
    missing: [
      ...ungranted.filter(({ isMissing }) => isMissing).map(({ privilege }) => privilege),
      ...others.map(({ missing }) => String(missing)),
    ],
    throughPublic: ungranted.filter(({ isMissing }) => !isMissing).map(({ privilege }) => privilege),
  };
}
