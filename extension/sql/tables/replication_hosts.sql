-- The separate addresses from which nodes serve WAL. They are copied into cluster_state.nodes with node_info.

create table pgkeeper.replication_hosts (
  name        text not null,
  host        text,
  former_host text,
  constraint replication_hosts_pkey primary key (name),
  constraint replication_hosts_host_check check (host ~ '^[[:alnum:]_:][[:alnum:]_.:-]{0,252}$')
);

comment on table pgkeeper.replication_hosts is 'Separate addresses for replication. Change it through pgkeeper.set_replication_host.';
comment on column pgkeeper.replication_hosts.name is 'Name of the node.';
comment on column pgkeeper.replication_hosts.host is
  'Where standbys stream, rewind and copy from this node. NULL: at the host of its conninfo.';
comment on column pgkeeper.replication_hosts.former_host is
  'The previous value of host. A standby that has not been re-pointed yet still uses it.';
