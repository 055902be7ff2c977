-- Parses a duration in a custom setting as the worker does: '250us', '500ms', '5s', '1min', '1h' or '1d'. A
-- bare number means seconds.
-- An invalid value gives the fallback, because a typing error must not make a probe fail. `pgkeeper check`
-- reports it.

create function pgkeeper.setting_ms(setting text, fallback_ms integer) returns integer
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
  ms numeric := (select q.amount * case q.unit when 'us' then 0.001 when 'ms' then 1 when 's' then 1000 when '' then 1000
                                               when 'min' then 60000 when 'h' then 3600000 when 'd' then 86400000 end
                 from pgkeeper.setting_quantity(setting) q);
begin
  return case when ms between 1 and 2147483647 then round(ms)::integer else fallback_ms end;
end
$$;

comment on function pgkeeper.setting_ms(text, integer) is 'The value of a duration setting, in milliseconds.';
