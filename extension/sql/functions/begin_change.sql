-- The first step of every function that changes the registry. It makes the change independent of these
-- defaults of the server, the database and the role:
-- - default_transaction_isolation: above READ COMMITTED, a worker's concurrent write would cause a
--   serialization failure.
-- - default_transaction_read_only: it is obeyed only if the client has set it.
-- - session_replication_role: "replica" would skip the triggers that notify the workers.
-- It refuses to add a server on a major version that this release does not know (src/core/formats/postgres-versions.ts).
-- It refuses a switchover or a pause while the master lives on its permit (src/cluster/requests/require-lease.ts). Nobody
-- would carry out the switchover. The pause would not stand the guard down, and would block the failover after a kill.
-- Returns NULL if the caller must make the change. Otherwise a second session has made it, and this is its
-- result.

create function pgkeeper.begin_change(what text, conninfo text) returns text
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set exit_on_error = off
as $$
declare
  read_only boolean := current_setting('transaction_read_only')::boolean;
  answer    text;
  permit    text;
  major     integer := current_setting('server_version_num')::integer / 10000;
  oldest    constant integer := 14;
  newest    constant integer := 19;
begin
  perform pgkeeper.refuse_on_standby(what);
  if what in ('add_node', 'add_replica', 'add_witness', 'make_node') and major not between oldest and newest then
    raise exception 'this server runs PostgreSQL %, but these objects of pgkeeper support only % to %', major, oldest, newest
      using errcode = 'object_not_in_prerequisite_state',
            hint = 'Use a supported version, or upgrade the objects to a release of pgkeeper that supports this one.';
  end if;
  if what in ('switchover', 'pause') and current_setting('pg_keeper.gate_version', true) not in ('', '2', '3') then
    -- A worker that has just started needs a moment for its votes. The lease of one that has left is about to end.
    for attempt in 0 .. 30 loop
      permit := current_setting('pg_keeper.permit_state', true)::json ->> 'state';
      exit when permit is null or permit not in ('ready', 'in-use');
      exit when permit = 'ready' and exists (select from pg_stat_activity a where a.application_name like 'pgk master:%');
      if attempt = 30 then
        raise exception '%: the master has no lease, so nothing was changed', what
          using errcode = 'object_not_in_prerequisite_state',
                hint = 'Start the master''s worker. If it runs, it must reach a majority of the voters: see its log. '
                       'To replace the master without its worker, stop its server.';
      end if;
      perform pg_sleep(0.1), pg_stat_clear_snapshot();
    end loop;
  end if;
  if (case when read_only
           then (select s.source not in ('client', 'session') from pg_settings s where s.name = 'default_transaction_read_only')
           else current_setting('transaction_isolation') in ('repeatable read', 'serializable') end) then
    answer := pgkeeper.repeat_in_own_session(conninfo);
  end if;
  if answer is not null then
    return answer;
  elsif read_only then
    raise exception '% writes, and this transaction is read-only', what
      using errcode = 'read_only_sql_transaction', hint = 'Run SET default_transaction_read_only = off; then try again.';
  elsif current_setting('session_replication_role') = 'replica' then
    begin
      perform set_config('session_replication_role', 'origin', true);
    exception when insufficient_privilege then
      raise exception '% needs the triggers of the registry, and session_replication_role = replica turns them off', what
        using errcode = 'object_not_in_prerequisite_state',
              hint = format('As a superuser: ALTER ROLE %I SET session_replication_role = origin; then connect again.', session_user);
    end;
  end if;
  return null;
end
$$;

comment on function pgkeeper.begin_change(text, text) is
  'Prepares a change of the registry. A non-NULL result means that a second session has already made the change.';
