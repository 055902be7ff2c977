-- Begins or ends a node's maintenance. Such a node is never promoted, and its worker leaves its server alone.
-- The master is refused. So is the last candidate, unless accept_no_candidate is true.

create function pgkeeper.set_maintenance(node text, "on" boolean, accept_no_candidate boolean default false) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '10s'
as $$
declare
  is_master boolean;
  epoch     bigint;
  done      text;
  outage    text;
begin
  done := pgkeeper.begin_change('set_maintenance', null);
  if done is not null then
    return done::boolean;
  end if;
  is_master := pgkeeper.check_planned_node('set_maintenance', node);
  if "on" is null or accept_no_candidate is null then
    raise exception 'set_maintenance: % must not be NULL', case when "on" is null then '"on"' else 'accept_no_candidate' end
      using errcode = 'null_value_not_allowed', hint = 'Give true or false.';
  end if;
  perform pgkeeper.give_way(); -- Call this before locking: a call that changes nothing commits too.
  select c.epoch into strict epoch from pgkeeper.cluster_state c for update;
  if (select coalesce((select p.maintenance from pgkeeper.node_plan p where p.name = node), false)) = "on" then
    return false;
  end if;
  select format('without the nodes in maintenance, %s of %s voters are left, so writes stop while those nodes are down. '
                'To switch them off, first make them replicas with pgkeeper make-replica, and afterwards nodes with make-node', v.others, v.total)
    into outage
    from (select count(*) as total, count(*) filter (where one ->> 'name' <> node and p.maintenance is not true) as others
          from pgkeeper.cluster_state c cross join jsonb_array_elements(c.voters) one
          left join pgkeeper.node_plan p on p.name = one ->> 'name') v
    where "on" and v.others * 2 <= v.total and (v.total > 2 or v.total = 2 and lower(current_setting('pg_keeper.quorum', true)) = 'strict');
  if "on" and is_master then
    raise exception 'set_maintenance: "%" is the master', node
      using errcode = 'object_not_in_prerequisite_state', hint = 'Make another node master first: SELECT pgkeeper.switchover().';
  elsif "on" and not accept_no_candidate and not pgkeeper.candidate_beside(node) then
    raise exception 'set_maintenance: "%" is the last node that could replace the master', node
      using errcode = 'object_not_in_prerequisite_state',
            hint = case when exists (select from pgkeeper.node_plan p join pgkeeper.node_info n on n.name = p.name
                                     where p.maintenance and not n.is_master and n.name <> node)
                        then 'End the maintenance of another node first. ' else '' end
                   || format('To continue without a failover candidate: SELECT pgkeeper.set_maintenance(%L, true, accept_no_candidate => true).', node)
                   || coalesce(' But ' || outage || '.', '');
  elsif outage is not null then
    raise warning '%', outage;
  end if;
  if "on" and pgkeeper.candidate_beside(node) and not exists (
    select from pgkeeper.node_info n left join pgkeeper.node_plan p on p.name = n.name
    where not n.is_master and n.name <> node and not coalesce(p.maintenance, false) and coalesce(p.priority, 1) > 0
      and pgkeeper.worker_beside(n.name) and n.name in (select r.application_name from pg_stat_replication r)
  ) then
    raise warning 'no node could replace the master now: every other candidate is down, or has no running worker';
  end if;
  insert into pgkeeper.node_plan as p (name, maintenance) values (node, "on")
    on conflict (name) do update set maintenance = excluded.maintenance;
  insert into pgkeeper.events (epoch, node, code, sentence)
    values (epoch, node, case when "on" then 'maintenance-begun' else 'maintenance-ended' end,
            case when "on" then format('%s is in maintenance: it will not be promoted, and its worker leaves its server alone', node)
                 else format('maintenance of %s has ended', node) end);
  return true;
end
$$;

comment on function pgkeeper.set_maintenance(text, boolean, boolean) is
  'Begins or ends the maintenance of a node: it is not promoted, and its worker leaves its server alone. Returns false if nothing changed.';
