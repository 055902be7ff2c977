-- Why a connection failed, fit to be shown. libpq's text repeats parts of the connection string, and for a string that
-- it cannot read even parts of a password. So only two kinds of lines pass, without the address before the reason:
-- libpq's own in English, and a server's message in any language, which follows its severity, a colon and two blanks.
-- Everything in quotation marks is masked (user, database, host name), except the address that pg_hba.conf lacks.

create function pgkeeper.connection_failure(state text, detail text) returns text
language plpgsql immutable
set search_path = pg_catalog, pg_temp
set standard_conforming_strings = on
as $$
declare
  -- In English, and the pairs that PostgreSQL's translations use. Written as code points for any server encoding.
  quotes constant text := '"\u00ab\u00bb\u201c-\u201e\u300c\u300d';
  reason text;
begin
  if state = '2F003' then
    return 'dblink asks a role that is not superuser for a password in the conninfo, and the server to ask for it';
  end if;
  select string_agg(distinct regexp_replace(masked.text, '^.* failed: (?:\S+:  )?|^.*:  ', ''), '; ')
    into reason
    from regexp_split_to_table(detail, '\n') as line(text),
         regexp_replace(regexp_replace(line.text, 'from host "([0-9a-f.:]+)"', 'from host \1'),
                        format('[%1$s][^%1$s]*[%1$s]', quotes), '"***"', 'g') as masked(text)
    where line.text ~ '^connection to server .* failed: |^could not translate host name '
       or masked.text ~ '\S:  \S' and line.text !~ '://';
  return coalesce(nullif(reason, ''), 'libpq does not accept the connection string, or its reason is withheld because it may repeat it');
end
$$;

comment on function pgkeeper.connection_failure(text, text) is 'Why a connection failed, without any value of the conninfo.';
