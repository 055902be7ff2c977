-- The registered replicas: standbys that never vote and are never promoted. They share the seqno sequence of
-- the nodes.

create table pgkeeper.replica_info (
  seqno    integer not null default nextval('pgkeeper.node_info_seqno_seq'),
  name     text    not null,
  conninfo text    not null,
  upstream text,
  constraint replica_info_pkey primary key (seqno),
  constraint replica_info_name_key unique (name),
  constraint replica_info_name_check check (name <> '' and octet_length(name) <= 63),
  constraint replica_info_conninfo_check check (conninfo <> '')
);

-- Members of pg_read_all_data could read the samples in pg_statistic.
alter table pgkeeper.replica_info alter conninfo set statistics 0;

comment on table pgkeeper.replica_info is
  'The replicas of the cluster. Change it through pgkeeper.add_replica, pgkeeper.del_replica and pgkeeper.set_upstream. The owner may update conninfo directly.';
comment on column pgkeeper.replica_info.seqno is 'Order of registration, from the same sequence as node_info.seqno.';
comment on column pgkeeper.replica_info.name is
  'Name of the replica; equals application_name in its primary_conninfo; unique among nodes, witnesses and replicas.';
comment on column pgkeeper.replica_info.conninfo is
  'libpq connection string by which the workers reach the replica. It may contain a password.';
comment on column pgkeeper.replica_info.upstream is 'The node or replica that it streams from. NULL: whichever node is the master.';
