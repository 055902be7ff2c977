-- Whether a failover would work now, as `pgkeeper explain` says it.

create view pgkeeper.health as
  select case when d ? 'unknown' then c.master else d ->> 'master' end as master,
         (d ->> 'canFailOver')::boolean as can_fail_over,
         d ->> 'nextMaster' as next_master,
         coalesce(d ->> 'unknown', d ->> 'reason') as reason
  from pgkeeper.diagnosis(true) d, pgkeeper.cluster_state c;

comment on view pgkeeper.health is 'One row: whether a failover would work now (NULL if unknown), who would take over, and otherwise why not.';
