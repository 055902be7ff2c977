\echo Use "CREATE EXTENSION pg_keeper CASCADE" to load this file. \quit
-- The schema of every object of pgkeeper.

create schema pgkeeper;

comment on schema pgkeeper is 'Registry of a failover cluster kept by pgkeeper. Nothing here is granted to PUBLIC.';
-- The registry: one row per node, in the shape users of pg_keeper know. Exactly these six columns in this order.

create table pgkeeper.node_info (
  seqno         serial,
  name          text    not null,
  conninfo      text    not null,
  is_master     boolean not null default false,
  is_nextmaster boolean not null default false,
  is_sync       boolean not null default false,
  constraint node_info_pkey primary key (seqno),
  constraint node_info_name_key unique (name),
  constraint node_info_name_check check (name <> '' and octet_length(name) <= 63),
  constraint node_info_conninfo_check check (conninfo <> '')
);

-- The column value is always true in these two, so each index holds at most one row.
create unique index node_info_one_master on pgkeeper.node_info (is_master) where is_master;
create unique index node_info_one_nextmaster on pgkeeper.node_info (is_nextmaster) where is_nextmaster;

comment on table pgkeeper.node_info is
  'The nodes of the cluster. Change it through pgkeeper.add_node and pgkeeper.del_node; of a row only conninfo may be updated, by the owner; what it leads to is checked by nobody.';
comment on column pgkeeper.node_info.seqno is 'Order of registration; breaks ties; never used again after del_node.';
comment on column pgkeeper.node_info.name is 'Name of the node; equals application_name in its primary_conninfo; 1 to 63 bytes.';
comment on column pgkeeper.node_info.conninfo is 'libpq connection string to the node, for workers; may hold a password.';
comment on column pgkeeper.node_info.is_master is 'The master of the present epoch; at most one row.';
comment on column pgkeeper.node_info.is_nextmaster is 'Preferred next master; at most one row.';
comment on column pgkeeper.node_info.is_sync is 'Named in synchronous_standby_names.';
comment on sequence pgkeeper.node_info_seqno_seq is 'Numbers of node_info.seqno.';
comment on index pgkeeper.node_info_one_master is 'At most one master.';
comment on index pgkeeper.node_info_one_nextmaster is 'At most one next master.';
-- Witnesses: voters without data. The wish; the voters in force are in cluster_state. Numbered together with the nodes.

create table pgkeeper.witness_info (
  seqno             integer not null default nextval('pgkeeper.node_info_seqno_seq'),
  name              text    not null,
  conninfo          text    not null,
  database          text    not null,
  token             uuid    not null default gen_random_uuid(),
  system_identifier text    not null,
  timeline          integer not null,
  address           text    not null,
  constraint witness_info_pkey primary key (seqno),
  constraint witness_info_name_key unique (name),
  constraint witness_info_name_check check (name <> '' and octet_length(name) <= 63),
  constraint witness_info_conninfo_check check (conninfo <> '')
);

comment on table pgkeeper.witness_info is 'The witnesses of the cluster. Change it through pgkeeper.add_witness and pgkeeper.del_witness.';
comment on column pgkeeper.witness_info.seqno is 'Order of registration, in one row of numbers with the nodes.';
comment on column pgkeeper.witness_info.name is 'Name of the witness; no node has the same.';
comment on column pgkeeper.witness_info.conninfo is 'libpq connection string to the witness, for workers; may hold a password.';
comment on column pgkeeper.witness_info.database is 'Database in which its vote is taken and its row is kept.';
comment on column pgkeeper.witness_info.token is 'Fresh with each add_witness: rows that were kept there before are never read again.';
comment on column pgkeeper.witness_info.system_identifier is 'System identifier of the server that was added; on another one the vote is void.';
comment on column pgkeeper.witness_info.timeline is 'Its timeline when it was added; on another one the vote is void.';
comment on column pgkeeper.witness_info.address is 'Its address and port as it sees them itself; under another one the vote is void. Empty for a local socket.';
-- The facts an election needs, in one row. A standby reads this row while it decides, so nothing may ever lock the table
-- exclusively: no truncation by vacuum, and no migration may alter it (put new facts elsewhere).

create table pgkeeper.cluster_state (
  only_row          boolean     not null default true,
  epoch             bigint      not null default 0,
  version           bigint      not null default 0,
  promotion_id      uuid,
  promotions        jsonb       not null default '[]',
  system_identifier text,
  master            text,
  sync_wish         text        not null default '',
  sync_members      text[]      not null default '{}',
  sync_needed       integer     not null default 0,
  sync_wished       integer     not null default 0,
  voters            jsonb       not null default '[]',
  nodes             jsonb       not null default '[]',
  changed_at        timestamptz not null default now(),
  constraint cluster_state_pkey primary key (only_row),
  constraint cluster_state_only_row_check check (only_row)
) with (fillfactor = 50, vacuum_truncate = off, toast.vacuum_truncate = off);

insert into pgkeeper.cluster_state default values;

comment on table pgkeeper.cluster_state is 'One row: who is master, who votes, who must have every commit. Written by triggers and by the master''s worker.';
comment on column pgkeeper.cluster_state.epoch is '+1 at every change of master.';
comment on column pgkeeper.cluster_state.version is '+1 for every transaction that changes the registry; never goes back.';
comment on column pgkeeper.cluster_state.promotion_id is 'Fresh with every promotion: tells two promotions from the same point apart.';
comment on column pgkeeper.cluster_state.promotions is 'The promotion behind each timeline of this history, oldest first: [{"timeline","id"}].';
comment on column pgkeeper.cluster_state.system_identifier is 'System identifier of the cluster, set by the first add_node.';
comment on column pgkeeper.cluster_state.master is 'Name of the master of this epoch.';
comment on column pgkeeper.cluster_state.sync_wish is 'The user''s synchronous_standby_names as understood by the worker.';
comment on column pgkeeper.cluster_state.sync_members is 'R: the nodes of which sync_needed have every acknowledged commit.';
comment on column pgkeeper.cluster_state.sync_needed is 'k of R; 0 while degraded or off.';
comment on column pgkeeper.cluster_state.sync_wished is 'k of the wish; 0 = synchronous replication is off by wish.';
comment on column pgkeeper.cluster_state.voters is 'Voters in force: [{"name","kind","conninfo","database","seqno"}]; changed one at a time by the master''s worker.';
comment on column pgkeeper.cluster_state.nodes is 'Copy of node_info in the same shape as voters, kept by a trigger: the wish.';
comment on column pgkeeper.cluster_state.changed_at is 'Time of the last change, by the clock of the master of that time.';
-- What happened, when, to which node and why. Never holds a conninfo.

create table pgkeeper.events (
  id       bigint      not null generated by default as identity,
  at       timestamptz not null default clock_timestamp(),
  epoch    bigint      not null,
  node     text        not null,
  code     text        not null,
  sentence text        not null,
  details  jsonb       not null default '{}',
  constraint events_pkey primary key (id)
);

comment on table pgkeeper.events is 'History of the cluster: one row per decision.';
comment on column pgkeeper.events.id is 'Order of writing.';
comment on column pgkeeper.events.at is 'Wall time of the node that saw it.';
comment on column pgkeeper.events.epoch is 'Epoch in which it happened.';
comment on column pgkeeper.events.node is 'Name of the node it happened to.';
comment on column pgkeeper.events.code is 'Reason code, the same as in the log.';
comment on column pgkeeper.events.sentence is 'The reason in words.';
comment on column pgkeeper.events.details is 'The numbers behind it.';
comment on sequence pgkeeper.events_id_seq is 'Numbers of events.id.';
-- The last known state of each worker, written through the master, so that every node can say since when it holds.

create table pgkeeper.node_state (
  name        text        not null,
  state       text        not null,
  since       timestamptz not null default now(),
  reported_at timestamptz not null default now(),
  constraint node_state_pkey primary key (name)
);

comment on table pgkeeper.node_state is 'Last reported state of each node''s worker.';
comment on column pgkeeper.node_state.name is 'Name of the node.';
comment on column pgkeeper.node_state.state is 'State as in the status view, such as standby:connected.';
comment on column pgkeeper.node_state.since is 'When the worker entered that state.';
comment on column pgkeeper.node_state.reported_at is 'When it was last reported.';
-- What was asked of the workers, and what became of it. One request at a time; the master's worker carries it out.

create table pgkeeper.requests (
  id         bigint      not null generated by default as identity,
  kind       text        not null,
  target     text,
  options    jsonb       not null default '{}',
  state      text        not null default 'asked',
  reason     text        not null default '',
  epoch      bigint      not null,
  asked_at   timestamptz not null default clock_timestamp(),
  changed_at timestamptz not null default clock_timestamp(),
  constraint requests_pkey primary key (id),
  constraint requests_kind_check check (kind in ('switchover', 'failover')),
  constraint requests_state_check check (state in ('asked', 'running', 'handing-over', 'done', 'failed', 'refused', 'timed-out'))
);

-- The column value is always true in this one: two open requests are impossible.
create unique index requests_one_open on pgkeeper.requests ((state in ('asked', 'running', 'handing-over')))
  where state in ('asked', 'running', 'handing-over');

comment on table pgkeeper.requests is 'What was asked of the workers by pgkeeper.switchover, and what became of it.';
comment on column pgkeeper.requests.id is 'Order of asking; what the functions return.';
comment on column pgkeeper.requests.kind is 'switchover or failover.';
comment on column pgkeeper.requests.target is 'The node that is to be master; NULL until the worker has chosen one.';
comment on column pgkeeper.requests.options is 'Further wishes.';
comment on column pgkeeper.requests.state is 'asked, running, handing-over (the master is about to stop), then done, failed, refused or timed-out.';
comment on column pgkeeper.requests.reason is 'Why it is in that state, in words.';
comment on column pgkeeper.requests.epoch is 'Epoch in which it was asked, or in which the worker took it up.';
comment on column pgkeeper.requests.asked_at is 'When it was asked.';
comment on column pgkeeper.requests.changed_at is 'When the state last changed.';
comment on index pgkeeper.requests_one_open is 'At most one open request.';
comment on sequence pgkeeper.requests_id_seq is 'Numbers of requests.id.';
-- What was planned for single nodes. Copied into cluster_state.nodes with node_info, so every worker sees it in the row it decides by.

create table pgkeeper.node_plan (
  name        text    not null,
  maintenance boolean not null default false,
  priority    integer,
  constraint node_plan_pkey primary key (name),
  constraint node_plan_priority_check check (priority between 0 and 1000000)
);

comment on table pgkeeper.node_plan is 'Maintenance and priority of nodes. Change it through pgkeeper.set_maintenance and pgkeeper.set_priority.';
comment on column pgkeeper.node_plan.name is 'Name of the node.';
comment on column pgkeeper.node_plan.maintenance is 'No candidate, and its worker neither starts nor rejoins its server.';
comment on column pgkeeper.node_plan.priority is 'In place of pg_keeper.priority of that server; NULL = the setting counts.';
-- One row: what was planned for the whole cluster. Copied into cluster_state.nodes like node_plan.

create table pgkeeper.cluster_plan (
  only_row boolean not null default true,
  pause    text    not null default 'off',
  constraint cluster_plan_pkey primary key (only_row),
  constraint cluster_plan_only_row_check check (only_row),
  constraint cluster_plan_pause_check check (pause in ('off', 'on', 'ending'))
);

insert into pgkeeper.cluster_plan default values;

comment on table pgkeeper.cluster_plan is 'One row: is the cluster paused? Change it through pgkeeper.pause and pgkeeper.resume.';
comment on column pgkeeper.cluster_plan.pause is 'off; on = nobody is promoted or fenced by itself; ending = resume was asked for, the master''s worker ends the pause.';
-- Which version of the objects is installed, whichever way they came.

create function pgkeeper.version() returns text
language sql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$ select '0.2.0'::text $$;

comment on function pgkeeper.version() is 'Version of these objects.';
-- A duration from a setting that no library has declared: '250us', '500ms', '5s', '1min', '1h', '1d', a bare number is seconds,
-- as the worker reads it.
-- A value that cannot be read gives the fallback: a probe must not fail because of a typing error; `pgkeeper check` reports it.

create function pgkeeper.setting_ms(setting text, fallback_ms integer) returns integer
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
  part text[] := regexp_match(btrim(current_setting(setting, true)), '^(\d{1,12}(?:\.\d{0,9})?|\.\d{1,9})\s*(us|ms|s|min|h|d)?$');
  ms   numeric;
