-- Every node after the first must be a standby of this cluster, must stream from this server under its name,
-- and must not be registered under another name.

create function pgkeeper.check_standby_node(node_name text, conninfo text, facts jsonb) returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
  perform pgkeeper.check_standby_server(node_name, facts);
  perform pgkeeper.check_streaming(node_name);
  perform pgkeeper.refuse_second_name(node_name, facts);
end
$$;

comment on function pgkeeper.check_standby_node(text, text, jsonb) is
  'Refuses a node that is not a streaming standby of this server.';
