-- Returns the keywords of a libpq connection string or URI, in order. A row with a NULL keyword or value
-- marks a syntax error. src/core/formats/conninfo.ts has the same grammar.

create function pgkeeper.conninfo_keywords(conninfo text) returns table (keyword text, value text)
language plpgsql immutable
set search_path = pg_catalog, pg_temp
set standard_conforming_strings = on
as $$
declare
  uri   text[] := regexp_match(conninfo, '^postgres(?:ql)?://(.*)$');
  rest  text := conninfo;
  part  text[];
  login text;
  item  text;
  hosts text[] := '{}';
  ports text[] := '{}';
begin
  if uri is null then
    while rest !~ '^[ \t-\r]*$' loop
      part := regexp_match(rest, '^([ \t-\r]*([^= \t-\r]*)[ \t-\r]*=[ \t-\r]*)');
      rest := substr(rest, length(part[1]) + 1);
      item := substring(rest from case when rest like '''%' then '^''(?:[^''\\]|\\.)*''' else '^(?:[^ \t-\r\\]|\\.?)*' end);
      return query select part[2], regexp_replace(regexp_replace(item, '^''(.*)''$', '\1'), '\\(.?)', '\1', 'g');
      rest := substr(rest, length(item) + 1);
    end loop;
    return;
  end if;

  login := coalesce(substring(uri[1] from '^[^@/]*@'), '');
  part := regexp_match(left(login, -1), '^([^:]*):?(.*)$')
       || regexp_match(substr(uri[1], length(login) + 1), '^([^/?]*)/?([^?]*)\??(.*)$');
  foreach item in array string_to_array(part[3], ',') loop
    uri := regexp_match(item, '^(?:\[([^]]+)\]|([^:[][^:]*|))(?::( *[0-9]* *))?$');
    if uri is null then
      return next;
    end if;
    hosts := hosts || coalesce(uri[1], uri[2], '');
    ports := ports || coalesce(uri[3], '');
  end loop;
  return query
    select p.name, pgkeeper.uri_decoded(p.encoded)
    from (values ('user', part[1]), ('password', part[2]), ('dbname', part[4]),
                 ('host', array_to_string(hosts, ',')), ('port', array_to_string(ports, ','))) as p(name, encoded)
    where p.encoded <> '';
  return query
    select pgkeeper.uri_decoded(pair[1]), case when cardinality(pair) = 2 then pgkeeper.uri_decoded(pair[2]) end
    from regexp_split_to_table(regexp_replace(nullif(part[5], ''), '&$', ''), '&') as parameter,
         string_to_array(parameter, '=') as pair;
end
$$;

comment on function pgkeeper.conninfo_keywords(text) is 'The keywords of a conninfo in order; a NULL marks a syntax error.';