begin
  if part is null then
    return fallback_ms;
  end if;
  ms := part[1]::numeric * case part[2] when 'us' then 0.001 when 'ms' then 1 when 'min' then 60000 when 'h' then 3600000
                                        when 'd' then 86400000 else 1000 end;
  return case when ms between 1 and 2147483647 then round(ms)::integer else fallback_ms end;
end
$$;

comment on function pgkeeper.setting_ms(text, integer) is 'The duration a setting holds, in milliseconds.';
-- Keeps the text of a failing statement out of the server's log, for functions that are called with a conninfo: PostgreSQL logs the
-- statement with every error (log_min_error_statement), a password in it too. Returns what was set, for show_statement. It holds for the
-- transaction only. A role that may not set it (superuser, or the grant of deploy/grants.sql) changes nothing.

create function pgkeeper.hide_statement() returns text
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
  before text := current_setting('log_min_error_statement');
begin
  perform set_config('log_min_error_statement', 'panic', true);
  return before;
exception when insufficient_privilege then
  return null;
end
$$;

comment on function pgkeeper.hide_statement() is 'Keeps a failing statement out of the log until show_statement, or the end of the transaction.';
-- Ends hide_statement, so that what else the transaction does is logged as ever.

create function pgkeeper.show_statement(before text) returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
  if before is not null then
    perform set_config('log_min_error_statement', before, true);
  end if;
end
$$;

comment on function pgkeeper.show_statement(text) is 'Ends hide_statement, with what that returned.';
-- A conninfo with a value for one keyword that its own text may overrule: libpq takes the last of two equal keywords, so
-- putting ours first needs no parsing and cannot spoil what follows. In a URI the first "?" after the user's part begins the
-- keywords. The value must need no quoting.

create function pgkeeper.conninfo_default(conninfo text, keyword text, value text) returns text
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
declare
  part text[];
begin
  if conninfo !~ '^postgres(ql)?://' then
    return keyword || '=' || value || ' ' || conninfo;
  end if;
  part := regexp_match(conninfo, '^(postgres(?:ql)?://(?:[^@/]*@)?[^?]*)(?:\?(.*))?$');
  return part[1] || '?' || keyword || '=' || value || coalesce('&' || nullif(part[2], ''), '');
end
$$;

comment on function pgkeeper.conninfo_default(text, text, text) is 'The conninfo with a default put before it.';
-- A conninfo with one more keyword that overrules its own text. NULL where text cannot be added behind it: after an empty value
-- ("password=") libpq would take our keyword for that value, and a backslash at the end would swallow the blank.

