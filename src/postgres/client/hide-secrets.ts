/** Keeps the passwords and verifiers that a superuser's session sends out of the server's log and statistics. */

/**
 * pgaudit stays on, because a change of a role belongs in the audit. It cuts the password from CREATE ROLE and
 * ALTER ROLE, but logs the whole text for any other statement of the same query. So send such a statement alone.
 */
export const hideSecretsSql = `set log_statement = none; set log_min_error_statement = panic;
  set log_min_duration_statement = -1; set log_min_duration_sample = -1; set log_transaction_sample_rate = 0;
  set log_parameter_max_length = 0; set debug_print_parse = off; set debug_print_rewritten = off; set debug_print_plan = off;
  set pgaudit.log_parameter = off; set pg_stat_statements.track_utility = off; set auto_explain.log_min_duration = -1`;
