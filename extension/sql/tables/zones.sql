-- The zones of the servers. Those of nodes and witnesses are copied into cluster_state.nodes with node_info.

create table pgkeeper.zones (
  name text not null,
  zone text not null,
  constraint zones_pkey primary key (name),
  constraint zones_zone_check check (zone ~ '^[A-Za-z0-9][A-Za-z0-9_.-]{0,62}$')
);

comment on table pgkeeper.zones is 'Which servers can be lost together. Change it through pgkeeper.set_zone.';
comment on column pgkeeper.zones.name is 'Name of the node, witness or replica.';
comment on column pgkeeper.zones.zone is 'Its data centre, for example. The zone of a replica counts once it is a node.';