create function pgkeeper.conninfo_override(conninfo text, keyword text, value text) returns text
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
begin
  if conninfo ~ '^postgres(ql)?://' then
    -- Only what occurs in addresses and names needs encoding; anything else in the value is not for a URI.
    return conninfo
      || case when substring(conninfo from '^postgres(?:ql)?://(?:[^@/]*@)?(.*)$') like '%?%' then '&' else '?' end
      || keyword || '='
      || replace(replace(replace(replace(replace(value, '%', '%25'), '/', '%2F'), ' ', '%20'), '&', '%26'), '=', '%3D');
  elsif conninfo ~ '[=\\]\s*$' then
    return null;
  end if;
  return conninfo || ' ' || keyword || '=''' || replace(replace(value, '\', '\\'), '''', '\''') || '''';
end
$$;

comment on function pgkeeper.conninfo_override(text, text, text) is 'The conninfo with a value that overrules its own.';
-- Why a connection failed, fit to be shown. libpq's text repeats parts of the connection string, for a string it cannot read
-- even parts of a password. So only lines of a known shape are let through, without the address before the reason, and with
-- everything in quotation marks masked (user, database, host name); any other text is withheld. The address from which a server saw the
-- connection come is its own word, and what its pg_hba.conf lacks.

create function pgkeeper.connection_failure(state text, detail text) returns text
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
declare
  reason text;
begin
  if state = '2F003' then
    return 'dblink asks a role that is not superuser for a password in the conninfo, and the server to ask for it';
  end if;
  select string_agg(distinct regexp_replace(
           regexp_replace(regexp_replace(line.text, '^.* failed: (?:[A-Z]+:\s+)?', ''), 'from host "([0-9a-f.:]+)"', 'from host \1'),
           '"[^"]*"', '"***"', 'g'), '; ')
    into reason
    from regexp_split_to_table(detail, '\n') as line(text)
    where line.text ~ '^connection to server .* failed: '
       or line.text ~ '^could not translate host name ';
  return coalesce(nullif(reason, ''), 'libpq does not accept the connection string, or its reason is withheld because it may repeat it');
end
$$;

comment on function pgkeeper.connection_failure(text, text) is 'Why a connection failed, without any value of the conninfo.';
-- dblink may live in any schema. It is looked up instead of trusted to a search_path, where somebody else could stand in for it.

create function pgkeeper.dblink_schema() returns text
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
  found_schema text;
begin
  select quote_ident(n.nspname) into found_schema
    from pg_extension e join pg_namespace n on n.oid = e.extnamespace
    where e.extname = 'dblink';
  if found_schema is null then
    raise exception 'the extension dblink is not installed in this database'
      using errcode = 'undefined_object', hint = 'Run CREATE EXTENSION dblink; on the master.';
  end if;
  return found_schema;
end
$$;

comment on function pgkeeper.dblink_schema() is 'Quoted name of the schema dblink lives in.';
-- Opens a named dblink connection and returns its name, which nobody else can have. Who opens must close: dblink's connections
-- outlive a failed transaction.
-- dblink_connect lets a role that is not superuser connect only with a password that the other server really asks for.
-- dblink_connect_u does without; PostgreSQL grants it to nobody, so a role may use it here only when an administrator has
-- granted it that very function (see deploy/grants.sql).

create function pgkeeper.link_open(conninfo text) returns text
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
  dblink  text := pgkeeper.dblink_schema();
  link    text := 'pgkeeper_' || gen_random_uuid();
  connect text := 'dblink_connect';
begin
  if has_function_privilege(dblink || '.dblink_connect_u(text,text)', 'execute') then
    connect := 'dblink_connect_u';
  end if;
  execute format('select %s.%I($1, $2)', dblink, connect) using link, conninfo;
  return link;
end
$$;

comment on function pgkeeper.link_open(text) is 'Opens a dblink connection; the caller closes it.';
-- Sends one query that gives one text and waits for the answer until the deadline, never longer: a plain dblink() would wait
-- for a frozen server for ever. The waits between looks grow from 1 to 20 ms.

create function pgkeeper.link_answer(link text, query text, deadline timestamptz) returns text
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
  dblink text := pgkeeper.dblink_schema();
  pause  double precision := 0.001;
  busy   integer;
  answer text;
begin
  execute format('select %s.dblink_send_query($1, $2)', dblink) using link, query;
  loop
    execute format('select %s.dblink_is_busy($1)', dblink) into busy using link;
    exit when busy = 0;
    if clock_timestamp() >= deadline then
      raise exception 'no answer in time' using errcode = 'connection_failure';
    end if;
    perform pg_sleep(pause);
    pause := least(pause * 1.5, 0.02);
  end loop;
  execute format('select a.answer from %s.dblink_get_result($1) as a(answer text)', dblink) into answer using link;
  -- Until it has said that there is nothing more, the connection takes no other query.
  execute format('select a.answer from %s.dblink_get_result($1) as a(answer text)', dblink) using link;
  return answer;
end
$$;

comment on function pgkeeper.link_answer(text, text, timestamptz) is 'The answer to one query over a dblink connection, or an error at the deadline.';
-- Closes a connection of link_open; never fails.

create function pgkeeper.link_close(link text) returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
  execute format('select %s.dblink_disconnect($1)', pgkeeper.dblink_schema()) using link;
exception when others then
  null; -- it was closed already, which is all we want
end
$$;

comment on function pgkeeper.link_close(text) is 'Closes a dblink connection of link_open.';
-- Asks a server one query that gives one text, from this very session. Gives {"answer": text} or {"failure": reason}; it does
-- not raise for anything that is wrong with the other server.
-- Bound: before PostgreSQL 16 dblink waits for a connection connect_timeout long, in whole seconds, at least 2, for each address the
-- host name has. From 16 on dblink ignores connect_timeout, and only a cancel ends the wait: statement_timeout of this session
-- (a cancel after the deadline is taken as "no answer"), or ask_through_loopback.

create function pgkeeper.ask_directly(conninfo text, query text, timeout_ms integer) returns jsonb
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
  deadline timestamptz := clock_timestamp() + timeout_ms * interval '1 ms';
  link     text;
  answer   text;
  failure  text;
  state    text;
  detail   text;
begin
  begin
    perform set_config('lc_messages', 'C', true); -- connection_failure knows libpq's words in English only
  exception when insufficient_privilege then
    null;
  end;
  begin
    link := pgkeeper.link_open(pgkeeper.conninfo_default(conninfo, 'connect_timeout', ceil(timeout_ms / 1000.0)::text));
    answer := pgkeeper.link_answer(link, query, deadline);
  exception
    when undefined_object then
      raise; -- dblink is missing here
    when others then
      get stacked diagnostics state = returned_sqlstate, detail = pg_exception_detail;
      failure := case
        when link is null then pgkeeper.connection_failure(state, detail)
        when state like '08%' then 'the connection was lost or gave no answer in time'
        else 'the server answered with an error, SQLSTATE ' || state end;
  end;
  perform pgkeeper.link_close(link);
  return jsonb_strip_nulls(jsonb_build_object('answer', answer, 'failure', failure));
exception when query_canceled then
  perform pgkeeper.link_close(link);
  if clock_timestamp() < deadline then
    raise; -- somebody cancelled us; that says nothing about the server
  end if;
  return jsonb_build_object('failure', 'no answer in time');
end
$$;

comment on function pgkeeper.ask_directly(text, text, integer) is 'One answer of another server, asked from this session.';
-- The ways in which this session may reach its own server, best first, by socket and by TCP: as itself without a password (peer or
-- trust; superusers, and roles that were granted dblink_connect_u), with the user and password of the given conninfo, which hold
-- here too when it leads to a node of the same cluster, and with those of a registered node, in case the given ones are wrong.

create function pgkeeper.loopback_conninfos(conninfo text) returns setof text
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
  ways   text[];
  folder text;
  host   text;
  there  text;
begin
  if (select r.rolsuper from pg_roles r where r.rolname = current_user)
     or has_function_privilege(pgkeeper.dblink_schema() || '.dblink_connect_u(text,text)', 'execute') then
    ways := array[pgkeeper.conninfo_override('connect_timeout=2', 'user', current_user)];
  end if;
  ways := ways || conninfo;
  if has_table_privilege('pgkeeper.node_info', 'select') then
    ways := ways || (select n.conninfo from pgkeeper.node_info n
                     order by (n.name is not distinct from pgkeeper.own_name()) desc, n.is_master desc limit 1);
  end if;
  begin
    folder := btrim(split_part(current_setting('unix_socket_directories'), ',', 1), ' "');
  exception when insufficient_privilege then
    folder := ''; -- shown to members of pg_read_all_settings only
  end;
  foreach there in array ways loop
    there := pgkeeper.conninfo_override(there, 'hostaddr', '');
    there := pgkeeper.conninfo_override(there, 'port', current_setting('port'));
    there := pgkeeper.conninfo_override(there, 'target_session_attrs', 'any');
    there := pgkeeper.conninfo_override(there, 'sslmode', 'prefer');
    there := pgkeeper.conninfo_override(there, 'dbname', current_database());
    continue when there is null;
    foreach host in array array[folder, coalesce(host(inet_server_addr()), '127.0.0.1')] loop
      continue when host = '';
      return next pgkeeper.conninfo_override(there, 'host', host);
    end loop;
  end loop;
end
$$;

comment on function pgkeeper.loopback_conninfos(text) is 'Connection strings by which this server may reach itself.';
-- Asks a server through a second session of this server, which is given a statement_timeout and can be left behind: from
-- PostgreSQL 16 on nothing else ends dblink's wait for a frozen server. NULL if no second session can be had.
-- The conninfo goes there as a session setting, so that the statement which may be cancelled, and then be logged with its text,
-- does not hold it.

create function pgkeeper.ask_through_loopback(conninfo text, query text, timeout_ms integer) returns jsonb
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
  deadline timestamptz := clock_timestamp() + (timeout_ms + 500) * interval '1 ms';
  here     text;
  link     text;
  answer   text;
  asked_at timestamptz;
begin
  for here in select c from pgkeeper.loopback_conninfos(conninfo) as c loop
    begin
      link := null;
      link := pgkeeper.link_open(here);
      answer := pgkeeper.link_answer(link, format(
        'select (has_function_privilege(''pgkeeper.ask_directly(text,text,integer)'', ''execute'')'
        ' and set_config(''statement_timeout'', %L, false) is not null'
        ' and set_config(''pg_keeper.asked_conninfo'', %L, false) is not null'
        ' and set_config(''pg_keeper.asked_query'', %L, false) is not null)::text',
        timeout_ms, conninfo, query), deadline);
      exit when answer = 'true';
      perform pgkeeper.link_close(link);
    exception
      when query_canceled then
        perform pgkeeper.link_close(link);
        raise;
      when others then
        perform pgkeeper.link_close(link);
        answer := null;
    end;
  end loop;
  if answer is distinct from 'true' then
    return null;
  end if;
  asked_at := clock_timestamp();
  begin
    answer := pgkeeper.link_answer(link, format(
      'select pgkeeper.ask_directly(current_setting(''pg_keeper.asked_conninfo''), current_setting(''pg_keeper.asked_query''), %s)::text',
      greatest(timeout_ms - 50, 1)), deadline);
  exception
    when query_canceled or others then
      -- That session's own statement_timeout comes here under the same SQLSTATE as a cancel of this session.
      if sqlstate = '57014' and clock_timestamp() < asked_at + timeout_ms * interval '1 ms' then
        perform pgkeeper.link_close(link);
        raise; -- somebody cancelled us
      end if;
      answer := jsonb_build_object('failure', 'no answer in time')::text;
  end;
  perform pgkeeper.link_close(link);
  return answer::jsonb;
end
$$;

comment on function pgkeeper.ask_through_loopback(text, text, integer) is 'One answer of another server, asked from a second session of this one.';
-- Asks a server one query that gives one text, within a bound on every version. {"answer": text} or {"failure": reason}.

create function pgkeeper.ask(conninfo text, query text, timeout_ms integer) returns jsonb
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
  bound_ms bigint := (select s.setting::bigint from pg_settings s where s.name = 'statement_timeout');
  answer   jsonb;
begin
  -- dblink keeps connect_timeout itself, or the caller has set a bound that is near enough.
  if current_setting('server_version_num')::integer < 160000 or bound_ms between 1 and timeout_ms + 2000 then
    return pgkeeper.ask_directly(conninfo, query, timeout_ms);
  end if;
  answer := pgkeeper.ask_through_loopback(conninfo, query, timeout_ms);
  if answer is not null then
    return answer;
  elsif bound_ms > 0 then
    return pgkeeper.ask_directly(conninfo, query, timeout_ms);
  end if;
  raise exception 'cannot ask another server within a bound: this server does not let a second session of its own in'
    using errcode = 'object_not_in_prerequisite_state',
          hint = format('%sOr run SET statement_timeout = %L in this session and try again.',
                        case when (select r.rolsuper from pg_roles r where r.rolname = current_user)
                             then 'Let the superuser in by local socket or from its own address in pg_hba.conf. '
                             else 'A role that is not superuser needs a password in the conninfo, or the right to connect without one '
                                  '(deploy/grants.sql). ' end, timeout_ms || 'ms');
end
$$;

comment on function pgkeeper.ask(text, text, integer) is 'One answer of another server, within a bound.';
-- Does the given server answer, seen from here? True only for an answered SELECT 1; false for everything else, NULL and the
-- empty string included (libpq would take that for the server this runs on).
-- Bound: timeout_ms; before PostgreSQL 16 a connection that hangs takes up to 2 s, or timeout_ms rounded up to seconds, for each address
-- of the host name. The look-up of a host name is the resolver's own time.

create function pgkeeper.indirect_polling(conninfo text, timeout_ms integer) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
  bounded text := conninfo;
  logged  text := pgkeeper.hide_statement();
  answers boolean := false;
begin
  if timeout_ms is null or timeout_ms < 1 then
    raise exception 'timeout_ms must be at least 1' using errcode = 'invalid_parameter_value';
  end if;
  if coalesce(btrim(conninfo), '') <> '' then
    if conninfo like '%connect_timeout%' then
      -- The string's own connect_timeout may be longer than we may take.
      bounded := coalesce(pgkeeper.conninfo_override(conninfo, 'connect_timeout', ceil(timeout_ms / 1000.0)::text), conninfo);
    end if;
    answers := coalesce(pgkeeper.ask(bounded, 'select 1::text', timeout_ms) ->> 'answer' = '1', false);
  end if;
  perform pgkeeper.show_statement(logged);
  return answers;
end
$$;

comment on function pgkeeper.indirect_polling(text, integer) is 'True if the given server answers SELECT 1 within timeout_ms; works on standbys.';
-- The form users of pg_keeper know, bounded by pg_keeper.keepalive_time.

create function pgkeeper.indirect_polling(conninfo text) returns boolean
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
  select pgkeeper.indirect_polling(conninfo, pgkeeper.setting_ms('pg_keeper.keepalive_time',
                                                                 pgkeeper.setting_ms('pg_keeper.keepalives_time', 5000)))
$$;

comment on function pgkeeper.indirect_polling(text) is 'True if the given server answers SELECT 1 within pg_keeper.keepalive_time; works on standbys.';
-- Kept for old scripts, which told a worker by signal to read again. There is no signal any more: every worker listens.

create function pgkeeper.indirect_kill(signal text) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
  state record;
begin
  if signal is null or upper(signal) not in ('SIGUSR1', 'SIGUSR2') then
    raise exception 'unknown signal %', coalesce(quote_literal(left(signal, 63)), 'NULL')
      using errcode = 'invalid_parameter_value', hint = 'Allowed are ''SIGUSR1'' and ''SIGUSR2''; both tell every worker to read again now.';
  end if;
  perform pgkeeper.refuse_on_standby('indirect_kill');
  select c.version, c.epoch into strict state from pgkeeper.cluster_state c;
  perform pg_notify('pgkeeper', format('{"version":%s,"epoch":%s}', state.version, state.epoch));
  return true;
end
$$;

comment on function pgkeeper.indirect_kill(text) is 'Tells all workers to read the registry again; for old scripts.';
-- Raises an error on a standby that says where to go instead.

create function pgkeeper.refuse_on_standby(what text) returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
  master text;
begin
  if not pg_is_in_recovery() then
    return;
  end if;
  select n.name into master from pgkeeper.node_info n where n.is_master;
  raise exception '%', case when master is null then format('%s works on the master only, and this server is a standby', what)
                            else format('run this on the master, which is "%s": this server is a standby', master) end
    using errcode = 'read_only_sql_transaction',
          hint = format('%s writes, and a standby takes no writes; connect to the master and run it there.', what);
end
$$;

comment on function pgkeeper.refuse_on_standby(text) is 'Raises an error naming the master when run on a standby.';
-- node_info and witness_info in the shape of cluster_state.voters. The database is where a vote is taken; add_node makes sure that
-- every node is reached in the database the registry lives in. What is planned is there only where something is: maintenance and
-- priority of a node, the pause in every node, the open request in that of the master.

create function pgkeeper.registry_json() returns jsonb
language sql stable
set search_path = pg_catalog, pg_temp
as $$
  select coalesce(jsonb_agg(v.voter order by v.seqno), '[]')
  from (select n.seqno, jsonb_build_object('name', n.name, 'kind', 'node', 'conninfo', n.conninfo,
                                           'database', current_database(), 'seqno', n.seqno)
                        || jsonb_strip_nulls(jsonb_build_object(
                             'maintenance', nullif(p.maintenance, false), 'priority', p.priority,
                             'pause', (select nullif(c.pause, 'off') from pgkeeper.cluster_plan c)))
                        || coalesce((select jsonb_build_object('request', jsonb_build_object(
                                              'id', r.id, 'kind', r.kind, 'target', r.target, 'state', r.state, 'epoch', r.epoch))
                                     from pgkeeper.requests r
                                     where n.is_master and r.state in ('asked', 'running', 'handing-over')), '{}') as voter
        from pgkeeper.node_info n
        left join pgkeeper.node_plan p on p.name = n.name
        union all
        select w.seqno, jsonb_build_object('name', w.name, 'kind', 'witness', 'conninfo', w.conninfo,
                                           'database', w.database, 'seqno', w.seqno,
                                           'identity', jsonb_build_object('token', w.token, 'systemIdentifier', w.system_identifier,
                                                                          'timeline', w.timeline, 'address', w.address))
        from pgkeeper.witness_info w) v
$$;

comment on function pgkeeper.registry_json() is 'node_info and witness_info in the shape of cluster_state.voters, with what is planned for them.';
-- The version a change of the registry gets: one more, but only once for each transaction, however many statements it has.
-- The mark is a setting of the transaction, so a rolled back savepoint takes it back together with the change.
-- Call it only with the row of cluster_state locked.

create function pgkeeper.next_version(present bigint) returns bigint
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
  this text := pg_current_xact_id()::text;
begin
  if current_setting('pg_keeper.version_raised_by', true) = this then
    return present;
  end if;
  perform set_config('pg_keeper.version_raised_by', this, true);
  return present + 1;
end
$$;

comment on function pgkeeper.next_version(bigint) is 'The version a change of the registry gets in this transaction.';
-- Called by whoever locks the row of cluster_state. The master's worker must write there, at times with all commits held until it has, so
-- nobody may keep it from that row for long:
--   the commit does not wait for standbys, which may be gone. It is flushed, also where the session has synchronous_commit = off: a worker that
--   is told of a new row takes the flushed position it reads next for one that has that row
--   a transaction that is left open ends with its session when it has been idle for 10 s. The worker's role may not end the sessions of superusers
-- Both hold for the transaction only. A worker's own session is left as it is: that holds votes.

create function pgkeeper.give_way() returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
  if current_setting('synchronous_commit') <> 'local' then
    perform set_config('synchronous_commit', 'local', true);
  end if;
  if current_setting('application_name') not like 'pgk %'
     and pgkeeper.setting_ms('idle_in_transaction_session_timeout', 2147483647) > 10000 then -- 0 = for ever
    perform set_config('idle_in_transaction_session_timeout', '10s', true);
  end if;
end
$$;

comment on function pgkeeper.give_way() is 'For whoever locks the row of cluster_state: the commit waits for no standby, and a transaction that idles is ended after 10 s.';
-- What the user wants synchronous_standby_names to be: as the master's worker understood it, else what the server has. The
-- worker's own override, the name nobody has, is not a wish.

create function pgkeeper.sync_wish() returns text
language sql stable
set search_path = pg_catalog, pg_temp
as $$
  select coalesce((select nullif(btrim(c.sync_wish), '') from pgkeeper.cluster_state c),
                  case when current_setting('synchronous_standby_names') ~ '(^|[^A-Za-z0-9_$])pgkeeper_hold($|[^A-Za-z0-9_$])' then ''
                       else current_setting('synchronous_standby_names') end)
$$;

comment on function pgkeeper.sync_wish() is 'The wished synchronous_standby_names.';
-- The names in a synchronous_standby_names, in order: plain list, N (a, b), FIRST N (a, b), ANY N (a, b), quoted names. The
-- server has checked the grammar already; here only the names are picked out.

create function pgkeeper.wished_names(setting text) returns table (place bigint, name text)
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
  select t.place, coalesce(replace(t.token[1], '""', '"'), t.token[2])
  from regexp_matches(coalesce(substring(setting from '(?i)^\s*(?:(?:first|any)\s+)?\d+\s*\((.*)\)\s*$'), setting),
                      '"((?:[^"]|"")+)"|([^\s,()"]+)', 'g') with ordinality as t(token, place)
$$;

comment on function pgkeeper.wished_names(text) is 'The names in a synchronous_standby_names, in order.';
-- is_sync and is_nextmaster by the original's rule: every registered standby named in the wished synchronous_standby_names (names
-- compared ignoring case) is is_sync; the first of them is the preferred next master, else the standby with the lowest seqno.
-- Whether that node is alive is the master's worker's business, which may prefer another one. "*" names nobody.
-- Two updates, because the index allows no two next masters even within one statement.

create function pgkeeper.refresh_flags() returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
  wish text := pgkeeper.sync_wish();
  next integer;
begin
  select n.seqno into next
    from pgkeeper.node_info n
    left join pgkeeper.wished_names(wish) w on lower(w.name) = lower(n.name)
    where not n.is_master
    order by w.place nulls last, n.seqno
    limit 1;
  update pgkeeper.node_info n set is_nextmaster = false
    where n.is_nextmaster and n.seqno is distinct from next;
  update pgkeeper.node_info n
    set is_nextmaster = coalesce(want.nextmaster, false), is_sync = want.sync
    from (select m.seqno, m.seqno = next as nextmaster,
                 not m.is_master and lower(m.name) in (select lower(w.name) from pgkeeper.wished_names(wish) w) as sync
          from pgkeeper.node_info m) as want
    where want.seqno = n.seqno
      and (n.is_nextmaster, n.is_sync) is distinct from (coalesce(want.nextmaster, false), want.sync);
end
$$;

comment on function pgkeeper.refresh_flags() is 'Sets is_sync and is_nextmaster of all nodes from the wished synchronous_standby_names.';
-- The workers and the functions go by node_info and witness_info, so a row that was added, removed or renamed without the checks of add_node and
-- del_node, an is_master that is not true, or an identity that no witness has, does harm long after. Only conninfo may be changed by hand.
-- This keeps accidents out, not intent:
--   the setting pg_keeper.edit_node_info lets its session through; the functions set it for themselves, workers for their transaction
--   workers of 0.1.0 know no such setting; as every worker's, their sessions are called 'pgk STATE NAME'
--   a registry without a master, or of another cluster, is open: it is being restored, or emptied before the nodes are registered
-- Called by the trigger that there has always been: a new trigger would lock node_info at an upgrade, and workers would wait for that.

create function pgkeeper.refuse_edit_by_hand(kind text, operation text, before jsonb, after jsonb) returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
  named  text := coalesce(before, after) ->> 'name';
  master text;
  edited text;
begin
  if current_setting('pg_keeper.edit_node_info', true) = 'on' or current_setting('application_name') like 'pgk %' then
    return;
  end if;
  if operation = 'UPDATE' then
    select string_agg(key, ', ') into edited
      from jsonb_each(before) b join jsonb_each(after) a using (key)
      where key <> 'conninfo' and a.value <> b.value;
    if edited is null then
      return;
    end if;
  end if;
  select c.master into master from pgkeeper.cluster_state c
    where c.system_identifier = (select s.system_identifier::text from pg_control_system() s);
  if master is null then
    return;
  end if;
  raise exception '%', case operation
      when 'INSERT' then format('%s "%s" cannot be registered by INSERT', kind, named)
      when 'UPDATE' then format('%s of %s "%s" cannot be changed by UPDATE', edited, kind, named)
      when 'DELETE' then format('%s "%s" cannot be removed by DELETE', kind, named)
      else format('the %s cannot be removed by TRUNCATE', case kind when 'node' then 'nodes' else 'witnesses' end) end
    using errcode = 'object_not_in_prerequisite_state',
          detail = format('The workers of this cluster go by pgkeeper.%s_info; by hand only its conninfo may be changed. To mend the table all the '
                          'same, in this session: SET pg_keeper.edit_node_info = on.', kind),
          hint = case
            when operation = 'INSERT' and kind = 'node' then format('SELECT pgkeeper.add_node(%L, ''...''); it checks the server first.', named)
            when operation = 'INSERT' then format('SELECT pgkeeper.add_witness(%L, ''...''); it checks the server first.', named)
            when kind = 'witness' and operation = 'TRUNCATE' then 'SELECT pgkeeper.del_witness(...);'
            when kind = 'witness' and operation = 'DELETE' then format('SELECT pgkeeper.del_witness(%L);', named)
            when kind = 'witness' then
              format('Add the server under another name, SELECT pgkeeper.add_witness(...), then remove this: SELECT pgkeeper.del_witness(%L).', named)
            when operation = 'TRUNCATE' or operation = 'DELETE' and named = master then
              'To give up the registry: DROP EXTENSION pg_keeper, or pgkeeper migrate --down. Single nodes: SELECT pgkeeper.del_node(...), '
              'the master after another has become master: SELECT pgkeeper.switchover().'
            when operation = 'DELETE' then format('SELECT pgkeeper.del_node(%L);', named)
            when edited ~ '\m(name|seqno)\M' then
              format('Remove it and register it anew: SELECT pgkeeper.del_node(%L); SELECT pgkeeper.add_node(...).', named)
            when edited ~ '\mis_master\M' then 'Another node becomes master by SELECT pgkeeper.switchover(...).'
            else format('The workers set it, by synchronous_standby_names and by SELECT pgkeeper.set_priority(%L, ...).', named) end;
end
$$;

comment on function pgkeeper.refuse_edit_by_hand(text, text, jsonb, jsonb) is
  'Refuses a change of node_info or witness_info by hand, save of conninfo, where workers go by it.';
-- Refuses a name that no standby could stream under, or that another node has.

create function pgkeeper.check_node_name(node_name text) returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
  other text;
begin
  if node_name is null or btrim(node_name) = '' then
    raise exception 'node_name must not be %', case when node_name is null then 'NULL' else 'empty' end
      using errcode = case when node_name is null then 'null_value_not_allowed' else 'invalid_parameter_value' end,
            hint = 'Give the application_name that the node has in its primary_conninfo, such as ''n2''.';
  elsif octet_length(node_name) > 63 then
    raise exception 'node_name is % bytes long, at most 63 are possible', octet_length(node_name)
      using errcode = 'name_too_long', hint = 'PostgreSQL cuts application_name at 63 bytes.';
  elsif node_name !~ '^[ -~]+$' then
    raise exception 'node_name may hold printable ASCII characters only'
      using errcode = 'invalid_parameter_value', hint = 'PostgreSQL replaces other characters in application_name, so the standby could not be recognised.';
  elsif node_name = '*' or lower(node_name) = 'pgkeeper_hold' then
    raise exception 'node_name "%" is reserved', node_name
      using errcode = 'reserved_name', hint = 'It has a meaning of its own in synchronous_standby_names.';
  end if;
  select w.name into other from pgkeeper.witness_info w where lower(w.name) = lower(node_name);
  if found then
    raise exception 'witness "%" is registered already', other
      using errcode = 'duplicate_object', hint = 'Nodes and witnesses share their names; choose another one, or remove it: pgkeeper.del_witness.';
  end if;
  select n.name into other from pgkeeper.node_info n where lower(n.name) = lower(node_name);
  if other = node_name then
    raise exception 'node "%" is registered already', other
      using errcode = 'duplicate_object', hint = format('To change its conninfo: UPDATE pgkeeper.node_info SET conninfo = ''...'' WHERE name = %L;', other);
  elsif other is not null then
    raise exception 'node "%" differs only in case from the registered node "%"', node_name, other
      using errcode = 'duplicate_object', hint = 'synchronous_standby_names compares names ignoring case; choose another name.';
  end if;
end
$$;

comment on function pgkeeper.check_node_name(text) is 'Refuses a name that cannot be registered.';
-- The name a standby streams under, from pg_stat_wal_receiver.conninfo. There values stand without quotes, one blank before each
-- keyword, always in the same order, so that a name may hold blanks and "=". Without application_name the fallback is sent
-- (cluster_name, else "walreceiver").

create function pgkeeper.receiver_name(receiver_conninfo text) returns text
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
  select coalesce(
    regexp_replace(substring(receiver_conninfo from '(?:^| )application_name=(.*)'), ' fallback_application_name=.*$', ''),
    regexp_replace(substring(receiver_conninfo from '(?:^| )fallback_application_name=(.*)'), ' [a-z_]+=.*$', ''))
$$;

comment on function pgkeeper.receiver_name(text) is 'The application_name of a WAL receiver.';
-- What add_node and add_witness have to know of a server: asked over dblink, as a worker will later. "same_server" is proof that it is the
-- server this session runs on, not a copy with the same identifier: it sees an advisory lock with a random key held by this backend.

create function pgkeeper.server_facts(conninfo text) returns jsonb
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
  token    bigint := ('x' || left(replace(gen_random_uuid()::text, '-', ''), 16))::bit(64)::bigint;
  own_wait integer := substring(conninfo from 'connect_timeout\s*=\s*''?(\d{1,4})')::integer;
  answer   jsonb;
begin
  perform pg_advisory_xact_lock(token);
  answer := pgkeeper.ask(conninfo, format($query$
    select pg_catalog.json_build_object(
      'identifier', (select c.system_identifier::text from pg_catalog.pg_control_system() c),
      'in_recovery', pg_catalog.pg_is_in_recovery(),
      'database', pg_catalog.current_database(),
      'started', extract(epoch from pg_catalog.pg_postmaster_start_time())::text,
      'port', pg_catalog.current_setting('port'),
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
      'same_server', exists (select from pg_catalog.pg_locks l
                             where l.locktype = 'advisory' and l.granted and l.pid = %s and l.objsubid = 1
                               and ((l.classid::bigint << 32) | l.objid::bigint) = %s),
      'receiver', (select pg_catalog.json_build_object('status', r.status, 'conninfo', r.conninfo)
                   from pg_catalog.pg_stat_wal_receiver r))::text
    $query$, pg_backend_pid(), token),
    case when own_wait between 1 and 60 then own_wait * 1000 else 5000 end);
  if answer ->> 'failure' ~ 'authentication failed|no password supplied|pg_hba\.conf|does not exist|permission denied|not permitted' then
    raise exception 'the server refuses the connection: %', answer ->> 'failure'
      using errcode = 'connection_failure',
            hint = 'Check user, password and dbname in the conninfo, and pg_hba.conf there; it must let every node in.';
  elsif answer ? 'failure' then
    raise exception 'the server does not answer: %', answer ->> 'failure'
      using errcode = 'connection_failure',
            hint = 'Check the conninfo with psql from the host of this server; it must be reachable from every node.';
  end if;
  return (answer ->> 'answer')::jsonb;
end
$$;

comment on function pgkeeper.server_facts(text) is 'What add_node and add_witness have to know of a server.';
-- The first node is the master, and that is the server add_node runs on.

create function pgkeeper.check_first_node(facts jsonb) returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
  if (facts ->> 'same_server')::boolean then
    return;
  end if;
  raise exception 'the first node is the master and must be this server, but the conninfo leads to another one'
    using errcode = 'object_not_in_prerequisite_state',
          detail = case
            when (facts ->> 'in_recovery')::boolean then 'The server it leads to is a standby.'
            when facts ->> 'identifier' is distinct from (select c.system_identifier::text from pg_control_system() c)
              then 'The server it leads to belongs to another cluster (another system identifier).'
            else 'The server it leads to is another one with the same system identifier.' end,
          hint = 'Register the master first, with a conninfo that leads to the server you are connected to; then its standbys.';
end
$$;

comment on function pgkeeper.check_first_node(jsonb) is 'Refuses a first node that is not the server this runs on.';
-- Waits up to 7 s until a standby streams from this server under the given name: one that was just started or reconnects
-- (after wal_retrieve_retry_interval, 5 s unless set) must not be refused for it.

create function pgkeeper.check_streaming(node_name text) returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
  deadline timestamptz := clock_timestamp() + interval '7 s';
  streams  bigint;
  present  text;
begin
  loop
    perform pg_stat_clear_snapshot(); -- else every look in this transaction shows the same
    select count(*) filter (where r.state = 'streaming'),
           string_agg(distinct coalesce(r.state, 'state hidden from this role'), ', ')
      into streams, present
      from pg_stat_replication r where r.application_name = node_name;
    exit when streams > 0 or clock_timestamp() >= deadline;
    perform pg_sleep(0.05);
  end loop;
  if streams = 1 then
    return;
  elsif streams > 1 then
    raise exception '% servers stream from this server as "%"', streams, node_name
      using errcode = 'object_not_in_prerequisite_state', hint = 'Give each standby an application_name of its own in primary_conninfo.';
  elsif not pg_has_role('pg_read_all_stats', 'usage') then
    raise exception 'this role may not see who streams from this server'
      using errcode = 'insufficient_privilege', hint = 'Grant it pg_monitor.';
  elsif present is not null then
    raise exception 'node "%" is connected to this server but does not stream yet (%)', node_name, present
      using errcode = 'object_not_in_prerequisite_state', hint = 'Wait until pg_stat_replication shows state = streaming, then try again.';
  end if;
  raise exception 'no standby streams from this server as "%"', node_name
    using errcode = 'object_not_in_prerequisite_state',
          hint = format('On the standby: ALTER SYSTEM SET primary_conninfo = ''... application_name=%s''; SELECT pg_reload_conf(); it must stream from this server directly.', node_name);
end
$$;

comment on function pgkeeper.check_streaming(text) is 'Refuses a name under which no standby streams from this server.';
-- Two nodes alone go on without a majority when one is lost. Once a third voter is registered two votes are needed, and the one that is left
-- has its own: its worker would have to fence it. A server that has just started gives no vote yet, and is waited for.

create function pgkeeper.refuse_beside_lost_node() returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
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
-- A later node is a standby of this very cluster, streams from this server under its name, and has no other name here.

create function pgkeeper.check_standby_node(node_name text, conninfo text, facts jsonb) returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
  other  record;
  theirs jsonb;
  ours   text;
  -- Where the conninfo ended: '' = a socket. Debian gives 127.0.1.1 to the host's own name, which leads there from elsewhere too.
  here   constant text := '^$|^127\.0\.0\.|^::1:';
begin
  if (facts ->> 'same_server')::boolean then
    raise exception 'the conninfo leads to this server, which is the master "%"', (select n.name from pgkeeper.node_info n where n.is_master)
      using errcode = 'duplicate_object', hint = 'Give the conninfo of the standby.';
  elsif facts ->> 'identifier' is distinct from (select c.system_identifier::text from pg_control_system() c) then
    raise exception 'the server belongs to another cluster: its system identifier is %, here it is %',
        facts ->> 'identifier', (select c.system_identifier from pg_control_system() c)
      using errcode = 'object_not_in_prerequisite_state', hint = 'Only physical standbys of this server can be nodes; make one with pg_basebackup.';
  elsif not (facts ->> 'in_recovery')::boolean then
    raise exception 'the server is not a standby: it has left recovery and takes writes'
      using errcode = 'object_not_in_prerequisite_state', hint = 'Make it a standby of this server (pg_rewind or pg_basebackup), then try again.';
  elsif facts -> 'receiver' = 'null' then
    raise exception 'the server is a standby but receives no WAL'
      using errcode = 'object_not_in_prerequisite_state',
            hint = format('Set primary_conninfo there, with application_name=%s, and see its log.', node_name);
  elsif facts #>> '{receiver,conninfo}' is null then
    raise exception 'the user of the conninfo may not see under which name the standby streams'
      using errcode = 'insufficient_privilege', hint = 'Grant that user pg_monitor (see deploy/grants.sql).';
  elsif pgkeeper.receiver_name(facts #>> '{receiver,conninfo}') is distinct from node_name then
    raise exception 'the server streams as "%", not as "%"', pgkeeper.receiver_name(facts #>> '{receiver,conninfo}'), node_name
      using errcode = 'object_not_in_prerequisite_state',
            hint = format('Set application_name=%s in its primary_conninfo and reload it, or register it under the name it has.', node_name);
  end if;
  if facts ->> 'address' !~ here then
    select n.conninfo into ours from pgkeeper.node_info n where n.is_master;
    if pgkeeper.server_facts(ours) ->> 'address' ~ here then
      raise exception 'this master is registered with a conninfo that leads here from this host only, and the standby is on another one'
        using errcode = 'object_not_in_prerequisite_state',
              hint = format('First give it one that every host can use: UPDATE pgkeeper.node_info SET conninfo = ''host=ADDRESS ...'' WHERE name = %L;',
                            (select n.name from pgkeeper.node_info n where n.is_master));
    end if;
  end if;
  perform pgkeeper.check_streaming(node_name);
  -- A server streams under one name only, so it can hide only behind a node that does not stream now: ask those.
  for other in
    select n.name, n.conninfo from pgkeeper.node_info n
    where not n.is_master
      and not exists (select from pg_stat_replication r where r.application_name = n.name and r.state = 'streaming')
  loop
    theirs := pgkeeper.ask(other.conninfo, 'select pg_catalog.json_build_object(''started'','
      ' extract(epoch from pg_catalog.pg_postmaster_start_time())::text, ''port'', pg_catalog.current_setting(''port''))::text', 2000);
    if (theirs ->> 'answer')::jsonb -> 'started' = facts -> 'started' and (theirs ->> 'answer')::jsonb -> 'port' = facts -> 'port' then
      raise exception 'the server is registered already, as "%"', other.name
        using errcode = 'duplicate_object', hint = format('Remove it under that name first: SELECT pgkeeper.del_node(%L);', other.name);
    end if;
  end loop;
end
$$;

comment on function pgkeeper.check_standby_node(text, text, jsonb) is 'Refuses a later node that is not a streaming standby of this server.';
-- Registers a node: the first is the master, each later one a standby that streams from it. All checks come before the first
-- change, so nothing is stored of a refused node, and no message holds anything of the conninfo, nor does the log with the statement.
-- Order of locks: node_info in a mode that keeps out other add_node and del_node but no worker's update, held while the network is
-- asked; then the row of cluster_state; then rows of node_info. A worker takes the last two in the same order.

create function pgkeeper.add_node(node_name text, conninfo text) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '60s'
set pg_keeper.edit_node_info = 'on'
as $$
declare
  facts     jsonb;
  first     boolean;
  own       text := nullif(current_setting('pg_keeper.node_name', true), '');
  identity  text;
  promotion uuid := gen_random_uuid();
  logged    text := pgkeeper.hide_statement();
  patience  timestamptz := clock_timestamp() + interval '7 s';
  told      boolean := false;
begin
  perform pgkeeper.refuse_on_standby('add_node');
  if conninfo is null or btrim(conninfo) = '' then
    raise exception 'conninfo must not be %', case when conninfo is null then 'NULL' else 'empty' end
      using errcode = case when conninfo is null then 'null_value_not_allowed' else 'invalid_parameter_value' end,
            hint = 'Give a libpq connection string by which every node reaches this one, such as ''host=... port=5432 dbname=... user=...''.';
  end if;
  lock table pgkeeper.node_info in share update exclusive mode;
  perform pgkeeper.check_node_name(node_name);
  if exists (select from pgkeeper.wished_names(pgkeeper.sync_wish()) w where w.name = '*') then
    raise exception 'synchronous_standby_names = ''*'' leaves open which nodes must have every commit'
      using errcode = 'invalid_parameter_value', hint = 'List the names of the nodes in synchronous_standby_names, and reload.';
  end if;
  first := not exists (select from pgkeeper.node_info);
  select c.system_identifier into identity from pgkeeper.cluster_state c;
  if not first and identity is distinct from (select c.system_identifier::text from pg_control_system() c) then
    raise exception 'the registry in this database is that of another cluster; it came with a restored dump or a copy'
      using errcode = 'object_not_in_prerequisite_state',
            hint = 'Empty it with DELETE FROM pgkeeper.node_info; then register the nodes of this cluster, the master first.';
  end if;

  if first and own <> node_name then
    raise exception 'this server is called "%" by its pg_keeper.node_name, not "%"', own, node_name
      using errcode = 'invalid_parameter_value',
            hint = 'Its worker goes by that name. Register it so, or change pg_keeper.node_name first, reload, and start its worker again.';
  end if;

  -- Another server under the name of a voter would count for both: its commits, and its vote.
  if not first and exists (select from pgkeeper.cluster_state c, jsonb_array_elements(c.voters) v
                           where v ->> 'name' = node_name and v ->> 'conninfo' <> add_node.conninfo) then
    raise exception 'node "%" was removed, and its old server is still a voter', node_name
      using errcode = 'object_in_use',
            hint = 'Try again in a moment. Where it stays so, the nodes that are left are no majority: start another one, or register this one under another name.';
  end if;

  facts := pgkeeper.server_facts(conninfo);
  -- One that was just started, or lost its stream, tries again after wal_retrieve_retry_interval: 5 s unless somebody set it.
  while not first and (facts ->> 'in_recovery')::boolean and facts -> 'receiver' = 'null' and clock_timestamp() < patience loop
    if not told then
      raise notice 'the server receives no WAL yet; waiting up to 7 s for it';
      told := true;
    end if;
    perform pg_sleep(0.2);
    facts := pgkeeper.server_facts(conninfo);
  end loop;
  if first then
    perform pgkeeper.check_first_node(facts);
  else
    perform pgkeeper.check_standby_node(node_name, conninfo, facts);
    perform pgkeeper.refuse_beside_lost_node();
  end if;
  if facts ->> 'database' <> current_database() then
    raise exception 'the conninfo leads to another database than the one the registry lives in, which is "%"', current_database()
      using errcode = 'invalid_parameter_value', hint = format('Add dbname=%s to the conninfo.', current_database());
  end if;

  perform from pgkeeper.cluster_state c for update;
  if first then
    -- Of an earlier cluster, whose nodes were deleted: its witnesses would become voters of this one.
    delete from pgkeeper.witness_info;
    delete from pgkeeper.node_plan;
  end if;
  insert into pgkeeper.node_info (name, conninfo, is_master) values (node_name, add_node.conninfo, first);
  perform pgkeeper.refresh_flags();
  if first then
    update pgkeeper.cluster_state c
      set epoch = c.epoch + 1, promotion_id = promotion, system_identifier = facts ->> 'identifier',
          promotions = jsonb_build_array(jsonb_build_object(
            'timeline', ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int, 'id', promotion)),
          master = node_name, voters = pgkeeper.registry_json();
  end if;
  insert into pgkeeper.events (epoch, node, code, sentence, details)
    select c.epoch, node_name, 'node-added',
           format('%s was registered as %s', node_name, case when first then 'master' else 'standby' end),
           jsonb_build_object('version', c.version, 'nodes', jsonb_array_length(c.nodes))
    from pgkeeper.cluster_state c;
  perform pgkeeper.show_statement(logged);
  return true;
end
$$;

comment on function pgkeeper.add_node(text, text) is
  'Registers a node: the first is the master and this server, each later one a standby that streams from it under that name.';
-- A witness is another server than the cluster's own, takes writes, ends silent sessions by itself, shows when its memory was made
-- anew, and lets its one table be made.

create function pgkeeper.check_witness(facts jsonb) returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
  other text;
begin
  if facts ->> 'identifier' = (select c.system_identifier::text from pg_control_system() c) then
    raise exception 'the conninfo leads to a member of this cluster, which has a vote of its own'
      using errcode = 'duplicate_object', hint = 'Take a server of another cluster; a standby of this one is added with pgkeeper.add_node.';
  elsif (facts ->> 'in_recovery')::boolean then
    raise exception 'the server is a standby and takes no writes, so it cannot keep the witness''s row'
      using errcode = 'object_not_in_prerequisite_state', hint = 'Take a server that is nobody''s standby.';
  elsif (facts ->> 'version')::integer < 140000 then
    raise exception 'the server is older than PostgreSQL 14 and cannot end silent sessions by itself (idle_session_timeout)'
      using errcode = 'object_not_in_prerequisite_state', hint = 'Take a server of PostgreSQL 14 or newer.';
  elsif not (facts ->> 'sees_birth')::boolean then
    raise exception 'the user of the conninfo may not see since when the server runs'
      using errcode = 'insufficient_privilege', hint = 'On the witness: GRANT pg_monitor TO that user.';
  elsif not (facts ->> 'may_keep')::boolean then
    raise exception 'the user of the conninfo may not keep a row in database "%" of the witness', facts ->> 'database'
      using errcode = 'insufficient_privilege',
            hint = 'On the witness: GRANT CREATE ON DATABASE ... TO that user, who then makes the schema pgkeeper_witness. '
                   'If that schema is there already, connect as the user that owns it.';
  end if;
  select w.name into other from pgkeeper.witness_info w
    where w.system_identifier = facts ->> 'identifier' and w.timeline = (facts ->> 'timeline')::integer and w.address = facts ->> 'address';
  if found then
    raise exception 'the server is registered already, as witness "%"', other
      using errcode = 'duplicate_object', hint = format('One server has one vote. To add it under another name: SELECT pgkeeper.del_witness(%L); first.', other);
  end if;
end
$$;

comment on function pgkeeper.check_witness(jsonb) is 'Refuses a server that cannot be a witness of this cluster.';
-- Registers a witness: any PostgreSQL server that is no member of this cluster. Nothing is installed there; the workers make a table of
-- their own. All checks come before the first change. Order of locks as in add_node.

create function pgkeeper.add_witness(name text, conninfo text) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '60s'
set pg_keeper.edit_node_info = 'on'
as $$
declare
  facts  jsonb;
  logged text := pgkeeper.hide_statement();
begin
  perform pgkeeper.refuse_on_standby('add_witness');
  if conninfo is null or btrim(conninfo) = '' then
    raise exception 'conninfo must not be %', case when conninfo is null then 'NULL' else 'empty' end
      using errcode = case when conninfo is null then 'null_value_not_allowed' else 'invalid_parameter_value' end,
            hint = 'Give a libpq connection string by which every node reaches the witness, such as ''host=... port=5432 dbname=... user=...''.';
  end if;
  lock table pgkeeper.node_info in share update exclusive mode;
  perform pgkeeper.check_node_name(name);
  if (select count(*) < 2 from pgkeeper.node_info) then
    raise exception 'a witness needs two nodes to decide between, and there % registered',
        (select case count(*) when 0 then 'is none' else 'is one' end from pgkeeper.node_info)
      using errcode = 'object_not_in_prerequisite_state',
            hint = 'Register the standby first: SELECT pgkeeper.add_node(...). With one node and a witness, the loss of the witness would stop the node.';
  end if;
  perform pgkeeper.refuse_beside_lost_node();
  facts := pgkeeper.server_facts(conninfo);
  perform pgkeeper.check_witness(facts);

  perform from pgkeeper.cluster_state c for update;
  insert into pgkeeper.witness_info (name, conninfo, database, system_identifier, timeline, address)
    values (add_witness.name, add_witness.conninfo, facts ->> 'database', facts ->> 'identifier', (facts ->> 'timeline')::integer,
            facts ->> 'address');
  insert into pgkeeper.events (epoch, node, code, sentence, details)
    select c.epoch, add_witness.name, 'witness-added', format('%s was registered as witness', add_witness.name),
           jsonb_build_object('version', c.version)
    from pgkeeper.cluster_state c;
  perform pgkeeper.show_statement(logged);
  return true;
end
$$;

comment on function pgkeeper.add_witness(text, text) is
  'Registers a witness: any PostgreSQL server that is no member of this cluster; it lends its vote and keeps one row.';
-- Removes a witness: true if removed, false if unknown. What it kept stays there until another witness of this cluster is kept on the
-- same server, and is never read again.

create function pgkeeper.del_witness(name text) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '60s'
set pg_keeper.edit_node_info = 'on'
as $$
begin
  perform pgkeeper.refuse_on_standby('del_witness');
  if name is null then
    raise exception 'the witness to remove must not be NULL'
      using errcode = 'null_value_not_allowed', hint = 'Give its name, as in pgkeeper.witness_info.';
  end if;
  lock table pgkeeper.node_info in share update exclusive mode;
  if not exists (select from pgkeeper.witness_info w where w.name = del_witness.name) then
    return false;
  end if;
  perform from pgkeeper.cluster_state c for update;
  delete from pgkeeper.witness_info w where w.name = del_witness.name;
  insert into pgkeeper.events (epoch, node, code, sentence, details)
    select c.epoch, del_witness.name, 'witness-removed', format('%s is no witness any more', del_witness.name),
           jsonb_build_object('version', c.version)
    from pgkeeper.cluster_state c;
  return true;
end
$$;

comment on function pgkeeper.del_witness(text) is 'Removes a witness: true if removed, false if unknown.';
-- Takes a node out of the registry; the two forms of del_node find it. The server itself runs on, its worker stops managing it.
-- Order of locks as in add_node.

create function pgkeeper.remove_node(wanted_name text, wanted_seqno integer) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '60s'
set pg_keeper.edit_node_info = 'on'
as $$
declare
  node record;
begin
  perform pgkeeper.refuse_on_standby('del_node');
  if wanted_name is null and wanted_seqno is null then
    raise exception 'the node to remove must not be NULL'
      using errcode = 'null_value_not_allowed', hint = 'Give its name or its seqno, as in pgkeeper.node_info.';
  end if;
  lock table pgkeeper.node_info in share update exclusive mode;
  -- Before any row is locked: the commit of a transaction that has locked one waits for standbys, which may be gone for long.
  if not exists (select from pgkeeper.node_info n where n.name = wanted_name or n.seqno = wanted_seqno) then
    return false;
  end if;
  perform from pgkeeper.cluster_state c for update;
  select n.seqno, n.name, n.is_master into node
    from pgkeeper.node_info n where n.name = wanted_name or n.seqno = wanted_seqno
    for update;
  if not found then
    return false;
  -- Whom the workers keep counts as well: is_master may be wrong, by a hand that was let through.
  elsif node.is_master or node.name = (select c.master from pgkeeper.cluster_state c) then
    raise exception 'node "%" is the master and cannot be removed', node.name
      using errcode = 'object_not_in_prerequisite_state',
            hint = 'Make another node master first; to give up the registry altogether: DROP EXTENSION pg_keeper, or pgkeeper migrate --down.';
  end if;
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

comment on function pgkeeper.remove_node(text, integer) is 'Takes a node out of the registry; use del_node.';
-- Removes a node by its name; the name is compared exactly.

create function pgkeeper.del_node(node_name text) returns boolean
language sql volatile
set search_path = pg_catalog, pg_temp
as $$ select pgkeeper.remove_node(node_name, null) $$;

comment on function pgkeeper.del_node(text) is 'Removes a node by name: true if removed, false if unknown; the master is refused.';
-- Removes a node by its seqno.

create function pgkeeper.del_node(seqno integer) returns boolean
language sql volatile
set search_path = pg_catalog, pg_temp
as $$ select pgkeeper.remove_node(null, seqno) $$;

comment on function pgkeeper.del_node(integer) is 'Removes a node by seqno: true if removed, false if unknown; the master is refused.';
-- The node this server is: the setting; else, on a server that takes writes, the registered master; else the name under which it
-- streams. For display only: any session may set the setting.

create function pgkeeper.own_name() returns text
language sql stable
set search_path = pg_catalog, pg_temp
as $$
  select coalesce(nullif(current_setting('pg_keeper.node_name', true), ''),
                  case when pg_is_in_recovery()
                       then (select pgkeeper.receiver_name(r.conninfo) from pg_stat_wal_receiver r)
                       else (select n.name from pgkeeper.node_info n where n.is_master) end)
$$;

comment on function pgkeeper.own_name() is 'Name of the node this server is, for display.';
-- Where this server is in the WAL. A master: its insert position, nothing behind. A standby: what it has replayed, and how far that is
-- behind what it has received. A standby's timeline is the newest of what it streams, must recover to, or has checkpointed.

create function pgkeeper.own_position(out timeline integer, out lsn pg_lsn, out lag_bytes bigint)
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
  if pg_is_in_recovery() then
    timeline := greatest((select r.received_tli from pg_stat_wal_receiver r),
                         (select c.min_recovery_end_timeline from pg_control_recovery() c),
                         (select c.timeline_id from pg_control_checkpoint() c));
    lsn := pg_last_wal_replay_lsn();
    lag_bytes := pg_wal_lsn_diff(greatest(pg_last_wal_receive_lsn(), lsn), lsn);
  else
    lsn := pg_current_wal_lsn();
    timeline := ('x' || left(pg_walfile_name(lsn), 8))::bit(32)::integer;
    lag_bytes := 0;
  end if;
end
$$;

comment on function pgkeeper.own_position() is 'Timeline, position and lag of this server.';
-- The operator's word on a cluster without a master, on the standby that is to take over. It is a lock of this session, which the worker
-- beside this server looks for every second while nobody is master; it counts as long as the session lasts. A standby writes nothing,
-- so there is no other place for it. The class of the lock is also in src/postgres/operator-lock.ts.

create function pgkeeper.failover_here(accept_data_loss boolean default false) returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
  if not pg_is_in_recovery() then
    raise exception 'this server is no standby: it takes writes'
      using errcode = 'object_not_in_prerequisite_state', hint = 'Run this on the standby that is to take over, and only when nobody is master.';
  elsif accept_data_loss is null then
    raise exception 'accept_data_loss must not be NULL' using errcode = 'null_value_not_allowed', hint = 'Say true or false.';
  end if;
  -- Who may not read the plan cannot end a pause either.
  if accept_data_loss and has_table_privilege('pgkeeper.cluster_plan', 'select') then
    if (select p.pause <> 'off' from pgkeeper.cluster_plan p) then
      raise warning 'the cluster is paused, so nobody has fenced the master: if it is only cut off it goes on taking writes, which would be lost'
        using hint = 'Make sure that it is down before you end the pause with pgkeeper.resume(). If you have ended it and are not sure, end this session now.';
    end if;
  end if;
  perform pg_advisory_unlock(1885825894, l.objid::integer) from pg_locks l
    where l.pid = pg_backend_pid() and l.locktype = 'advisory' and l.objsubid = 2 and l.classid = 1885825894;
  perform pg_advisory_lock(1885825894, case when accept_data_loss then 2 else 1 end);
  raise notice 'the worker of this server is asked to take over once no master answers; keep this session open until pg_is_in_recovery() is false'
    using hint = 'As long as a master answers, nothing happens: to make this server master then, ask on the master for pgkeeper.switchover. pgkeeper events and the log of the worker say what it does. To take it back, end this session.';
end
$$;

comment on function pgkeeper.failover_here(boolean) is 'Asks the worker of this standby to take over where nobody is master; counts while the session lasts.';
-- Who holds this server's vote: the advisory lock whose key is the system identifier. The node's name if a worker holds it.

create function pgkeeper.vote_holder() returns text
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
  select coalesce((select n.name from pgkeeper.node_info n
                   where left('pgk ' || split_part(a.application_name, ' ', 2) || ' ' || n.name, 63) = a.application_name
                   order by n.seqno limit 1),
                  a.application_name)
  from pg_locks l join pg_stat_activity a using (pid)
  where l.locktype = 'advisory' and l.granted and l.mode = 'ExclusiveLock' and l.objsubid = 1
    and ((l.classid::bigint << 32) | l.objid::bigint) = (select c.system_identifier from pg_control_system() c)
  limit 1
$$;

comment on function pgkeeper.vote_holder() is 'Name of the node whose worker holds this server''s vote.';
-- Is the worker of that node seen from this server? By its session here, in a name cut at 63 bytes.

create function pgkeeper.worker_beside(node text) returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
  select exists (select from pg_stat_activity a
                 where a.application_name like 'pgk %'
                   and left('pgk ' || split_part(a.application_name, ' ', 2) || ' ' || node, 63) = a.application_name)
$$;

comment on function pgkeeper.worker_beside(text) is 'Does the worker of that node have a session on this server?';
-- Refuses a name that is no node's; true if it is the master's.

create function pgkeeper.check_planned_node(what text, node text) returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
  found_master boolean;
  known        text;
begin
  if node is null or btrim(node) = '' then
    raise exception '%: the node must not be %', what, case when node is null then 'NULL' else 'empty' end
      using errcode = case when node is null then 'null_value_not_allowed' else 'invalid_parameter_value' end,
            hint = 'Give its name, as in pgkeeper.node_info.';
  end if;
  select n.is_master into found_master from pgkeeper.node_info n where n.name = node;
  if found then
    return found_master;
  end if;
  if exists (select from pgkeeper.witness_info w where w.name = node) then
    raise exception '%: "%" is a witness and has no data', what, node
      using errcode = 'invalid_parameter_value', hint = 'Name a node; SELECT name FROM pgkeeper.node_info shows them.';
  end if;
  select string_agg(n.name, ', ' order by n.seqno) into known from pgkeeper.node_info n;
  raise exception '%: no node is registered as "%"', what, left(node, 63)
    using errcode = 'invalid_parameter_value',
          hint = case when known is null then 'No node is registered at all; see pgkeeper.add_node.' else format('The nodes are: %s.', known) end;
end
$$;

comment on function pgkeeper.check_planned_node(text, text) is 'Refuses a name that is no node''s; true if it is the master''s.';
-- Asks the master's worker to hand over to another node. What can be seen from here is checked at once, with nothing stored of a refused
-- request; the rest is the worker's business, and pgkeeper.requests shows what became of it. Order of locks: the row of cluster_state
-- first, so two requests never pass each other.

create function pgkeeper.switchover(target text default null) returns bigint
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '10s'
as $$
declare
  state  record;
  other  record;
  asked  bigint;
begin
  perform pgkeeper.refuse_on_standby('switchover');
  if target is not null and pgkeeper.check_planned_node('switchover', target) then
    raise exception 'switchover: "%" is the master already', target
      using errcode = 'invalid_parameter_value', hint = 'Name a standby, or nobody: then the best one is taken.';
  end if;
  select c.epoch, c.master into strict state from pgkeeper.cluster_state c for update;
  if state.master is null then
    raise exception 'switchover: no node is registered'
      using errcode = 'object_not_in_prerequisite_state', hint = 'Register the master, then its standbys: SELECT pgkeeper.add_node(...).';
  elsif (select count(*) < 2 from pgkeeper.node_info) then
    raise exception 'switchover: there is no other node to hand over to'
      using errcode = 'object_not_in_prerequisite_state', hint = 'Register a standby: SELECT pgkeeper.add_node(...).';
  end if;
  select r.id, r.kind, r.state into other from pgkeeper.requests r where r.state in ('asked', 'running', 'handing-over');
  if found then
    raise exception 'switchover: another % is under way (request %, %)', other.kind, other.id, other.state
      using errcode = 'object_not_in_prerequisite_state', hint = 'One at a time; pgkeeper.requests shows what becomes of it.';
  end if;
  if target is null and (select c.pause <> 'off' from pgkeeper.cluster_plan c) then
    raise exception 'switchover: the cluster is paused, so no target is chosen by itself'
      using errcode = 'object_not_in_prerequisite_state', hint = 'Name the target, or SELECT pgkeeper.resume() first.';
  end if;
  if not pgkeeper.worker_beside(state.master) then
    raise exception 'switchover: no worker is seen beside the master "%"', state.master
      using errcode = 'object_not_in_prerequisite_state', hint = 'Start it (pgkeeper worker): it is the one who hands over.';
  end if;
  insert into pgkeeper.requests (kind, target, epoch) values ('switchover', switchover.target, state.epoch) returning id into asked;
  return asked;
end
$$;

comment on function pgkeeper.switchover(text) is
  'Asks the workers to make another node master: the named one, or the best. Returns the number of the request; see pgkeeper.requests.';
-- Another master, whatever it takes. Where the master takes writes that is a switchover, which loses nothing, and is asked for as one. Where it
-- is gone, a standby has no place for a request, and says where the word is given instead.

create function pgkeeper.failover(target text, accept_data_loss boolean default false) returns bigint
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
  master text;
begin
  perform pgkeeper.check_planned_node('failover', target);
  if pg_is_in_recovery() then
    raise exception 'failover: this server is a standby, where no request can be written'
      using errcode = 'read_only_sql_transaction',
            hint = format('Where nobody is master and nobody will be, on any host: pgkeeper failover %s. Or in psql on that standby: the '
                          'function failover_here of this schema, which counts as long as the session lasts. A master that answers is '
                          'left by pgkeeper.switchover, run there.', quote_ident(target));
  end if;
  if accept_data_loss is null then
    raise exception 'failover: accept_data_loss must not be NULL'
      using errcode = 'null_value_not_allowed', hint = 'Give true or false.';
  end if;
  select n.name into master from pgkeeper.node_info n where n.is_master;
  if target = master then
    raise exception 'failover: "%" is the master already, and takes writes', target
      using errcode = 'object_not_in_prerequisite_state';
  end if;
  raise notice 'the master "%" takes writes, so this is a switchover: nothing is lost', master;
  return pgkeeper.switchover(target);
end
$$;

comment on function pgkeeper.failover(text, boolean) is 'Asks the workers to make that node master: on a master that takes writes by a switchover. Returns the number of the request; see pgkeeper.requests.';
-- Nobody is promoted or fenced by itself until resume. In force for a master once the row that says so is on a majority.

create function pgkeeper.pause() returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '10s'
as $$
declare
  state  record;
  before text;
begin
  perform pgkeeper.refuse_on_standby('pause');
  perform pgkeeper.give_way(); -- before the lock: what returns without a change commits as well
  select c.epoch, c.master into strict state from pgkeeper.cluster_state c for update;
  if state.master is null then
    raise exception 'pause: no node is registered, so there is nothing to pause'
      using errcode = 'object_not_in_prerequisite_state', hint = 'Register the master, then its standbys: SELECT pgkeeper.add_node(...).';
  end if;
  select c.pause into strict before from pgkeeper.cluster_plan c;
  if before = 'on' then
    return false;
  end if;
  update pgkeeper.cluster_plan c set pause = 'on';
  insert into pgkeeper.events (epoch, node, code, sentence)
    values (state.epoch, state.master, 'paused', 'the cluster was paused: nobody is promoted or fenced by itself');
  return true;
end
$$;

comment on function pgkeeper.pause() is 'Pauses the cluster: nobody is promoted or fenced by itself. False if it was paused.';
-- Ends a pause. On the master: asks its worker, which ends it once it holds its votes, so a master never comes out of a pause without them.
-- On a standby there is nothing to write; where the master is gone the word of this session counts for as long as it lasts, as a shared
-- lock that the worker here sees. Its object is the version of the registry: in a later pause it means nothing. With synchronous replication off the former master could still acknowledge commits somewhere out of
-- sight, since nobody fences it in a pause: that it is down only its people can know.

create function pgkeeper.resume(master_is_down boolean default false) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '10s'
as $$
declare
  state  record;
  before text;
  plan   record;
begin
  if master_is_down is null then
    raise exception 'resume: master_is_down must not be NULL' using errcode = 'null_value_not_allowed', hint = 'Give true or false.';
  end if;
  select c.pause into strict before from pgkeeper.cluster_plan c;
  if before = 'off' then
    return false;
  end if;
  if not pg_is_in_recovery() then
    perform pgkeeper.give_way(); -- before the lock: what returns without a change commits as well
    perform from pgkeeper.cluster_state c for update;
    update pgkeeper.cluster_plan c set pause = 'ending' where c.pause = 'on';
    return true;
  end if;
  select c.master, c.sync_needed, c.version, n.conninfo into strict state
    from pgkeeper.cluster_state c join pgkeeper.node_info n on n.name = c.master;
  if pgkeeper.indirect_polling(state.conninfo) then
    perform pgkeeper.refuse_on_standby('resume');
  elsif state.sync_needed = 0 and not master_is_down then
    raise exception 'resume: the master "%" does not answer, and as synchronous replication is not in force it may still acknowledge commits',
        state.master
      using errcode = 'object_not_in_prerequisite_state',
            hint = 'A paused master is not fenced when it is cut off. Make sure that it is down, then: SELECT pgkeeper.resume(master_is_down => true).';
  end if;
  select p.maintenance, coalesce(p.priority, nullif(current_setting('pg_keeper.priority', true), '')::int, 1) = 0 as is_last into plan
    from pgkeeper.node_info n left join pgkeeper.node_plan p on p.name = n.name where n.name = pgkeeper.own_name();
  if plan.maintenance or plan.is_last then
    raise exception 'resume: "%" %, so it cannot take the place of the master', pgkeeper.own_name(),
        case when plan.maintenance then 'is in maintenance' else 'has priority 0' end
      using errcode = 'object_not_in_prerequisite_state',
            hint = 'The pause ends for the node on which this is run. Run it on the best standby: pgkeeper explain names it.';
  end if;
  perform pg_advisory_lock_shared(1885825904, (state.version % 2147483647)::int);
  return true;
end
$$;

comment on function pgkeeper.resume(boolean) is
  'Ends a pause; false if there is none. On a standby whose master is gone it counts for as long as the session lasts.';
-- May any node but the master and this one become master, by what was planned? NULL leaves out nobody.

create function pgkeeper.candidate_beside(node text) returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
  select exists (
    select from pgkeeper.node_info n left join pgkeeper.node_plan p on p.name = n.name
    where not n.is_master and n.name is distinct from candidate_beside.node
      and not coalesce(p.maintenance, false) and coalesce(p.priority, 1) > 0)
$$;

comment on function pgkeeper.candidate_beside(text) is 'Whether any node but the master and this one may become master, by its priority and maintenance.';
-- A node in maintenance is no candidate, and its worker leaves its server as it is. The master is refused, and the last candidate too unless
-- that is accepted by name.

create function pgkeeper.set_maintenance(node text, "on" boolean, accept_no_candidate boolean default false) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '10s'
as $$
declare
  is_master boolean;
  epoch     bigint;
begin
  perform pgkeeper.refuse_on_standby('set_maintenance');
  is_master := pgkeeper.check_planned_node('set_maintenance', node);
  if "on" is null or accept_no_candidate is null then
    raise exception 'set_maintenance: % must not be NULL', case when "on" is null then '"on"' else 'accept_no_candidate' end
      using errcode = 'null_value_not_allowed', hint = 'Give true or false.';
  end if;
  perform pgkeeper.give_way(); -- before the lock: what returns without a change commits as well
  select c.epoch into strict epoch from pgkeeper.cluster_state c for update;
  if (select coalesce((select p.maintenance from pgkeeper.node_plan p where p.name = node), false)) = "on" then
    return false;
  end if;
  if "on" and is_master then
    raise exception 'set_maintenance: "%" is the master', node
      using errcode = 'object_not_in_prerequisite_state', hint = 'Make another node master first: SELECT pgkeeper.switchover().';
  elsif "on" and not accept_no_candidate and not pgkeeper.candidate_beside(node) then
    raise exception 'set_maintenance: "%" is the last node that could replace the master', node
      using errcode = 'object_not_in_prerequisite_state',
            hint = case when exists (select from pgkeeper.node_plan p join pgkeeper.node_info n on n.name = p.name
                                     where p.maintenance and not n.is_master and n.name <> node)
                        then 'End the maintenance of another node first. ' else '' end
                   || format('To go on though nobody could replace the master meanwhile: SELECT pgkeeper.set_maintenance(%L, true, accept_no_candidate => true).', node);
  end if;
  insert into pgkeeper.node_plan as p (name, maintenance) values (node, "on")
    on conflict (name) do update set maintenance = excluded.maintenance;
  insert into pgkeeper.events (epoch, node, code, sentence)
    values (epoch, node, case when "on" then 'maintenance-begun' else 'maintenance-ended' end,
            case when "on" then format('%s is in maintenance: no candidate, its server is left as it is', node)
                 else format('maintenance of %s is over', node) end);
  return true;
end
$$;

comment on function pgkeeper.set_maintenance(text, boolean, boolean) is
  'Puts a node into maintenance, or ends it: no candidate, and its worker leaves its server alone. False if it was so already.';
-- In place of the setting pg_keeper.priority of that server, for all workers at once. NULL gives it back to the setting. Who takes away the last
-- candidate has said so by that, and is warned.

create function pgkeeper.set_priority(node text, priority integer) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '10s'
as $$
declare
  epoch bigint;
begin
  perform pgkeeper.refuse_on_standby('set_priority');
  perform pgkeeper.check_planned_node('set_priority', node);
  if priority not between 0 and 1000000 then
    raise exception 'set_priority: % is out of range', priority
      using errcode = 'invalid_parameter_value', hint = 'Give 0 (never master) to 1000000, the higher is preferred; NULL: the setting of that server counts.';
  end if;
  perform pgkeeper.give_way(); -- before the lock: what returns without a change commits as well
  select c.epoch into strict epoch from pgkeeper.cluster_state c for update;
  if (select p.priority from pgkeeper.node_plan p where p.name = node) is not distinct from set_priority.priority then
    return false;
  end if;
  insert into pgkeeper.node_plan as p (name, priority) values (node, set_priority.priority)
    on conflict (name) do update set priority = excluded.priority;
  insert into pgkeeper.events (epoch, node, code, sentence)
    values (epoch, node, 'priority-set',
            case when priority is null then format('the setting of %s is its priority again', node)
                 else format('priority of %s is %s', node, priority) end);
  if priority = 0 and not pgkeeper.candidate_beside(null) then
    raise warning 'nobody could replace the master now'
      using hint = format('To let "%s" do it: SELECT pgkeeper.set_priority(%L, NULL).', node, node);
  end if;
  return true;
end
$$;

comment on function pgkeeper.set_priority(text, integer) is 'Sets the priority of a node: 0 = never master, NULL = the setting of its server counts.';
-- cluster_state only moves forward: epoch and version never fall, and a change raises the version by one if the writer has not.
-- However the row came to be locked, by a function or by hand, its transaction gives way to the worker that must write here.
-- A promoted server takes no change of people before the row of its epoch, whoever has promoted it. It may lack rows that others have; with versions
-- of its own it would pass for having them, and bring voters of before back. A registry without a master, or of another cluster, is open.

create function pgkeeper.cluster_state_forward() returns trigger
language plpgsql
set search_path = pg_catalog, pg_temp
as $$
begin
  if new.epoch < old.epoch or new.version < old.version then
    raise exception 'cluster_state moves forward only: epoch % version % cannot follow epoch % version %',
        new.epoch, new.version, old.epoch, old.version
      using errcode = 'object_not_in_prerequisite_state';
  end if;
  if ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::integer > (old.promotions -> -1 ->> 'timeline')::integer
     and current_setting('application_name') not like 'pgk %'
     and current_setting('pg_keeper.edit_promoted', true) is distinct from 'on'
     and old.master is not null
     and old.system_identifier = (select s.system_identifier::text from pg_control_system() s) then
    raise exception 'this server was promoted, and is not the master yet'
      using errcode = 'object_not_in_prerequisite_state',
            detail = 'The registry can be changed when a worker has written the new epoch here.',
            hint = 'Try again in a moment. If it stays so, see pgkeeper status for who is master. On a server that has left its cluster for good, '
                   'in this session: SET pg_keeper.edit_promoted = on.';
  end if;
  if new.version = old.version and new is distinct from old then
    new.version := pgkeeper.next_version(old.version);
  elsif new.version > old.version then
    perform pgkeeper.next_version(old.version); -- the writer has raised it; the rest of the transaction need not
  end if;
  new.changed_at := clock_timestamp();
  perform pgkeeper.give_way();
  return new;
end
$$;

comment on function pgkeeper.cluster_state_forward() is 'Keeps epoch and version of cluster_state from falling, and raises the version.';

create trigger forward before update on pgkeeper.cluster_state
  for each row execute function pgkeeper.cluster_state_forward();

comment on trigger forward on pgkeeper.cluster_state is 'Epoch and version only move forward.';
-- Tells every worker that there is something to read. Equal notifications of one transaction are sent once. Never a conninfo.
-- Commits that notify run one after the other, also while the first of them waits for standbys: this one must not wait behind it, since the
-- standbys that it waits for may be in this very change. Workers look by themselves as well.

create function pgkeeper.cluster_state_notify() returns trigger
language plpgsql
set search_path = pg_catalog, pg_temp
as $$
begin
  if current_setting('synchronous_standby_names') = 'pgkeeper_hold' then
    return null; -- Every commit waits; and in a failover this is the quick way.
  end if;
  if exists (select from pg_locks l join pg_stat_activity a on a.pid = l.pid
             where l.locktype = 'object' and l.database = 0 and l.classid = 'pg_database'::regclass and l.objid = 0
               and l.granted and a.wait_event = 'SyncRep') then
    return null;
  end if;
  perform pg_notify('pgkeeper', format('{"version":%s,"epoch":%s}', new.version, new.epoch));
  return null;
end
$$;

comment on function pgkeeper.cluster_state_notify() is 'Tells every worker of a change of the registry.';

create trigger notify after update on pgkeeper.cluster_state
  for each row execute function pgkeeper.cluster_state_notify();

comment on trigger notify on pgkeeper.cluster_state is 'NOTIFY pgkeeper with version and epoch.';
-- The one row of cluster_state stays.

create function pgkeeper.cluster_state_keep() returns trigger
language plpgsql
set search_path = pg_catalog, pg_temp
as $$
begin
  raise exception 'the row of pgkeeper.cluster_state cannot be removed'
    using errcode = 'object_not_in_prerequisite_state', hint = 'The workers read it; update it instead.';
end
$$;

comment on function pgkeeper.cluster_state_keep() is 'Refuses to empty cluster_state.';

create trigger keep before delete or truncate on pgkeeper.cluster_state
  for each statement execute function pgkeeper.cluster_state_keep();

comment on trigger keep on pgkeeper.cluster_state is 'The one row stays.';
-- Every change of node_info, by function or by hand: refused, or copied into cluster_state, version raised once for the transaction, workers told.
-- The row is locked first and read then, so that two transactions never compute from the same version.

create function pgkeeper.node_info_changed() returns trigger
language plpgsql
set search_path = pg_catalog, pg_temp
as $$
begin
  if tg_table_name in ('node_info', 'witness_info') then
    perform pgkeeper.refuse_edit_by_hand(split_part(tg_table_name, '_', 1), tg_op, to_jsonb(old), to_jsonb(new));
  end if;
  perform from pgkeeper.cluster_state c for update;
  update pgkeeper.cluster_state c set nodes = pgkeeper.registry_json(), version = pgkeeper.next_version(c.version);
  return null;
end
$$;

comment on function pgkeeper.node_info_changed() is 'Copies node_info into cluster_state and raises the version.';

create trigger changed after insert or delete on pgkeeper.node_info
  for each row execute function pgkeeper.node_info_changed();

comment on trigger changed on pgkeeper.node_info is 'Copies the change into cluster_state.';

create trigger updated after update on pgkeeper.node_info
  for each row when (old is distinct from new) execute function pgkeeper.node_info_changed();

comment on trigger updated on pgkeeper.node_info is 'Copies the change into cluster_state.';

create trigger truncated after truncate on pgkeeper.node_info
  for each statement execute function pgkeeper.node_info_changed();

comment on trigger truncated on pgkeeper.node_info is 'Copies the change into cluster_state.';
-- As for node_info: copied into cluster_state, version raised once for the transaction, workers told.

create trigger changed after insert or delete or update on pgkeeper.witness_info
  for each row execute function pgkeeper.node_info_changed();

comment on trigger changed on pgkeeper.witness_info is 'Copies the change into cluster_state.';

create trigger truncated after truncate on pgkeeper.witness_info
  for each statement execute function pgkeeper.node_info_changed();

comment on trigger truncated on pgkeeper.witness_info is 'Copies the change into cluster_state.';
-- As for node_info: the open request is part of cluster_state.nodes.

create trigger changed after insert or update or delete on pgkeeper.requests
  for each row execute function pgkeeper.node_info_changed();

comment on trigger changed on pgkeeper.requests is 'Copies the open request into cluster_state.';
-- As for node_info: what is planned for a node is part of cluster_state.nodes.

create trigger changed after insert or update or delete on pgkeeper.node_plan
  for each row execute function pgkeeper.node_info_changed();

comment on trigger changed on pgkeeper.node_plan is 'Copies the change into cluster_state.';
-- As for node_info: whether the cluster is paused is part of cluster_state.nodes.

create trigger changed after update on pgkeeper.cluster_plan
  for each row when (old is distinct from new) execute function pgkeeper.node_info_changed();

comment on trigger changed on pgkeeper.cluster_plan is 'Copies the change into cluster_state.';
-- The cluster as this server knows it, without asking anybody, so it works on an isolated standby too. What this server cannot know is NULL.
--   state      what the node's worker says of itself in the application_name of its session here ('pgk STATE NAME', cut at 63
--              bytes); no session: unreachable, seen from here
--   timeline, lsn, lag_bytes   this server: measured now; on the master also its streaming standbys (replayed position)
--   since      since when the state holds, if it is the one last reported to the master
--   lease      whose worker holds this server's vote; for this server's row only
-- Of a witness only the name is known here; whether it answers, and who holds its vote, is what `pgkeeper status` asks it.
-- A reader needs pg_monitor: without it the sessions of others look empty and every node unreachable. All grants: docs/monitoring.md.

create view pgkeeper.status as
  select s.name, s.role, s.state, s.is_nextmaster, s.is_sync, s.timeline, s.lsn, s.lag_bytes, s.since, s.lease
  from (
  select n.seqno,
         n.name,
         case when n.is_master then 'master' else 'standby' end as role,
         coalesce(worker.state, 'unreachable') as state,
         n.is_nextmaster,
         n.is_sync,
         case when n.name = here.name or stream.state = 'streaming' then here.timeline end as timeline,
         case when n.name = here.name then here.lsn else stream.replay_lsn end as lsn,
         case when n.name = here.name then here.lag_bytes
              when stream.replay_lsn is not null
              then greatest(pg_catalog.pg_wal_lsn_diff(here.lsn, stream.replay_lsn), 0)::bigint end as lag_bytes,
         known.since,
         case when n.name = here.name then pgkeeper.vote_holder() end as lease
  from pgkeeper.node_info n
  cross join (select pgkeeper.own_name() as name, p.timeline, p.lsn, p.lag_bytes
              from pgkeeper.own_position() p offset 0) here
  left join lateral (
    select pg_catalog.split_part(a.application_name, ' ', 2) as state
    from pg_catalog.pg_stat_activity a
    where a.application_name like 'pgk %'
      and pg_catalog.left('pgk ' || pg_catalog.split_part(a.application_name, ' ', 2) || ' ' || n.name, 63) = a.application_name
    order by a.backend_start desc
    limit 1) worker on true
  left join lateral (
    select r.state, r.replay_lsn
    from pg_catalog.pg_stat_replication r
    where r.application_name = n.name and not pg_catalog.pg_is_in_recovery()
    order by r.state = 'streaming' desc, r.replay_lsn desc
    limit 1) stream on true
  left join pgkeeper.node_state known on known.name = n.name and known.state = coalesce(worker.state, 'unreachable')
  union all
  select w.seqno, w.name, 'witness' as role, 'witness' as state, false as is_nextmaster, false as is_sync, null::integer as timeline,
         null::pg_lsn as lsn, null::bigint as lag_bytes, null::timestamptz as since, null::text as lease
  from pgkeeper.witness_info w) s
  order by s.seqno;

comment on view pgkeeper.status is 'The cluster as this server knows it, one row per node and witness; asks nobody.';
-- How far replication is behind. On the master one row per node, on a standby its own row from what it knows.
--   state            master; else how WAL gets there: streaming, catchup and so on as pg_stat_replication (on the standby itself
--                    pg_stat_wal_receiver) has it; disconnected
--   replication_lag  bytes that the master has written and the standby has not flushed; on the standby itself: of which it has been told
--   apply_lag        bytes that the standby has and has not replayed
--   time_lag         how old the newest is that was replayed; 0 when nothing is behind, so it does not grow while the master is idle. The
--                    master knows it of the last WAL that was replayed; of a replay that stands still only the standby itself knows that
--                    it grows. On a standby without a stream: the time since the last transaction that it has replayed
-- What is not known is NULL. A reader needs pg_monitor.

create view pgkeeper.repl_status as
  select n.name,
         case when here.standby then coalesce(receiver.status, 'disconnected')
              when n.name = here.name then 'master'
              else coalesce(sender.state, 'disconnected') end as state,
         -- greatest() leaves NULL out, so what is not known is asked for first.
         case when here.standby and receiver.latest_end_lsn is not null
              then greatest(pg_catalog.pg_wal_lsn_diff(receiver.latest_end_lsn, here.received), 0)::bigint
              when here.standby then null
              when n.name = here.name then 0
              when sender.flush_lsn is not null
              then greatest(pg_catalog.pg_wal_lsn_diff(here.received, sender.flush_lsn), 0)::bigint end as replication_lag,
         case when here.standby then pg_catalog.pg_wal_lsn_diff(here.received, here.replayed)::bigint
              when n.name = here.name then 0
              when sender.replay_lsn is not null
              then greatest(pg_catalog.pg_wal_lsn_diff(sender.flush_lsn, sender.replay_lsn), 0)::bigint end as apply_lag,
         case when here.standby and receiver.status = 'streaming' and here.replayed >= here.received then interval '0'
              when here.standby then here.replayed_ago
              when n.name = here.name or sender.replay_lsn >= here.received then interval '0'
              else sender.replay_lag end as time_lag
  from pgkeeper.node_info n
  cross join (
    select pgkeeper.own_name() as name,
           r.standby,
           case when r.standby
                then greatest(pg_catalog.pg_last_wal_receive_lsn(), pg_catalog.pg_last_wal_replay_lsn())
                else pg_catalog.pg_current_wal_lsn() end as received,
           case when r.standby then pg_catalog.pg_last_wal_replay_lsn() end as replayed,
           pg_catalog.clock_timestamp() - pg_catalog.pg_last_xact_replay_timestamp() as replayed_ago
    from (select pg_catalog.pg_is_in_recovery() as standby offset 0) r offset 0) here
  left join pg_catalog.pg_stat_wal_receiver receiver on here.standby
  left join lateral (
    select r.state, r.flush_lsn, r.replay_lsn, r.replay_lag
    from pg_catalog.pg_stat_replication r
    where r.application_name = n.name and not here.standby
    order by r.state = 'streaming' desc, r.replay_lsn desc
    limit 1) sender on true
  where not here.standby or n.name = here.name
  order by n.seqno;

comment on view pgkeeper.repl_status is 'How far each standby is behind, in bytes not received, bytes not replayed, and time.';
-- Nothing for PUBLIC: conninfo may hold passwords, and indirect_polling connects wherever it is told to.
-- What a worker's role needs is in deploy/grants.sql.

revoke all on schema pgkeeper from public;
revoke all on all tables in schema pgkeeper from public;
revoke all on all sequences in schema pgkeeper from public;
revoke all on all functions in schema pgkeeper from public;
-- What only an extension needs: pg_dump leaves out the rows of an extension's tables unless they are named here.
-- cluster_state, node_state, cluster_plan and requests are left out on purpose: they are facts about one running cluster, and a database restored
-- from a dump is another one (another system identifier), whose workers must not believe them.

select pg_catalog.pg_extension_config_dump('pgkeeper.node_info', '');
select pg_catalog.pg_extension_config_dump('pgkeeper.node_info_seqno_seq', '');
select pg_catalog.pg_extension_config_dump('pgkeeper.witness_info', '');
select pg_catalog.pg_extension_config_dump('pgkeeper.node_plan', '');
select pg_catalog.pg_extension_config_dump('pgkeeper.events', '');
select pg_catalog.pg_extension_config_dump('pgkeeper.events_id_seq', '');
