-- Refuses an upstream that is neither a node nor a replica, or that would close a cycle. The caller must have
-- locked the row of cluster_state, or two transactions could each add half of a cycle.

create function pgkeeper.check_upstream(replica text, upstream text) returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
  chain text[] := array[replica];
  next  text := upstream;
begin
  while next is not null loop
    if next = any (chain) then
      raise exception 'replica "%" cannot stream from "%": that would be a cycle (%)', replica, upstream, array_to_string(chain || next, ' -> ')
        using errcode = 'invalid_parameter_value', hint = 'Name a node, or a replica that does not get its WAL through this one.';
    end if;
    chain := chain || next;
    next := (select r.upstream from pgkeeper.replica_info r where r.name = next);
  end loop;
  if exists (select from pgkeeper.witness_info w where w.name = upstream) then
    raise exception '"%" is a witness and has no WAL to stream', upstream
      using errcode = 'invalid_parameter_value', hint = 'Name a node or a replica as upstream. Without an upstream, a replica streams from the master.';
  elsif upstream not in (select n.name from pgkeeper.node_info n union all select r.name from pgkeeper.replica_info r) then
    raise exception 'the upstream "%" is neither a node nor a replica', left(upstream, 63)
      using errcode = 'invalid_parameter_value',
            hint = format('Name one of: %s. Without an upstream, a replica streams from the master.',
                          (select string_agg(s.name, ', ' order by s.seqno)
                           from (select n.seqno, n.name from pgkeeper.node_info n
                                 union all select r.seqno, r.name from pgkeeper.replica_info r where r.name <> replica) s));
  end if;
end
$$;

comment on function pgkeeper.check_upstream(text, text) is 'Refuses an unknown upstream, a witness and a cycle.';
