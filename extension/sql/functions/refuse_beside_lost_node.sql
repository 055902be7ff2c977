-- Two nodes alone go on without a majority when one is lost. Once a third voter is registered two votes are needed, and the one that is left
-- has its own: its worker would have to fence it. A server that has just started gives no vote yet, and is waited for.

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
      return; -- Who may not see it is not kept from it.
    when object_not_in_prerequisite_state then
      raise exception 'node "%" does not stream, and with a third voter the master would need its vote', other
        using errcode = 'object_not_in_prerequisite_state',
              hint = format('Start it and try again. If it is lost, remove it first: SELECT pgkeeper.del_node(%L);', other);
  end;
  deadline := clock_timestamp() + interval '15 s'; -- more than lease_ttl, 10 s unless set
  -- Without a worker here nobody votes, and nobody is fenced. A vote that comes too early is given back within milliseconds: one look could
  -- meet it.
  while pgkeeper.vote_holder() = pgkeeper.own_name() loop
    answer := pgkeeper.ask(there, 'select pgkeeper.vote_holder()', 5000);
    held := case when answer ->> 'answer' = pgkeeper.own_name() then held + 1 else 0 end;
    exit when held = 3;
    if clock_timestamp() >= deadline then
      raise exception 'this master has not got the vote of node "%", and would need it with a third voter', other
        using errcode = 'object_not_in_prerequisite_state',
              detail = coalesce('It does not answer: ' || (answer ->> 'failure'), 'Its server streams and gives no vote.'),
              hint = 'Run pgkeeper check, and try again when status shows two votes.';
    end if;
    perform pg_sleep(0.1);
  end loop;
end
$$;

comment on function pgkeeper.refuse_beside_lost_node() is 'Refuses a third voter while one of two nodes alone is lost, or gives no vote.';
