-- Changes the server that a replica streams from. The trigger of replica_info checks the upstream.

create function pgkeeper.set_upstream(name text, upstream text) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '60s'
as $$
declare
  done text;
begin
  done := pgkeeper.begin_change('set_upstream', null);
  if done is not null then
    return done::boolean;
  end if;
  lock table pgkeeper.node_info in share update exclusive mode;
  perform pgkeeper.check_replica('set_upstream', name);
  if (select r.upstream from pgkeeper.replica_info r where r.name = set_upstream.name) is not distinct from upstream then
    return false;
  end if;
  perform from pgkeeper.cluster_state c for update;
  update pgkeeper.replica_info r set upstream = set_upstream.upstream where r.name = set_upstream.name;
  insert into pgkeeper.events (epoch, node, code, sentence, details)
    select c.epoch, set_upstream.name, 'upstream-set', format('the upstream of %s is %s', set_upstream.name, coalesce(upstream, 'the master')),
           jsonb_build_object('version', c.version, 'upstream', upstream)
    from pgkeeper.cluster_state c;
  return true;
end
$$;

comment on function pgkeeper.set_upstream(text, text) is
  'Sets the node or replica that a replica streams from; NULL: the master. Returns false if it was set already.';
