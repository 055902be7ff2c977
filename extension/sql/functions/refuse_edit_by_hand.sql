-- Refuses manual changes of node_info, witness_info and replica_info, except to conninfo and upstream. The
-- workers and the functions rely on these tables.
-- A row that bypassed the checks of add_node and del_node, a wrong is_master or a wrong
-- witness identity causes damage much later.
-- This guards against accidents only. A change is allowed:
-- - if pg_keeper.edit_node_info is on, which the functions and the workers set for themselves;
-- - in a worker's session, named 'pgk STATE NAME', because 0.1.0 workers do not know that setting;
-- - if the registry has no master or belongs to another cluster, because it is being restored or emptied.
-- The existing trigger calls this function. Creating a new trigger would lock node_info during an upgrade,
-- and block the workers.

create function pgkeeper.refuse_edit_by_hand(kind text, operation text, before jsonb, after jsonb) returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
set standard_conforming_strings = on
as $$
declare
  named  text := coalesce(before, after) ->> 'name';
  master text;
  edited text;
begin
  if current_setting('pg_keeper.edit_node_info', true) = 'on' or current_setting('application_name') like 'pgk %' then
    return;
  end if;
  if operation = 'UPDATE' then
    select string_agg(key, ', ') into edited
      from jsonb_each(before) b join jsonb_each(after) a using (key)
      where key not in ('conninfo', 'upstream') and a.value <> b.value;
    if edited is null then
      return;
    end if;
  end if;
  select c.master into master from pgkeeper.cluster_state c
    where coalesce(c.system_identifier, c.promotions -> -1 ->> 'drill') = (select s.system_identifier::text from pg_control_system() s);
  if master is null then
    return;
  end if;
  raise exception '%', case operation
      when 'INSERT' then format('%s "%s" cannot be registered by INSERT', kind, named)
      when 'UPDATE' then format('%s of %s "%s" cannot be changed by UPDATE', edited, kind, named)
      when 'DELETE' then format('%s "%s" cannot be removed by DELETE', kind, named)
      else format('the %s cannot be removed by TRUNCATE', case kind when 'witness' then 'witnesses' else kind || 's' end) end
    using errcode = 'object_not_in_prerequisite_state',
          detail = format('The workers rely on pgkeeper.%s_info, so only conninfo may be changed directly. To repair the table '
                          'anyway, run in this session: SET pg_keeper.edit_node_info = on.', kind),
          hint = case
            when operation = 'INSERT' and kind = 'node' then format('SELECT pgkeeper.add_node(%L, ''...''); it checks the server first.', named)
            when operation = 'INSERT' and kind = 'replica' then format('SELECT pgkeeper.add_replica(%L, ''...''); it checks the server first.', named)
            when operation = 'INSERT' then format('SELECT pgkeeper.add_witness(%L, ''...''); it checks the server first.', named)
            when kind = 'replica' and operation = 'TRUNCATE' then 'SELECT pgkeeper.del_replica(...);'
            when kind = 'replica' and operation = 'DELETE' then format('SELECT pgkeeper.del_replica(%L);', named)
            when kind = 'replica' then
              format('Remove it and register it again: SELECT pgkeeper.del_replica(%L); SELECT pgkeeper.add_replica(...).', named)
            when kind = 'witness' and operation = 'TRUNCATE' then 'SELECT pgkeeper.del_witness(...);'
            when kind = 'witness' and operation = 'DELETE' then format('SELECT pgkeeper.del_witness(%L);', named)
            when kind = 'witness' then
              format('Add the server under another name with SELECT pgkeeper.add_witness(...), then remove this entry: SELECT pgkeeper.del_witness(%L).', named)
            when operation = 'TRUNCATE' or operation = 'DELETE' and named = master then
              'To remove the registry: DROP EXTENSION pg_keeper, or pgkeeper migrate --down. To remove a standby: SELECT pgkeeper.del_node(...). '
              'To remove the master, switch over first: SELECT pgkeeper.switchover().'
            when operation = 'DELETE' then format('SELECT pgkeeper.del_node(%L);', named)
            when edited ~ '\m(name|seqno)\M' then
              format('Remove it and register it again: SELECT pgkeeper.del_node(%L); SELECT pgkeeper.add_node(...).', named)
            when edited ~ '\mis_master\M' then 'To change the master: SELECT pgkeeper.switchover(...).'
            else format('The workers derive it from synchronous_standby_names and from the priorities: SELECT pgkeeper.set_priority(%L, ...).', named) end;
end
$$;

comment on function pgkeeper.refuse_edit_by_hand(text, text, jsonb, jsonb) is
  'Refuses manual changes of node_info, witness_info and replica_info, except to conninfo and upstream.';
