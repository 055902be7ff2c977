-- The schema of every object of pgkeeper.

-- PostgreSQL puts the schema of dblink on the search_path of this script, and other roles may create functions there.
set local search_path = pg_catalog, pg_temp;

create schema pgkeeper;

comment on schema pgkeeper is 'Registry of a failover cluster kept by pgkeeper. Nothing here is granted to PUBLIC.';
