-- The diagnosis of the worker beside this server. Without a current one, the result has the key "unknown". With "wait",
-- a running worker gets 3 s to catch up, as after pause().
-- A master without its lease then reports that itself, in the words of src/core/detection/master-lease.ts.
-- It is plain SQL, because PL/pgSQL may not load after the server's program was replaced on disk.

create function pgkeeper.diagnosis(wait boolean) returns jsonb
language sql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
  with recursive attempts (number, deadline, report) as (
    select 1, clock_timestamp() + interval '3 s', pgkeeper.diagnosis_now()
    union all
    select number + 1, deadline, case when pg_sleep(0.05) is not null then pgkeeper.diagnosis_now() end from attempts
      where wait and report ->> 'missing' = 'diagnosis' and clock_timestamp() < deadline),
  last as (select report from attempts order by number desc limit 1),
  facts as (
    select report,
           case report ->> 'missing' when 'worker' then 'no worker runs beside this server, so nobody keeps this answer current'
             when 'rights' then 'the role of the worker beside this server lacks pg_monitor, or pg_signal_backend and pg_promote, so nobody keeps this answer current'
             else 'the worker beside this server has no current diagnosis: it is busy, or has just started' end as why,
           case when current_setting('pg_keeper.gate_version', true) not in ('', '2', '3')
             then current_setting('pg_keeper.permit_state', true)::jsonb end as permit
    from last where report ? 'missing')
  select report from last where not report ? 'missing'
  union all
  select jsonb_build_object('unknown', why) from facts where permit ->> 'state' is distinct from 'in-use'
  union all
  select jsonb_build_object('unknown', concat(lapse, '; ', why), 'findings', jsonb_build_array(
      jsonb_build_object('severity', 'problem', 'node', c.master, 'topic', 'lease', 'message', lapse,
                         'fix', 'start its worker; if that runs, see its log'),
      jsonb_build_object('severity', 'problem', 'topic', 'worker', 'message', why, 'fix', 'ask another node, or run pgkeeper check')))
    from facts, pgkeeper.cluster_state c,
      concat(c.master, ' is master without its lease, and accepts only commits that its standbys confirm; ', coalesce(
        case when permit ->> 'isStarved' = 'true' then 'it stays while overloaded, because a successor would get the same load' end,
        'it is replaced in ' || ceil((permit ->> 'graceLeftMs')::numeric / 1000) || ' s unless it gets the lease back',
        'it stays master while they do, because no other node could take over')) lapse
    where permit ->> 'state' = 'in-use'
$$;

comment on function pgkeeper.diagnosis(boolean) is 'The last diagnosis of the local worker. Internal: read the views health and findings.';

-- A view calls its functions with the rights of the reader.
grant execute on function pgkeeper.diagnosis(boolean) to pg_monitor;
