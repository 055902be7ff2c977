-- Maintenance and priority of each node. They are copied into cluster_state.nodes with node_info, because the
-- workers base their decisions on cluster_state.

create table pgkeeper.node_plan (
  name        text    not null,
  maintenance boolean not null default false,
  priority    integer,
  constraint node_plan_pkey primary key (name),
  constraint node_plan_priority_check check (priority between 0 and 1000000)
);

comment on table pgkeeper.node_plan is 'Maintenance and priority of nodes. Change it through pgkeeper.set_maintenance and pgkeeper.set_priority.';
comment on column pgkeeper.node_plan.name is 'Name of the node.';
comment on column pgkeeper.node_plan.maintenance is
  'If true, the node is not promoted, and its worker neither starts nor rejoins its server.';
comment on column pgkeeper.node_plan.priority is 'Overrides pg_keeper.priority of that server, unless NULL.';
