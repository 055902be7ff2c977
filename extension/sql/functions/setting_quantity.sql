-- Splits a custom setting into number and unit, by PostgreSQL's rules: an integer may be hexadecimal or
-- octal. Both are NULL if the setting is missing, negative or not a number.

create function pgkeeper.setting_quantity(setting text, out amount numeric, out unit text)
language plpgsql stable
set search_path = pg_catalog, pg_temp
set standard_conforming_strings = on
as $$
declare
  part text[] := regexp_match(current_setting(setting, true),
    '^\s*\+?(0[xX][0-9A-Fa-f]{1,15}|(?:[0-9]{1,20}\.?[0-9]{0,20}|\.[0-9]{1,20})(?:[eE][+-]?[0-9]{1,2})?)\s*([a-z]*)\s*$');
begin
  unit := part[2];
  if part[1] ~ '^0[xX]' then
    amount := ('x' || lpad(substr(part[1], 3), 16, '0'))::bit(64)::bigint;
  elsif part[1] ~ '^0[0-7]+$' then
    amount := (select sum(d.digit::numeric * 8::numeric ^ (d.place - 1))
               from string_to_table(reverse(part[1]), null) with ordinality as d(digit, place));
  else
    amount := part[1]::numeric;
  end if;
end
$$;

comment on function pgkeeper.setting_quantity(text) is 'The number and the unit of a setting.';
