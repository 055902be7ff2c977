-- Appends a keyword to a conninfo, overriding any earlier value. Returns NULL if nothing can be appended:
-- after an empty value ("password="), libpq would read the new keyword as that value, and a trailing
-- backslash would escape the separating space.

create function pgkeeper.conninfo_override(conninfo text, keyword text, value text) returns text
language plpgsql immutable
set search_path = pg_catalog, pg_temp
set standard_conforming_strings = on
as $$
begin
  if conninfo ~ '^postgres(ql)?://' then
    -- Encode only the characters that occur in addresses and names. Other values are not passed for a URI.
    return conninfo
      || case when substring(conninfo from '^postgres(?:ql)?://(?:[^@/]*@)?(.*)$') not like '%?%' then '?'
              when conninfo ~ '&$|^[^?]*\?$' then '' else '&' end
      || keyword || '='
      || replace(replace(replace(replace(replace(value, '%', '%25'), '/', '%2F'), ' ', '%20'), '&', '%26'), '=', '%3D');
  elsif conninfo ~ '[=\\]\s*$' then
    return null;
  end if;
  return conninfo || ' ' || keyword || '=''' || replace(replace(value, '\', '\\'), '''', '\''') || '''';
end
$$;

comment on function pgkeeper.conninfo_override(text, text, text) is
  'The conninfo with the value of one keyword overridden.';
