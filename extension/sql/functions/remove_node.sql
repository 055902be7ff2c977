-- Implements both forms of del_node. The node's server keeps running, and its worker stops managing it. The
-- lock order is that of add_node.

create function pgkeeper.remove_node(wanted_name text, wanted_seqno integer) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '60s'
set pg_keeper.edit_node_info = 'on'
as $$
declare
  node record;
  done text;
begin
  done := pgkeeper.begin_change('del_node', null);
  if done is not null then
    return done::boolean;
  end if;
  if wanted_name is null and wanted_seqno is null then
    raise exception 'the node to remove must not be NULL'
      using errcode = 'null_value_not_allowed', hint = 'Give its name or its seqno, as in pgkeeper.node_info.';
  end if;
  lock table pgkeeper.node_info in share update exclusive mode;
  -- Check this before locking a row. After a row lock the commit waits for standbys, which may be down for
  -- long.
  if not exists (select from pgkeeper.node_info n where n.name = wanted_name or n.seqno = wanted_seqno) then
    if exists (select from pgkeeper.node_info n where n.seqno::text = wanted_name) then
      raise notice 'no node has the name "%"', wanted_name
        using hint = format('To remove the node with that seqno, leave out the quotes: SELECT pgkeeper.del_node(%s);', wanted_name);
    end if;
    return false;
  end if;
  perform from pgkeeper.cluster_state c for update;
  select n.seqno, n.name, n.is_master into node
    from pgkeeper.node_info n where n.name = wanted_name or n.seqno = wanted_seqno
    for update;
  if not found then
    return false;
  -- Check cluster_state too, because a forced manual edit may have left is_master wrong.
  elsif node.is_master or node.name = (select c.master from pgkeeper.cluster_state c) then
    raise exception 'node "%" is the master and cannot be removed', node.name
      using errcode = 'object_not_in_prerequisite_state',
            hint = 'Make another node master first; to remove the whole registry: DROP EXTENSION pg_keeper, or pgkeeper migrate --down.';
  end if;
  perform pgkeeper.refuse_last_standby(node.name);
  delete from pgkeeper.node_info n where n.seqno = node.seqno;
  delete from pgkeeper.node_state s where s.name = node.name;
  delete from pgkeeper.node_plan p where p.name = node.name;
  perform pgkeeper.refresh_flags();
  insert into pgkeeper.events (epoch, node, code, sentence, details)
    select c.epoch, node.name, 'node-removed', format('%s was removed from the registry', node.name),
           jsonb_build_object('version', c.version, 'nodes', jsonb_array_length(c.nodes))
    from pgkeeper.cluster_state c;
  return true;
end
$$;

comment on function pgkeeper.remove_node(text, integer) is
  'Removes a node from the registry. Internal: use del_node.';
