-- One percent-encoded part of a connection URI, decoded; NULL if the encoding is invalid. Bytes outside ASCII
-- come back as octal escapes, because the database's encoding may not have those characters.

create function pgkeeper.uri_decoded(part text) returns text
language plpgsql immutable
set search_path = pg_catalog, pg_temp
set exit_on_error = off
as $$
begin
  if part ~ '%(?![0-9A-Fa-f]{2})|%00' then
    return null;
  end if;
  return (select encode(convert(coalesce(string_agg(coalesce(decode(t.piece[1], 'hex'), convert_to(t.piece[2], 'UTF8')), ''
                                                    order by t.place), ''), 'UTF8', 'UTF8'), 'escape')
          from regexp_matches(btrim(part), '%(..)|([^%]+)', 'g') with ordinality as t(piece, place));
exception when character_not_in_repertoire then
  return null;
end
$$;

comment on function pgkeeper.uri_decoded(text) is 'One part of a connection URI, decoded; NULL if it is invalid.';
