-- A change is handled like one of node_info: it is copied into cluster_state, and the workers are notified.

create trigger changed after insert or delete or update on pgkeeper.replica_info
  for each row execute function pgkeeper.node_info_changed();

comment on trigger changed on pgkeeper.replica_info is 'Copies the change into cluster_state.';

create trigger truncated after truncate on pgkeeper.replica_info
  for each statement execute function pgkeeper.node_info_changed();

comment on trigger truncated on pgkeeper.replica_info is 'Copies the change into cluster_state.';
