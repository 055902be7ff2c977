-- Puts a node, witness or replica into a zone. NULL takes it out. Call it in the transaction that registers the
-- server, so that the server never votes without its zone.

create function pgkeeper.set_zone(node text, zone text) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '10s'
as $$
declare
  epoch bigint;
  other text;
  done  text;
begin
  done := pgkeeper.begin_change('set_zone', null);
  if done is not null then
    return done::boolean;
  end if;
  if zone !~ '^[A-Za-z0-9][A-Za-z0-9_.-]{0,62}$' or lower(zone collate "C") = 'default' then
    raise exception 'set_zone: "%" is not the name of a zone', left(zone, 63)
      using errcode = 'invalid_parameter_value',
            hint = 'Use 1 to 63 letters, digits, dots, hyphens and underscores, and not "default". NULL removes the zone.';
  end if;
  perform pgkeeper.give_way(); -- Call this before locking: a call that changes nothing commits too.
  select c.epoch into strict epoch from pgkeeper.cluster_state c for update;
  if not exists (select from pgkeeper.witness_info w where w.name = node union all select from pgkeeper.replica_info r where r.name = node) then
    perform pgkeeper.check_planned_node('set_zone', node);
  end if;
  if (select z.zone from pgkeeper.zones z where z.name = node) is not distinct from set_zone.zone then
    return false;
  end if;
  -- Two spellings would pass for two zones.
  select z.zone into other from pgkeeper.zones z
    where z.name <> node and z.zone <> set_zone.zone and lower(z.zone collate "C") = lower(set_zone.zone collate "C");
  if found then
    raise exception 'set_zone: "%" differs from the zone "%" only in case', zone, other
      using errcode = 'invalid_parameter_value', hint = format('Write %s, or choose a name that is clearly another one.', other);
  end if;
  if exists (select from pgkeeper.node_info n where n.name = node) then
    perform pgkeeper.refuse_one_zone(node, zone, true);
  end if;
  if zone is null then
    delete from pgkeeper.zones z where z.name = node;
  else
    insert into pgkeeper.zones as z (name, zone) values (node, set_zone.zone)
      on conflict (name) do update set zone = excluded.zone;
  end if;
  insert into pgkeeper.events (epoch, node, code, sentence)
    values (epoch, node, 'zone-set', case when zone is null then format('%s has no zone', node) else format('%s is in zone %s', node, zone) end);
  return true;
end
$$;

comment on function pgkeeper.set_zone(text, text) is
  'Puts a node, witness or replica into a zone. NULL: it has none. Returns false if nothing changed.';
