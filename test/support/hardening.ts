/** What hardening guides revoke from PUBLIC, and more. */

/** A later version has changed these functions, so a REVOKE on them makes pg_upgrade fail. */
const spared =
  'emit_message|create_logical|_old$|get_(bgwriter|buf|checkpoint|publication)|timezone|backup|memory_contexts';

export const hardeningSql = `revoke all on database postgres, template1 from public;
  revoke all on language plpgsql, sql from public;
  revoke all on all tables in schema pg_catalog from public;
  revoke all on schema information_schema from public;
  alter default privileges revoke all on functions from public;
  alter default privileges revoke all on types from public;
  do $$ declare object text; begin
    for object in
      select 'function ' || oid::regprocedure from pg_proc where proname !~ '${spared}'
        and proname ~ '^(pg_(?!lsn)|dblink|lo_|inet_(server|client)|has_|version$|set_config$|current_setting$)'
      union all select 'schema public' from pg_namespace where nspname = 'public'
    loop
      execute format('revoke all on %s from public', object);
    end loop;
  end $$`;
