/** SQL for pg_file_settings, which shows each parameter name in the letter case in which it was typed. */

export const mayReadFileSettingsSql = `has_table_privilege('pg_file_settings', 'select') and has_function_privilege('pg_show_all_file_settings()', 'execute')`;

/** The name as PostgreSQL compares it. The database's collation could map I to a dotless i. */
export const fileSettingNameSql = 'lower(name collate "C")';

/**
 * Selects synchronous_standby_names from the operator's files. It skips postgresql.auto.conf, which has the
 * worker's override.
 */
export const configuredStandbyNamesSql = (view: string): string => `select setting from ${view}
  where ${fileSettingNameSql} = 'synchronous_standby_names' and sourcefile not like '%/postgresql.auto.conf'
  order by seqno desc limit 1`;
