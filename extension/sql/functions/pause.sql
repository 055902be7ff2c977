-- Suspends automatic promotion and fencing until resume. The pause takes effect for the master once a
-- majority has stored it.

create function pgkeeper.pause() returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '10s'
as $$
declare
  state  record;
  before text;
  done   text;
begin
  done := pgkeeper.begin_change('pause', null);
  if done is not null then
    return done::boolean;
  end if;
  perform pgkeeper.give_way(); -- Call this before locking: a call that changes nothing commits too.
  select c.epoch, c.master into strict state from pgkeeper.cluster_state c for update;
  if state.master is null then
    raise exception 'pause: no node is registered, so there is nothing to pause'
      using errcode = 'object_not_in_prerequisite_state', hint = 'Register the master, then its standbys: SELECT pgkeeper.add_node(...).';
  end if;
  select c.pause into strict before from pgkeeper.cluster_plan c;
  if before = 'on' then
    return false;
  end if;
  update pgkeeper.cluster_plan c set pause = 'on';
  insert into pgkeeper.events (epoch, node, code, sentence)
    values (state.epoch, state.master, 'paused', 'the cluster was paused: no node is promoted or fenced automatically');
  return true;
end
$$;

comment on function pgkeeper.pause() is
  'Pauses the cluster: no node is promoted or fenced automatically. Returns false if it was already paused.';
