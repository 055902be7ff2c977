/** Disconnects the foreign servers of a copy, through which a write to the copy would change production. */
import type pg from 'pg';
import { type Addresses, psqlCommand, type TurnedOff } from './isolation.js';

export interface ForeignServer {
  readonly database: string;
  /** Quoted for SQL, like `wrapper` and `tables`. */
  readonly server: string;
  readonly wrapper: string;
  /** The options that say where it leads. Others may hold a password. */
  readonly address: Readonly<Record<string, string>>;
  readonly tables: readonly string[];
  /** The statement after which it leads nowhere. */
  readonly cutOff: string;
}

export interface DisconnectedServer extends Pick<ForeignServer, 'database' | 'server'> {
  /** The statement after which it leads where it did. */
  readonly reconnect: string;
}

const nowhere = '/cut-off-after-restore';

/** The servers that lead somewhere. file_fdw reads files of this host. */
const serversSql = `select s.oid as "serverId", w.oid as "wrapperId", current_database() as database,
    quote_ident(s.srvname) as server, quote_ident(w.fdwname) as wrapper, "usesLibpq", w.fdwhandler::regproc::text as handler,
    (select coalesce(json_object_agg(option_name, option_value), '{}') from pg_options_to_table(s.srvoptions)
      where option_name in ('host', 'hostaddr', 'port', 'dbname', 'service')) as address,
    array(select t.ftrelid::regclass::text from pg_foreign_table t where t.ftserver = s.oid order by 1) as tables
  from pg_foreign_server s join pg_foreign_data_wrapper w on w.oid = s.srvfdw left join pg_proc v on v.oid = w.fdwvalidator,
    coalesce(v.proname in ('postgres_fdw_validator', 'dblink_fdw_validator', 'postgresql_fdw_validator'), false) as "usesLibpq"
  where v.proname is distinct from 'file_fdw_validator' and ("usesLibpq" or w.fdwhandler <> 0)
    and array_position(s.srvoptions, 'host=${nowhere}') is null
  order by s.srvname`;

interface Row extends Omit<ForeignServer, 'cutOff'> {
  readonly serverId: number;
  readonly wrapperId: number;
  readonly usesLibpq: boolean;
  readonly handler: string;
}

/** These could lead past the host. */
const otherWays = (address: Row['address']): readonly string[] =>
  ['hostaddr', 'service'].filter((name) => name in address);

export async function readForeignServers(client: pg.Client): Promise<readonly ForeignServer[]> {
  const { rows } = await client.query<Row>(serversSql);
  return rows.map(({ database, server, wrapper, address, tables, usesLibpq }) => {
    const changes = [
      `${'host' in address ? 'SET' : 'ADD'} host '${nowhere}'`,
      ...otherWays(address).map((name) => `DROP ${name}`),
    ];
    const cutOff = usesLibpq
      ? `ALTER SERVER ${server} OPTIONS (${changes.join(', ')})`
      : `ALTER FOREIGN DATA WRAPPER ${wrapper} NO HANDLER`;
    return { database, server, wrapper, address, tables, cutOff };
  });
}

const cutServerSql = `update pg_foreign_server
  set srvoptions = array(select o from unnest(srvoptions) o where o !~ '^(host|hostaddr|service)=') || 'host=${nowhere}'::text
  where oid = $1`;

/**
 * Works on the client's database. The catalog is changed directly, because ALTER would run event triggers, and load
 * the wrapper's library, which this host may lack.
 */
export async function disconnectForeignServers(client: pg.Client): Promise<readonly DisconnectedServer[]> {
  const { rows } = await client.query<Row>(serversSql);
  for (const { usesLibpq, serverId, wrapperId } of rows)
    await (usesLibpq
      ? client.query(cutServerSql, [serverId])
      : client.query('update pg_foreign_data_wrapper set fdwhandler = 0 where oid = $1', [wrapperId]));
  return rows.map(({ database, server, wrapper, address, usesLibpq, handler }) => {
    const option = (name: string): string => `${name} ${client.escapeLiteral(address[name] ?? '')}`;
    const changes = [
      'host' in address ? `SET ${option('host')}` : 'DROP host',
      ...otherWays(address).map((name) => `ADD ${option(name)}`),
    ];
    const reconnect = usesLibpq
      ? `ALTER SERVER ${server} OPTIONS (${changes.join(', ')})`
      : `ALTER FOREIGN DATA WRAPPER ${wrapper} HANDLER ${handler}`;
    return { database, server, reconnect };
  });
}

export function turnedOffServers(
  servers: readonly DisconnectedServer[],
  addresses: Addresses,
): readonly TurnedOff[] {
  return servers.map(({ database, server, reconnect }) => ({
    what: `the foreign server ${server} in the database ${database}`,
    settings: [],
    command: psqlCommand(database, reconnect, addresses),
    advice: 'A write to its foreign tables then changes the same data as a write in the old cluster.',
  }));
}

export interface ShownServer extends Omit<ForeignServer, 'cutOff'> {
  /** The shell command that cuts it off. */
  readonly command: string;
}

export function shownServers(
  servers: readonly ForeignServer[],
  addresses: Addresses,
): readonly ShownServer[] {
  return servers.map(({ cutOff, ...rest }) => ({
    ...rest,
    command: psqlCommand(rest.database, cutOff, addresses),
  }));
}
