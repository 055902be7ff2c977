-- Requests a switchover from the master's worker. This function checks what it can see from SQL, and stores
-- nothing if it refuses. The worker checks the rest, and records the outcome in pgkeeper.requests.
-- The row of cluster_state is locked first, which serialises concurrent requests.
-- A command with a timeout sets pg_keeper.warm_ms for its transaction. The worker warms the target no longer.
-- The worker refuses a target that a running proxy does not reach, unless pg_keeper.force_switchover is on.
-- It refuses to lose rows of unlogged tables or replication slots, unless pg_keeper.accept_data_loss is on.

create function pgkeeper.switchover(target text default null) returns bigint
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '10s'
as $$
declare
  state  record;
  other  record;
  asked  bigint;
  done   text;
  warm   constant integer := substring(current_setting('pg_keeper.warm_ms', true) from '^[0-9]{1,9}$');
  forced constant boolean := coalesce(nullif(current_setting('pg_keeper.force_switchover', true), '')::boolean, false);
  lossy  constant boolean := coalesce(nullif(current_setting('pg_keeper.accept_data_loss', true), '')::boolean, false);
begin
  done := pgkeeper.begin_change('switchover', null);
  if done is not null then
    return done::bigint;
  end if;
  if target is not null and pgkeeper.check_planned_node('switchover', target) then
    raise exception 'switchover: "%" is the master already', target
      using errcode = 'invalid_parameter_value', hint = 'Name a standby, or omit the target to use the best one.';
  end if;
  select c.epoch, c.master into strict state from pgkeeper.cluster_state c for update;
  if state.master is null then
    raise exception 'switchover: no node is registered'
      using errcode = 'object_not_in_prerequisite_state', hint = 'Register the master, then its standbys: SELECT pgkeeper.add_node(...).';
  elsif (select count(*) < 2 from pgkeeper.node_info) then
    raise exception 'switchover: there is no other node to hand over to'
      using errcode = 'object_not_in_prerequisite_state', hint = 'Register a standby: SELECT pgkeeper.add_node(...).';
  end if;
  select r.id, r.kind, r.state into other from pgkeeper.requests r where r.state in ('asked', 'running', 'handing-over');
  if found then
    raise exception 'switchover: another % is under way (request %, %)', other.kind, other.id, other.state
      using errcode = 'object_not_in_prerequisite_state', hint = 'Wait until that request has ended; pgkeeper.requests shows what becomes of it.';
  end if;
  if target is null and (select c.pause <> 'off' from pgkeeper.cluster_plan c) then
    raise exception 'switchover: the cluster is paused, so no target is chosen automatically'
      using errcode = 'object_not_in_prerequisite_state', hint = 'Name the target, or SELECT pgkeeper.resume() first.';
  end if;
  if not pgkeeper.worker_beside(state.master) then
    raise exception 'switchover: the worker of the master "%" is not connected', state.master
      using errcode = 'object_not_in_prerequisite_state', hint = 'Start it (pgkeeper worker): it carries out the switchover.';
  end if;
  insert into pgkeeper.requests (kind, target, epoch, options)
    values ('switchover', switchover.target, state.epoch,
            jsonb_strip_nulls(jsonb_build_object('warm_ms', warm, 'check_proxies', nullif(not forced, false),
                                                 'check_losses', nullif(not lossy, false))))
    returning id into asked;
  return asked;
end
$$;

comment on function pgkeeper.switchover(text) is
  'Requests a switchover to the named node, or to the best standby. Returns the id of the request; see pgkeeper.requests.';
