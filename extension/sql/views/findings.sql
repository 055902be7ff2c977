-- The problems and warnings of the dashboard. A missing diagnosis is a problem too, so that no rows means healthy.

create view pgkeeper.findings as
  select f.severity, f.node, f.topic, f.message, f.fix
  from pgkeeper.diagnosis(true) d,
       pg_catalog.jsonb_to_recordset(coalesce(d -> 'findings', pg_catalog.jsonb_build_array(pg_catalog.jsonb_build_object(
         'severity', 'problem', 'topic', 'worker', 'message', d ->> 'unknown', 'fix', 'ask another node, or run pgkeeper check'))))
         as f (severity text, node text, topic text, message text, fix text);

comment on view pgkeeper.findings is 'The problems and warnings of the cluster, each with its fix.';
