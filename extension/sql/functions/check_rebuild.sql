-- Refuses a rebuild for the reasons that SQL can see. The worker checks the majority and the commits.

create function pgkeeper.check_rebuild(node text) returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
  other text;
begin
  if not has_function_privilege('pgkeeper.switchover(text)', 'execute') then
    raise exception 'rebuild: permission denied; it needs the right to run a switchover' using errcode = 'insufficient_privilege';
  end if;
  if not exists (select from pgkeeper.replica_info r where r.name = node) then
    if pgkeeper.check_planned_node('rebuild', node) then
      raise exception 'rebuild: "%" is the master', node
        using errcode = 'object_not_in_prerequisite_state', hint = 'Make another node master first: SELECT pgkeeper.switchover().';
    end if;
  end if;
  select r.name into other from pgkeeper.rebuilds r
    where r.state in ('asked', 'running') and r.changed_at > clock_timestamp() - interval '1 min';
  if found then
    raise exception 'rebuild: "%" is being rebuilt, and only one rebuild runs at a time', other
      using errcode = 'object_not_in_prerequisite_state', hint = 'Wait for its end. SELECT * FROM pgkeeper.rebuilds shows the progress.';
  end if;
  -- Older workers give this session no node name. One that has just started or changed its master needs a moment.
  for attempt in 1 .. 40 loop
    if exists (select from pg_stat_activity a
               where a.application_name = left('pgkeeper upkeep ' || node, 63) and pg_has_role(a.usesysid, 'pg_monitor', 'member')) then
      return;
    end if;
    perform pg_sleep(0.1), pg_stat_clear_snapshot();
  end loop;
  raise exception 'rebuild: the worker of "%" is not connected, or is older than release 0.6.0', node
    using errcode = 'object_not_in_prerequisite_state', hint = 'Start or upgrade that worker. Or stop it, and run pgkeeper rejoin --copy on its host. If its data directory is empty, run pgkeeper join there, with the same --name.';
end
$$;

comment on function pgkeeper.check_rebuild(text) is 'Refuses a rebuild that cannot be requested now.';
