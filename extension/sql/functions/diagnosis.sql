-- Reads the diagnosis that the worker beside this server has written (src/postgres/reports/diagnosis-file.ts). A file
-- needs no WAL, works on a standby, and cannot be written by an ordinary role.
-- The file counts only while its worker polls this server, and if it knows this server's cluster state. Otherwise the
-- result has the key "unknown". With "wait", a running worker gets 3 s to catch up, as after pause().
-- A master without its lease then reports that itself, in the words of src/core/detection/master-lease.ts.

create function pgkeeper.diagnosis(wait boolean) returns jsonb
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
  deadline constant timestamptz := clock_timestamp() + interval '3 s';
  report   jsonb;
  written  timestamptz;
  worker   record;
  permit   jsonb;
  lapse    text;
  why      text := 'the worker beside this server has no current diagnosis: it is busy, or older than release 0.6.0';
begin
  loop
    perform pg_stat_clear_snapshot();
    report := convert_from(pg_read_binary_file('pg_stat_tmp/pgkeeper.diagnosis', 0, 1048576, true), 'SQL_ASCII');
    written := to_timestamp((report ->> 'writtenAt')::numeric / 1000);
    select min(a.backend_start) as since, max(a.state_change) as polled into worker from pg_stat_get_activity(null) a
      where left('pgk ' || split_part(a.application_name, ' ', 2) || ' ' || coalesce(report ->> 'node', pgkeeper.own_name()), 63) = a.application_name
        and pg_has_role(a.usesysid, 'pg_monitor', 'member')
        and (pg_has_role(a.usesysid, 'pg_signal_backend', 'member')
          or has_function_privilege(a.usesysid, 'pg_catalog.pg_promote(boolean, integer)', 'execute'));
    if worker.since is null or worker.polled < clock_timestamp() - (report ->> 'maxSilenceMs')::numeric * interval '1 ms' then
      why := 'no worker runs beside this server, so nobody keeps this answer current';
      exit;
    elsif written >= greatest(worker.since, clock_timestamp() - interval '150 s')
      and (select (c.epoch, c.version) <= ((report ->> 'epoch')::bigint, (report ->> 'version')::bigint) from pgkeeper.cluster_state c) then
      return report;
    end if;
    exit when wait is not true or clock_timestamp() > deadline;
    perform pg_sleep(0.05);
  end loop;
  if current_setting('pg_keeper.gate_version', true) not in ('', '2', '3') then
    permit := current_setting('pg_keeper.permit_state', true);
  end if;
  if permit ->> 'state' is distinct from 'in-use' then
    return jsonb_build_object('unknown', why);
  end if;
  lapse := ' is master without its lease, and commits what its standbys confirm; '
    || coalesce(case when permit ->> 'isStarved' = 'true' then 'it stays while overloaded, because a successor would get the same load' end,
                'it is replaced in ' || ceil((permit ->> 'graceLeftMs')::numeric / 1000) || ' s unless it gets the lease back',
                'it stays master while they do, because no other node could take over');
  return (select jsonb_build_object('unknown', concat(c.master, lapse, '; ', why), 'findings', jsonb_build_array(
      jsonb_build_object('severity', 'problem', 'node', c.master, 'topic', 'lease', 'message', concat(c.master, lapse),
                         'fix', 'start its worker; if that runs, see its log'),
      jsonb_build_object('severity', 'problem', 'topic', 'worker', 'message', why, 'fix', 'ask another node, or run pgkeeper check')))
    from pgkeeper.cluster_state c);
end
$$;

comment on function pgkeeper.diagnosis(boolean) is 'The last diagnosis of the local worker. Internal: read the views health and findings.';

-- A view calls its functions with the rights of the reader.
grant execute on function pgkeeper.diagnosis(boolean) to pg_monitor;
