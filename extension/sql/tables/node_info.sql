-- The registry, with one row per node. It must keep the six columns of pg_keeper 2.0, in this order.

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

-- The indexed value is always true, so each of these indexes allows at most one row.
create unique index node_info_one_master on pgkeeper.node_info (is_master) where is_master;
create unique index node_info_one_nextmaster on pgkeeper.node_info (is_nextmaster) where is_nextmaster;

-- Members of pg_read_all_data could read the samples in pg_statistic.
alter table pgkeeper.node_info alter conninfo set statistics 0;

comment on table pgkeeper.node_info is
  'The nodes of the cluster. Change it with pgkeeper.add_node and pgkeeper.del_node. The owner may update conninfo directly; its keywords are then checked, but no connection is tried.';
comment on column pgkeeper.node_info.seqno is
  'Order of registration. It breaks ties, and is never reused after del_node.';
comment on column pgkeeper.node_info.name is 'Name of the node; equals application_name in its primary_conninfo; 1 to 63 bytes.';
comment on column pgkeeper.node_info.conninfo is
  'libpq connection string by which the workers reach the node. It may contain a password.';
comment on column pgkeeper.node_info.is_master is 'The master of the current epoch; at most one row.';
comment on column pgkeeper.node_info.is_nextmaster is 'The node that would be promoted now; at most one row.';
comment on column pgkeeper.node_info.is_sync is 'Named in synchronous_standby_names.';
comment on sequence pgkeeper.node_info_seqno_seq is 'Generates node_info.seqno.';
comment on index pgkeeper.node_info_one_master is 'At most one master.';
comment on index pgkeeper.node_info_one_nextmaster is 'At most one next master.';
