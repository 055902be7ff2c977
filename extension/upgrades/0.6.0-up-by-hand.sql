alter table pgkeeper.settings add column system_identifier text;
alter table pgkeeper.hba add column system_identifier text;

-- The rows belong to the cluster that the registry describes, which is another one after the restore of a dump.
with origin as (
    select coalesce(c.system_identifier, c.promotions -> -1 ->> 'drill', s.system_identifier::text) as identifier
    from pgkeeper.cluster_state c, pg_control_system() s),
  marked as (update pgkeeper.settings set system_identifier = (select identifier from origin))
update pgkeeper.hba set system_identifier = (select identifier from origin);

-- The standbys get the exact value, as in node_info_changed.
select setval('pgkeeper.node_info_seqno_seq', s.last_value, s.is_called) from pgkeeper.node_info_seqno_seq s;
