-- Marks a row of settings or hba as this cluster's if it is made here, which its time shows. A row of a dump or of
-- a subscription has an earlier time. It gets no mark, because a cluster from a backup shares its origin's identifier.
-- A restore without triggers keeps the mark of the other cluster.

create function pgkeeper.mark_cluster() returns trigger
language plpgsql
set search_path = pg_catalog, pg_temp
as $$
begin
  if tg_op = 'INSERT' or new.set_at <> old.set_at then
    new.system_identifier := case when new.set_at between now() and greatest(now(), clock_timestamp())
      then (select s.system_identifier::text from pg_control_system() s) end;
  end if;
  return new;
end
$$;

comment on function pgkeeper.mark_cluster() is 'Sets system_identifier of a row that is made in this cluster.';

create trigger mark before insert or update on pgkeeper.settings
  for each row execute function pgkeeper.mark_cluster();

comment on trigger mark on pgkeeper.settings is 'Tells the rows of this cluster from restored ones.';

create trigger mark before insert or update on pgkeeper.hba
  for each row execute function pgkeeper.mark_cluster();

comment on trigger mark on pgkeeper.hba is 'Tells the rows of this cluster from restored ones.';
