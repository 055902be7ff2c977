-- Ends a pause.
-- On the master, this asks the worker to end it. The worker does so once it holds a majority of the votes, so
-- a master never leaves a pause without its lease.
-- A standby cannot write. If the master is down, the request is a shared advisory lock that the local worker
-- sees, and it lasts as long as this session. The lock's key is the registry version, so it cannot end a
-- later pause.
-- A paused master is not fenced. Without synchronous replication it may still acknowledge commits while it is
-- unreachable, so the operator must confirm that it is down.

create function pgkeeper.resume(master_is_down boolean default false) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '10s'
as $$
declare
  state  record;
  before text;
  plan   record;
  done   text;
begin
  if master_is_down is null then
    raise exception 'resume: master_is_down must not be NULL' using errcode = 'null_value_not_allowed', hint = 'Give true or false.';
  end if;
  select c.pause into strict before from pgkeeper.cluster_plan c;
  if before = 'off' then
    return false;
  end if;
  if not pg_is_in_recovery() then
    done := pgkeeper.begin_change('resume', null);
    if done is not null then
      return done::boolean;
    end if;
    perform pgkeeper.give_way(); -- Call this before locking: a call that changes nothing commits too.
    perform from pgkeeper.cluster_state c for update;
    update pgkeeper.cluster_plan c set pause = 'ending' where c.pause = 'on';
    return true;
  end if;
  select c.master, c.sync_needed, c.version, n.conninfo into strict state
    from pgkeeper.cluster_state c join pgkeeper.node_info n on n.name = c.master;
  if pgkeeper.indirect_polling(state.conninfo) then
    perform pgkeeper.refuse_on_standby('resume');
  elsif state.sync_needed = 0 and not master_is_down then
    raise exception 'resume: the master "%" does not answer, and may still acknowledge commits, because synchronous replication is not in force',
        state.master
      using errcode = 'object_not_in_prerequisite_state',
            hint = 'A paused master is not fenced when it is cut off. Make sure that it is down, then: SELECT pgkeeper.resume(master_is_down => true).';
  end if;
  select p.maintenance, coalesce(p.priority, round((pgkeeper.setting_quantity('pg_keeper.priority')).amount), 1) = 0 as is_last into plan
    from pgkeeper.node_info n left join pgkeeper.node_plan p on p.name = n.name where n.name = pgkeeper.own_name();
  if plan.maintenance or plan.is_last then
    raise exception 'resume: "%" %, so it cannot replace the master', pgkeeper.own_name(),
        case when plan.maintenance then 'is in maintenance' else 'has priority 0' end
      using errcode = 'object_not_in_prerequisite_state',
            hint = 'This ends the pause only for the node on which you run it. Run it on the best standby: pgkeeper explain names it.';
  end if;
  perform pg_advisory_lock_shared(1885825904, (state.version % 2147483647)::int);
  return true;
end
$$;

comment on function pgkeeper.resume(boolean) is
  'Ends a pause. Returns false if there is none. On a standby whose master is down, the request lasts as long as the session.';
