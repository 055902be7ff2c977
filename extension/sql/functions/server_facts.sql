-- Collects what add_node and add_witness must know about a server. It connects through dblink, as a worker
-- will later. "same_server" proves that it is this session's server, and not a copy with the same system
-- identifier: the remote session sees an advisory lock with a random key that this backend holds.

create function pgkeeper.server_facts(conninfo text) returns jsonb
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set standard_conforming_strings = on
as $$
declare
  token    bigint := ('x' || left(replace(gen_random_uuid()::text, '-', ''), 16))::bit(64)::bigint;
  own_wait integer := substring(conninfo from 'connect_timeout\s*=\s*''?(\d{1,4})')::integer;
  answer   jsonb;
  denied   text;
begin
  perform pg_advisory_xact_lock(token);
  answer := pgkeeper.ask(conninfo, format($query$
    select pg_catalog.json_build_object(
      'identifier', (select c.system_identifier::text from pg_catalog.pg_control_system() c),
      'in_recovery', pg_catalog.pg_is_in_recovery(),
      'database', pg_catalog.current_database(),
      'started', extract(epoch from pg_catalog.pg_postmaster_start_time())::text,
      'port', pg_catalog.current_setting('port'),
      'delay', pg_catalog.current_setting('recovery_min_apply_delay', true),
      'version', pg_catalog.current_setting('server_version_num')::integer,
      'timeline', case when not pg_catalog.pg_is_in_recovery()
        then ('x' || pg_catalog.left(pg_catalog.pg_walfile_name(pg_catalog.pg_current_wal_lsn()), 8))::bit(32)::integer end,
      'address', coalesce(pg_catalog.host(pg_catalog.inet_server_addr()) || ':' || pg_catalog.inet_server_port(), ''),
      'sees_birth', exists (select from pg_catalog.pg_stat_activity a
                            where a.backend_type = 'checkpointer' and a.backend_start is not null),
      'may_keep', case when pg_catalog.to_regclass('pgkeeper_witness.kept') is null
        then pg_catalog.has_database_privilege(pg_catalog.current_database(), 'create')
        else pg_catalog.has_table_privilege('pgkeeper_witness.kept', 'select')
          and pg_catalog.has_table_privilege('pgkeeper_witness.kept', 'insert')
          and pg_catalog.has_table_privilege('pgkeeper_witness.kept', 'update')
          and pg_catalog.has_table_privilege('pgkeeper_witness.kept', 'delete') end,
      'by_gss', (select g.gss_authenticated from pg_catalog.pg_stat_gssapi g where g.pid = pg_catalog.pg_backend_pid()),
      'same_server', exists (select from pg_catalog.pg_locks l
                             where l.locktype = 'advisory' and l.granted and l.pid = %s and l.objsubid = 1
                               and ((l.classid::bigint << 32) | l.objid::bigint) = %s),
      'receiver', (select pg_catalog.json_build_object('status', r.status, 'conninfo', r.conninfo)
                   from pg_catalog.pg_stat_wal_receiver r
                   where r.status is null or (r.status <> 'connecting' and r.conninfo is not null)))::text
    $query$, pg_backend_pid(), token),
    case when own_wait between 1 and 60 then own_wait * 1000 else 5000 end);
  denied := substring(answer ->> 'failure' from '^permission denied for database "(.*)"$');
  if denied is not null then
    raise exception 'the server refuses the connection: %', answer ->> 'failure'
      using errcode = 'connection_failure',
            hint = format('As a superuser on the master, or on the witness: GRANT CONNECT ON DATABASE %I TO %s;', denied, coalesce(
              (select quote_ident(k.value) from pgkeeper.conninfo_keywords(conninfo) with ordinality as k(keyword, value, place)
               where k.keyword = 'user' order by k.place desc limit 1), 'ROLE'));
  elsif answer ->> 'failure' like '%SQLSTATE 42501' then
    raise exception 'the user of the conninfo lacks a privilege on that server'
      using errcode = 'connection_failure',
            hint = 'Run deploy/grants.sql for that user on the master, or with -v witness=1 on the witness.';
  elsif answer ? 'refused' then
    raise exception 'the server refuses the connection: %', answer ->> 'failure'
      using errcode = 'connection_failure',
            hint = 'Check user, password and dbname in the conninfo, and pg_hba.conf there; it must accept connections from every node.';
  elsif answer ? 'failure' then
    raise exception 'the server does not answer: %', answer ->> 'failure'
      using errcode = 'connection_failure',
            hint = 'Check the conninfo with psql from the host of this server; it must be reachable from every node.';
  elsif (answer ->> 'answer')::jsonb -> 'by_gss' = 'true' then
    raise exception 'the server authenticates this conninfo by GSS, which the workers do not support'
      using errcode = 'feature_not_supported', hint = 'In pg_hba.conf there, use scram-sha-256 or cert for this user.';
  end if;
  return (answer ->> 'answer')::jsonb;
end
$$;

comment on function pgkeeper.server_facts(text) is
  'The facts about a server that add_node and add_witness check.';
