-- Requests a fresh copy for a standby or a replica. Its worker records the outcome in pgkeeper.rebuilds.
-- The table's lock serialises requests, and blocks no worker.

create function pgkeeper.rebuild(node text) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '10s'
as $$
declare
  done text;
begin
  done := pgkeeper.begin_change('rebuild', null);
  if done is not null then
    return done::boolean;
  end if;
  lock table pgkeeper.rebuilds in share update exclusive mode;
  perform pgkeeper.check_rebuild(node);
  -- The commit must not wait for the standby that is to be repaired.
  perform pgkeeper.give_way();
  delete from pgkeeper.rebuilds r where r.name = node;
  insert into pgkeeper.rebuilds (name, promotion_id) select node, c.promotion_id from pgkeeper.cluster_state c;
  insert into pgkeeper.events (epoch, node, code, sentence)
    select c.epoch, node, 'rebuild-requested', format('%s has requested a fresh copy for %s', session_user, node) from pgkeeper.cluster_state c;
  return true;
end
$$;

comment on function pgkeeper.rebuild(text) is
  'Requests a fresh copy for a standby or a replica. Returns true once the request is stored; see pgkeeper.rebuilds.';
