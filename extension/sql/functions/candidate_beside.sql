-- Is there a standby other than this node whose priority and maintenance allow its promotion? With NULL,
-- every standby is considered.

create function pgkeeper.candidate_beside(node text) returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
  select exists (
    select from pgkeeper.node_info n left join pgkeeper.node_plan p on p.name = n.name
    where not n.is_master and n.name is distinct from candidate_beside.node
      and not coalesce(p.maintenance, false) and coalesce(p.priority, 1) > 0)
$$;

comment on function pgkeeper.candidate_beside(text) is
  'True if priority and maintenance allow the promotion of a standby other than this node.';
