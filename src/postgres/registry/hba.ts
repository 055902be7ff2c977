/** The SQL of `pgkeeper hba`: its table, and what a server knows about its pg_hba.conf and its clients. */

import type pg from 'pg';
import { serverMajorSql } from '../../core/formats/postgres-versions.js';
import { isMonitorSql } from '../client/worker-role.js';
import { mayReadSql, queryRows, timeSql } from './cluster-settings.js';
import { isOwnRowSql } from './foreign-rows.js';

export type Stage = 'current' | 'trial';

export interface StoredRules {
  readonly rules: Buffer;
  /** ISO 8601 in UTC with microseconds, so that times compare as text. */
  readonly setAt: string;
  readonly setBy: string;
}

/** False with the objects of an older release, or without the grants. Asking logs no error in the server. */
export async function canReadHba(client: pg.Client): Promise<boolean> {
  const sql = `select from pg_class c join pg_namespace n on n.oid = c.relnamespace
    where n.nspname = 'pgkeeper' and c.relname = 'hba'
      and ${mayReadSql}`;
  return (await queryRows(client, sql)).length === 1;
}

export async function readStoredRules(client: pg.Client, stage: Stage): Promise<StoredRules | null> {
  const sql = `select rules, ${timeSql('set_at')} as "setAt", set_by as "setBy" from pgkeeper.hba r
    where stage = $1 and ${isOwnRowSql}`;
  return (await queryRows<StoredRules>(client, sql, [stage]))[0] ?? null;
}

/** Returns the time of the change. */
export async function storeRules(client: pg.Client, stage: Stage, rules: Buffer): Promise<string> {
  const sql = `insert into pgkeeper.hba (stage, rules, set_at, set_by) values ($1, $2, now(), session_user)
    on conflict (stage) do update set rules = excluded.rules, set_at = excluded.set_at, set_by = excluded.set_by
    returning ${timeSql('set_at')} as at`;
  return ((await queryRows<{ at: string }>(client, sql, [stage, rules]))[0] as { at: string }).at;
}

export async function removeProposedRules(client: pg.Client): Promise<void> {
  await queryRows(client, "delete from pgkeeper.hba where stage = 'trial'");
}

/** A row of pg_hba_file_rules. */
export interface HbaRule {
  readonly type: string;
  readonly database: readonly string[];
  readonly user_name: readonly string[];
  readonly address: string | null;
  readonly netmask: string | null;
  readonly auth_method: string;
  readonly options: readonly string[] | null;
}

export interface HbaLocation {
  /** Null for pg_hba.conf itself, or else the path of a file that it includes. */
  readonly included: string | null;
  readonly line: number;
}

export interface HbaFileRules {
  /** The rules that can match, in their order. */
  readonly rules: readonly (HbaRule & HbaLocation)[];
  /** The lines because of which the server would not load the file. */
  readonly errors: readonly (HbaLocation & { readonly error: string })[];
}

/** Reads the file as it is on the disk now. The server may not have loaded it yet. */
export async function readFileRules(client: pg.Client): Promise<HbaFileRules> {
  // The column file_name exists since PostgreSQL 16.
  const sql = `select type, database, user_name, address, netmask, auth_method, options, error, line_number as line,
    nullif(to_jsonb(r) ->> 'file_name', current_setting('hba_file')) as included from pg_hba_file_rules r`;
  const rows = await queryRows<HbaRule & HbaLocation & { error: string | null }>(client, sql);
  return {
    rules: rows.filter(({ type, error }) => type !== null && error === null),
    errors: rows
      .filter(({ type }) => type === null)
      .map(({ included, line, error }) => ({ included, line, error: error ?? 'the line is not valid' })),
  };
}

/** For each role that may log in and is a member of others, the names of those. */
export async function readMemberships(client: pg.Client): Promise<ReadonlyMap<string, readonly string[]>> {
  // pg_has_role would count a superuser as a member of every role, which pg_hba.conf does not.
  const sql = `with recursive up(member, roleid) as (
      select m.member, m.roleid from pg_auth_members m join pg_roles r on r.oid = m.member where r.rolcanlogin
      union select up.member, m.roleid from up join pg_auth_members m on m.member = up.roleid)
    select pg_get_userbyid(member) as name, array_agg(pg_get_userbyid(roleid)::text) as groups from up group by member`;
  const rows = await queryRows<{ name: string; groups: string[] }>(client, sql);
  return new Map(rows.map(({ name, groups }) => [name, groups]));
}

export interface ConnectedClient {
  readonly user: string;
  /** Null for physical replication. */
  readonly database: string | null;
  /** Null for a Unix socket. */
  readonly address: string | null;
  readonly hasTls: boolean;
  /** A worker, or the WAL receiver of a node or a replica. */
  readonly isOfCluster: boolean;
}

export interface HbaServer {
  readonly major: number;
  readonly hbaFile: string;
  readonly hasTls: boolean;
  readonly oauthValidators: string | null;
  readonly primaryConninfo: string;
  /** The role and the database of this session. */
  readonly user: string;
  readonly database: string;
  /** dblink lets other roles connect only to a server that asks for their password. */
  readonly linksWithoutPassword: boolean;
  /** The superuser that initdb made. */
  readonly firstSuperuser: string;
  /** The nodes and the replicas. */
  readonly members: readonly { name: string; conninfo: string; replicationHost: string | null }[];
  readonly clients: readonly ConnectedClient[];
}

const serverSql = `with members as (
    select name::text, conninfo from pgkeeper.node_info union all select name::text, conninfo from pgkeeper.replica_info)
  select ${serverMajorSql} as major, current_setting('hba_file') as "hbaFile",
    current_setting('ssl')::boolean as "hasTls", current_setting('oauth_validator_libraries', true) as "oauthValidators",
    current_setting('primary_conninfo') as "primaryConninfo", session_user as user, current_database() as database,
    exists (select from pg_proc p where p.proname = 'dblink_connect_u' and has_function_privilege(p.oid, 'execute'))
      as "linksWithoutPassword",
    pg_get_userbyid(10) as "firstSuperuser",
    (select coalesce(json_agg(json_build_object('name', m.name, 'conninfo', m.conninfo, 'replicationHost', h.host)), '[]')
      from members m left join pgkeeper.replication_hosts h on h.name = m.name) as members,
    (select coalesce(jsonb_agg(distinct jsonb_build_object('user', a.usename, 'database', a.datname,
        'address', host(a.client_addr), 'hasTls', coalesce(s.ssl, false),
        'isOfCluster', a.pid = pg_backend_pid() or (a.application_name ~ '^(pgkw? |pgkeeper (T=|upkeep))' and ${isMonitorSql})
          or (a.backend_type = 'walsender' and a.datname is null and a.application_name in (select name from members)))), '[]')
      from pg_stat_activity a left join pg_stat_ssl s using (pid)
      where a.backend_type in ('client backend', 'walsender') and a.usename is not null) as clients`;

export async function readHbaServer(client: pg.Client): Promise<HbaServer> {
  return (await queryRows<HbaServer>(client, serverSql))[0] as HbaServer;
}
