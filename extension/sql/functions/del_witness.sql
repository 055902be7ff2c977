-- Removes a witness. Returns true if it was removed, and false if it is unknown. The state that it stored is
-- never read again. It stays on that server until another witness of this cluster is registered there.

create function pgkeeper.del_witness(name text) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '60s'
set pg_keeper.edit_node_info = 'on'
as $$
declare
  done text;
begin
  done := pgkeeper.begin_change('del_witness', null);
  if done is not null then
    return done::boolean;
  end if;
  if name is null then
    raise exception 'the witness to remove must not be NULL'
      using errcode = 'null_value_not_allowed', hint = 'Give its name, as in pgkeeper.witness_info.';
  end if;
  lock table pgkeeper.node_info in share update exclusive mode;
  if not exists (select from pgkeeper.witness_info w where w.name = del_witness.name) then
    return false;
  end if;
  perform from pgkeeper.cluster_state c for update;
  delete from pgkeeper.witness_info w where w.name = del_witness.name;
  insert into pgkeeper.events (epoch, node, code, sentence, details)
    select c.epoch, del_witness.name, 'witness-removed', format('%s is no longer a witness', del_witness.name),
           jsonb_build_object('version', c.version)
    from pgkeeper.cluster_state c;
  return true;
end
$$;

comment on function pgkeeper.del_witness(text) is 'Removes a witness: true if removed, false if unknown.';
