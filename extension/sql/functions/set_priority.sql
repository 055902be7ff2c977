-- Overrides a node's pg_keeper.priority for all workers at once. NULL removes the override. Setting the last
-- candidate to 0 is taken as deliberate, and only raises a warning.

create function pgkeeper.set_priority(node text, priority integer) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '10s'
as $$
declare
  epoch bigint;
  done  text;
begin
  done := pgkeeper.begin_change('set_priority', null);
  if done is not null then
    return done::boolean;
  end if;
  perform pgkeeper.check_planned_node('set_priority', node);
  if priority not between 0 and 1000000 then
    raise exception 'set_priority: % is out of range', priority
      using errcode = 'invalid_parameter_value', hint = 'Give 0 (never promoted) to 1000000; a higher priority is preferred; NULL: the setting of that server counts (pg_keeper.priority).';
  end if;
  perform pgkeeper.give_way(); -- Call this before locking: a call that changes nothing commits too.
  select c.epoch into strict epoch from pgkeeper.cluster_state c for update;
  if (select p.priority from pgkeeper.node_plan p where p.name = node) is not distinct from set_priority.priority then
    return false;
  end if;
  insert into pgkeeper.node_plan as p (name, priority) values (node, set_priority.priority)
    on conflict (name) do update set priority = excluded.priority;
  insert into pgkeeper.events (epoch, node, code, sentence)
    values (epoch, node, 'priority-set',
            case when priority is null then format('priority of %s was reset to its pg_keeper.priority', node)
                 else format('priority of %s is %s', node, priority) end);
  if priority = 0 and not pgkeeper.candidate_beside(null) then
    raise warning 'no node could replace the master now'
      using hint = format('To make "%s" a candidate again: SELECT pgkeeper.set_priority(%L, NULL).', node, node);
  end if;
  return true;
end
$$;

comment on function pgkeeper.set_priority(text, integer) is
  'Sets the priority of a node. 0: never promoted. NULL: use pg_keeper.priority of its server.';
