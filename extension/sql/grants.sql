-- PUBLIC gets no privileges: a conninfo may contain a password, and indirect_polling connects to any address
-- it is given. deploy/grants.sql has the privileges of the workers' role.

revoke all on schema pgkeeper from public;
revoke all on all tables in schema pgkeeper from public;
revoke all on all sequences in schema pgkeeper from public;
revoke all on all functions in schema pgkeeper from public;
