-- A zone is part of cluster_state.nodes, so a change is handled like one of node_info.

create trigger changed after insert or update or delete on pgkeeper.zones
  for each row execute function pgkeeper.node_info_changed();

comment on trigger changed on pgkeeper.zones is 'Copies the change into cluster_state.';
