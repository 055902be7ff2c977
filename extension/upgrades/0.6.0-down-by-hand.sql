-- Without the mark, the rows of another cluster would come into force.
delete from pgkeeper.settings where system_identifier is distinct from (select system_identifier::text from pg_control_system());
delete from pgkeeper.hba where system_identifier is distinct from (select system_identifier::text from pg_control_system());
alter table pgkeeper.settings drop column system_identifier;
alter table pgkeeper.hba drop column system_identifier;

-- A replaced view cannot lose columns. Its grants go with it.
drop view pgkeeper.status;
