-- Refuses a name that is not a registered replica. Returns the replica's conninfo.

create function pgkeeper.check_replica(what text, replica text) returns text
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
  its_conninfo text := (select r.conninfo from pgkeeper.replica_info r where r.name = replica);
begin
  if its_conninfo is not null then
    return its_conninfo;
  elsif replica is null then
    raise exception '%: the replica must not be NULL', what
      using errcode = 'null_value_not_allowed', hint = 'Give its name, as in pgkeeper.replica_info.';
  end if;
  raise exception '%: %', what, case
      when exists (select from pgkeeper.node_info n where n.name = replica) then format('"%s" is a node, not a replica', replica)
      else format('no replica is registered as "%s"', left(replica, 63)) end
    using errcode = 'invalid_parameter_value',
          hint = coalesce('The replicas are: ' || (select string_agg(r.name, ', ' order by r.seqno) from pgkeeper.replica_info r) || '.',
                          'No replica is registered at all; see pgkeeper.add_replica.');
end
$$;

comment on function pgkeeper.check_replica(text, text) is 'Refuses a name that is not a registered replica. Returns its conninfo.';
