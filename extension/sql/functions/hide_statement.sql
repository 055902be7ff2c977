-- Keeps the text of a failing statement out of the server log until the end of the transaction. PostgreSQL
-- logs the statement with every error (log_min_error_statement), including the password in a conninfo.
-- Returns the previous setting, for show_statement. Does nothing unless the role is a superuser or has the
-- grant of deploy/grants.sql.

create function pgkeeper.hide_statement() returns text
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set exit_on_error = off
as $$
declare
  before text := current_setting('log_min_error_statement');
begin
  perform set_config('log_min_error_statement', 'panic', true);
  return before;
exception when insufficient_privilege then
  return null;
end
$$;

comment on function pgkeeper.hide_statement() is 'Keeps a failing statement out of the log until show_statement, or the end of the transaction.';
