-- ANALYZE keeps the old samples of a column for which it takes no new ones. Only a superuser can delete them.
do $do$
begin
  if has_table_privilege('pg_statistic', 'delete') then
    delete from pg_statistic s using pg_attribute a, pg_class c
      where (s.starelid, s.staattnum) = (a.attrelid, a.attnum) and a.attstattarget = 0
        and c.oid = a.attrelid and c.relnamespace = 'pgkeeper'::regnamespace;
  end if;
end
$do$;
