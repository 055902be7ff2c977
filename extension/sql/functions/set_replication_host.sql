-- Gives a node a separate address for replication, or removes it with NULL. The address must lead to the same
-- server as the node's conninfo. Removing needs no connection, so it works while that network is down.

create function pgkeeper.set_replication_host(node text, host text) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '10s'
as $$
declare
  epoch      bigint;
  done       text;
  registered text;
  other      text;
begin
  done := pgkeeper.begin_change('set_replication_host', null);
  if done is not null then
    return done::boolean;
  end if;
  perform pgkeeper.check_planned_node('set_replication_host', node);
  if host !~ '^[[:alnum:]_:][[:alnum:]_.:-]{0,252}$' or host ~ '^[^:]*:[^:]*$' or host in ('0.0.0.0', '::') then
    raise exception 'set_replication_host: "%" is not the address of a host', left(host, 253)
      using errcode = 'invalid_parameter_value', hint = 'Give one IP address or host name, without a port. NULL: replicate at the host of the conninfo.';
  end if;
  select n.conninfo into registered from pgkeeper.node_info n where n.name = node;
  if host is not null then
    other := pgkeeper.conninfo_override(pgkeeper.conninfo_override(registered, 'host', host), 'hostaddr', '');
    if other is null then
      raise exception 'set_replication_host: the conninfo of "%" ends with an empty value', node
        using errcode = 'invalid_parameter_value', hint = 'Remove that keyword from its conninfo in pgkeeper.node_info.';
    elsif (select count(distinct (f ->> 'identifier', f ->> 'started', f ->> 'port'))
           from unnest(array[pgkeeper.server_facts(registered), pgkeeper.server_facts(other)]) f) > 1 then
      raise exception 'set_replication_host: % leads to another server than the conninfo of "%"', host, node
        using errcode = 'invalid_parameter_value', hint = 'Give another address of the same host.';
    end if;
  end if;
  perform pgkeeper.give_way(); -- Call this before locking: a call that changes nothing commits too.
  select c.epoch into strict epoch from pgkeeper.cluster_state c for update;
  if not exists (select from pgkeeper.node_info n where n.name = node and n.conninfo = registered) then
    raise exception 'set_replication_host: "%" was changed or removed meanwhile', node
      using errcode = 'serialization_failure', hint = 'Try again.';
  elsif (select r.host from pgkeeper.replication_hosts r where r.name = node) is not distinct from host then
    return false;
  end if;
  -- An address must identify one node only.
  update pgkeeper.replication_hosts r set former_host = null where r.former_host = set_replication_host.host and r.name <> node;
  insert into pgkeeper.replication_hosts as r (name, host) values (node, set_replication_host.host)
    on conflict (name) do update set host = excluded.host, former_host = coalesce(r.host, r.former_host);
  insert into pgkeeper.events (epoch, node, code, sentence)
    values (epoch, node, 'replication-host-set',
            format('standbys replicate from %s at %s', node, coalesce(host, 'the host of its conninfo')));
  return true;
end
$$;

comment on function pgkeeper.set_replication_host(text, text) is
  'Sets the address at which standbys stream, rewind and copy from a node. NULL: the host of its conninfo.';
