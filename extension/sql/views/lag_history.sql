-- The lag of each standby over time, with the columns of repl_status. Unknown values are NULL.

create view pgkeeper.lag_history as
  select s.at, s.master, s.name, s.state, s.replication_lag, s.apply_lag, s.time_lag
  from pgkeeper.lag_samples s;

comment on view pgkeeper.lag_history is
  'The lag of each standby, sampled by the master every pg_keeper.lag_history_interval.';
