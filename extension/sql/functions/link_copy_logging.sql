-- Gives a second session of this server the statement logging of this session. A caller may have switched
-- logging off because a conninfo has a password in it, and the second session is about to get that conninfo.
-- A setting that the role of the second session may not change stays as it is.

create function pgkeeper.link_copy_logging(link text, deadline timestamptz) returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
  changes text;
begin
  select string_agg(format('(%L, %L)', s.name, current_setting(s.name)), ', ') into changes
    from pg_settings s
    where s.name in ('log_statement', 'log_min_duration_statement', 'log_min_duration_sample',
                     'log_transaction_sample_rate', 'log_min_error_statement');
  perform pgkeeper.link_answer(link, format(
    'select count(set_config(name, value, false))::text from (values %s) as wanted (name, value)'
    ' where current_setting(name) <> value and %s',
    changes,
    case when current_setting('server_version_num')::integer >= 150000 then 'has_parameter_privilege(name, ''set'')'
         else 'current_setting(''is_superuser'')::boolean' end), deadline);
end
$$;

comment on function pgkeeper.link_copy_logging(text, timestamptz) is
  'Gives a second session of this server the statement logging of this session.';
