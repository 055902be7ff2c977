-- A replication host belongs to one server. It is dropped when the node is removed or registered anew, and
-- when its conninfo gets another address, which may be that of another server. The arguments are the rows of
-- node_info before and after the change, or NULL.

create function pgkeeper.forget_replication_host(before jsonb, after jsonb) returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
  address constant text[] := '{host,hostaddr,port,service,servicefile}';
  was     jsonb := (select jsonb_object_agg(k.keyword, k.value) from pgkeeper.conninfo_keywords(before ->> 'conninfo') k where k.keyword = any (address));
  is_now  jsonb := (select jsonb_object_agg(k.keyword, k.value) from pgkeeper.conninfo_keywords(after ->> 'conninfo') k where k.keyword = any (address));
begin
  if before ->> 'name' = after ->> 'name' and was is not distinct from is_now then
    return;
  end if;
  delete from pgkeeper.replication_hosts r where r.name in (before ->> 'name', after ->> 'name');
  -- An address must identify one node only.
  update pgkeeper.replication_hosts r set former_host = null where r.former_host = is_now ->> 'host';
end
$$;

comment on function pgkeeper.forget_replication_host(jsonb, jsonb) is
  'Drops the replication host of a node that has left its address. Internal.';
