-- Refuses a third voter while the master lacks the vote of its only standby. A two-node cluster keeps running
-- when one node is lost. With three voters the master needs two votes, so its worker would have to fence it.
-- A server that has just started cannot vote yet, and this function waits for it.

create function pgkeeper.refuse_beside_lost_node() returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set exit_on_error = off
as $$
declare
  deadline timestamptz;
  other    text;
  there    text;
  answer   jsonb;
  held     integer := 0;
begin
  if (select count(*) <> 2 from pgkeeper.node_info) or exists (select from pgkeeper.witness_info) then
    return;
  end if;
  select n.name, n.conninfo into other, there from pgkeeper.node_info n where not n.is_master;
  begin
    perform pgkeeper.check_streaming(other);
  exception
    when insufficient_privilege then
      return; -- a role that cannot see pg_stat_replication is not refused
    when object_not_in_prerequisite_state then
      raise exception 'node "%" does not stream, and with a third voter the master would need its vote', other
        using errcode = 'object_not_in_prerequisite_state',
              hint = format('Start it and try again. If it is lost, remove it first: SELECT pgkeeper.del_node(%L);', other);
  end;
  deadline := clock_timestamp() + interval '15 s'; -- longer than the default lease_ttl of 10 s
  -- Without a worker on this server, there is no voting and no fencing. A vote that was taken too early is
  -- released within milliseconds, so require it in three polls in a row.
  while pgkeeper.vote_holder() = pgkeeper.own_name() loop
    answer := pgkeeper.ask(there, 'select pgkeeper.vote_holder()', 5000);
    held := case when answer ->> 'answer' = pgkeeper.own_name() then held + 1 else 0 end;
    exit when held = 3;
    if clock_timestamp() >= deadline then
      raise exception 'this master does not hold the vote of node "%", and would need it with a third voter', other
        using errcode = 'object_not_in_prerequisite_state',
              detail = coalesce('It does not answer: ' || (answer ->> 'failure'), 'Its server streams, but does not vote for this master.'),
              hint = 'Run pgkeeper check, and try again when status shows two votes.';
    end if;
    perform pg_sleep(0.1);
  end loop;
end
$$;

comment on function pgkeeper.refuse_beside_lost_node() is
  'Refuses a third voter while the only standby is down or does not vote for the master.';
