/** Whether the master's clients could write to this standby after its promotion. */

import type pg from 'pg';
import type { ServerFacts } from '../../../cluster/polls/server-facts.js';
import { queryWithTimeout } from '../../../postgres/client/connect.js';
import type { Fault } from '../../../postgres/reports/worker-report.js';
import { setAdvice } from '../../../text/setting-advice.js';

const timeoutMs = 3000;
const readOnlySetting = 'default_transaction_read_only';

interface Client {
  readonly role: string;
  readonly database: string;
  /** Null: any other host. */
  readonly address: string | null;
}

export interface Clients {
  /** The master's own default. */
  readonly isReadOnly: boolean;
  readonly logins: readonly Client[];
  /** No client is connected, so these are the logins that the master's rules admit. */
  readonly isFromRules?: true;
}

const isLoopbackSql = (address: string): string => `(${address} << '127.0.0.0/8' or ${address} = '::1')`;

/** Superusers, monitors and the workers are no application, and a client on the master's host is lost with it. */
const clientsSql = `select (select reset_val = 'on' from pg_settings where name = '${readOnlySetting}') as "isReadOnly",
  has_table_privilege('pg_hba_file_rules', 'select') and has_function_privilege('pg_hba_file_rules()', 'execute') as "mayReadRules",
  (select coalesce(json_agg(c), '[]') from (
    select distinct a.usename as role, a.datname as database, host(a.client_addr) as address
    from pg_stat_activity a
    where a.backend_type = 'client backend' and a.usename <> current_user and a.usename !~ '^pgkeeper' and a.client_addr is not null
      and not pg_has_role(a.usesysid, 'pg_monitor', 'member')
      and (${isLoopbackSql('inet_server_addr()')} or a.client_addr <> inet_server_addr() and not ${isLoopbackSql('a.client_addr')})
    order by 1, 2, 3 limit 100) c) as logins`;

const loopbackSql = `('127.0.0.1', '::1', 'localhost')`;
const admittedSql = `select distinct r.rolname as role, d.datname as database, case when h.netmask is not null and h.address not in ('0.0.0.0', '::') then h.address end as address
  from pg_hba_file_rules h join pg_roles r on h.user_name && array['all', r.rolname::text]
    join pg_database d on h.database && array['all', d.datname::text]
  where h.type <> 'local' and h.error is null and h.auth_method <> 'reject' and h.address not in ${loopbackSql} and d.datallowconn and not d.datistemplate
    and r.rolcanlogin and r.rolname !~ '^pgkeeper' and not pg_has_role(r.oid, 'pg_monitor', 'member') limit 100`;

export async function readClients(master: pg.Client): Promise<Clients> {
  const { mayReadRules, ...clients } = (await queryWithTimeout(master, clientsSql, [], timeoutMs)).rows[0];
  if (clients.logins.length > 0 || !mayReadRules) return clients;
  return {
    ...clients,
    logins: (await queryWithTimeout(master, admittedSql, [], timeoutMs)).rows,
    isFromRules: true,
  };
}

/** True, false, or null where only the server can tell: for groups, patterns and host names. */
const namesSql = (column: string, name: string): string =>
  `case when ${column} && array['all', ${name}] then true when not exists (select from unnest(${column}) n where n ~ '^([+/]|same)') then false end`;
const matchesSql = `(${namesSql('h.database', 'c.database')} and ${namesSql('h.user_name', 'c.role')}
  and case when h.address = 'all' then true when c.address is null and h.address in ${loopbackSql} then false
    when h.netmask is null then null when family(h.netmask::inet) <> family(c.address) then false
    else host(c.address & h.netmask::inet) = host(h.address::inet & h.netmask::inet) end
  and case when h.type = 'host' then true end)`;

/** The clients that are refused for certain. A file with a row without a type cannot be loaded, so it is not in force. */
const refusedSql = `with h as materialized (select row_number() over () as place, * from pg_hba_file_rules)
  select c.role, c.database, host(c.address) as address from json_to_recordset($1) c (role text, database text, address inet)
  where not exists (select from h where type is null) and coalesce((select h.auth_method = 'reject' from h
    where h.type <> 'local' and h.error is null and coalesce(${matchesSql}, h.auth_method <> 'reject') order by h.place limit 1), true)`;

export async function clientFaults(
  standby: pg.Client,
  { isReadOnly, logins, isFromRules }: Clients,
  { valuesInForce, clientRules }: Pick<ServerFacts, 'valuesInForce' | 'clientRules'>,
): Promise<readonly Fault[]> {
  const faults: Fault[] = [];
  if (!isReadOnly && valuesInForce?.[readOnlySetting]?.value === 'on')
    faults.push({
      topic: readOnlySetting,
      failover: 'clients',
      text: `${readOnlySetting} is on there and off on the master, so it would refuse writes after its promotion`,
      fix: setAdvice(readOnlySetting, 'off'),
    });
  if (logins.length === 0 || clientRules === null) return faults;
  const refused = (await queryWithTimeout(standby, refusedSql, [JSON.stringify(logins)], timeoutMs))
    .rows as Client[];
  const [first] = refused;
  const isAll = refused.length === logins.length;
  if (first !== undefined && (isAll || !isFromRules))
    faults.push({
      topic: 'pg_hba.conf',
      failover: isFromRules ? 'maybe-clients' : isAll ? 'clients' : 'none',
      text: `its pg_hba.conf would refuse ${isAll ? 'all' : 'some'} of the master's clients, such as role ${JSON.stringify(first.role)} from ${first.address ?? 'another host'} in database ${JSON.stringify(first.database)}`,
      fix: 'give every node the same rules, as pgkeeper hba does',
    });
  return faults;
}
