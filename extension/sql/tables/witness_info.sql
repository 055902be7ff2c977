-- The registered witnesses: voters without data. The current voters are in cluster_state. Witnesses and nodes
-- share one seqno sequence.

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

-- Members of pg_read_all_data could read the samples in pg_statistic.
alter table pgkeeper.witness_info alter conninfo set statistics 0;

comment on table pgkeeper.witness_info is 'The witnesses of the cluster. Change it through pgkeeper.add_witness and pgkeeper.del_witness.';
comment on column pgkeeper.witness_info.seqno is
  'Order of registration, from the same sequence as node_info.seqno.';
comment on column pgkeeper.witness_info.name is 'Name of the witness; unique among nodes and witnesses.';
comment on column pgkeeper.witness_info.conninfo is
  'libpq connection string by which the workers reach the witness. It may contain a password.';
comment on column pgkeeper.witness_info.database is
  'Database that holds its vote and its copy of the cluster state.';
comment on column pgkeeper.witness_info.token is
  'New with each add_witness, so that state stored there earlier is never read again.';
comment on column pgkeeper.witness_info.system_identifier is
  'System identifier at registration. If it changes, the vote does not count.';
comment on column pgkeeper.witness_info.timeline is
  'Timeline at registration. If it changes, the vote does not count.';
comment on column pgkeeper.witness_info.address is
  'Address and port as the witness itself reports them; empty for a local socket. If they change, the vote does not count.';
