-- Returns why a connection failed, in a form that is safe to show. libpq's text repeats parts of the
-- connection string, and even parts of a password if it cannot parse the string.
-- Only two kinds of lines are kept, without the address that precedes the reason: libpq's own messages in
-- English, and a server's message in any language, which follows its severity, a colon and two spaces.
-- Everything in quotation marks is masked (user, database, host name), except the client address that
-- pg_hba.conf lacks, and a database or role that the server has found: its name is no part of a password.

create function pgkeeper.connection_failure(state text, detail text) returns text
language plpgsql immutable
set search_path = pg_catalog, pg_temp
set standard_conforming_strings = on
as $$
declare
  -- The quotation marks of English and of PostgreSQL's translations, as code points so that they work in any
  -- server encoding.
  quotes constant text := '"\u00ab\u00bb\u201c-\u201e\u300c\u300d';
  reason text;
begin
  if state = '2F003' then
    return 'dblink asks a role that is not superuser for a password in the conninfo, and the other server must use password authentication';
  end if;
  reason := substring(detail from '(?n)^connection to server .* failed: FATAL:  ((?:permission denied for database|too many connections for (?:database|role)) ".*")$');
  if reason is not null then
    return reason;
  end if;
  select string_agg(distinct regexp_replace(masked.text, '^.* failed: (?:\S+:  )?|^.*:  ', ''), '; ')
    into reason
    from regexp_split_to_table(detail, '\n') as line(text),
         regexp_replace(regexp_replace(line.text, 'from host "([0-9a-f.:]+)"', 'from host \1'),
                        format('[%1$s][^%1$s]*[%1$s]', quotes), '"***"', 'g') as masked(text)
    where line.text ~ '^connection to server .* failed: |^could not translate host name '
       or masked.text ~ '\S:  \S' and line.text !~ '://';
  return coalesce(nullif(reason, ''), 'libpq does not accept the connection string, or its message is withheld because it may contain the password');
end
$$;

comment on function pgkeeper.connection_failure(text, text) is 'Why a connection failed, without any value of the conninfo.';
