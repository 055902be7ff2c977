/**
 * The SQL for a witness, which is any PostgreSQL server with nothing installed. Its vote has the key of the
 * cluster that it serves. The first worker that needs it creates the schema pgkeeper_witness. That holds one
 * cluster state per cluster and token, which only moves forward. Rows of other tokens are kept, because they
 * may belong to a copy of this cluster with the same system identifier.
 */

import { parseLsn } from '../../core/formats/lsn.js';
import type { Command, WitnessKey } from '../../core/model/effects.js';
import type { Observation, WorkerTrace } from '../../core/model/types.js';
import { isMonitorSql } from '../client/worker-role.js';
import { activitySql } from './activity.js';
import { identifierSql, type RegistryJson, registryOf, workersSql } from './observation.js';
import { CommandError, type SessionContext } from './session-context.js';

/**
 * The application_name prefix by which a cluster's workers recognise each other on a shared witness. A node
 * name that fills the 63 bytes of application_name may be truncated, and is never taken for a whole name.
 */
export function witnessSessionPrefix({ systemIdentifier }: WitnessKey): string {
  const hex = BigInt.asUintN(64, BigInt(systemIdentifier)).toString(16).padStart(16, '0');
  return `pgkw ${hex} `;
}

/**
 * $1 = application_name, $2 = pattern of this cluster's workers, $3 = the witness's own system identifier or
 * null, $4 and $5 = the key of the cluster's row.
 */
export const witnessSql = (withRow: boolean): string => `
with ${activitySql}
select set_config('application_name', $1, false),
  pg_backend_pid() as pid,
  ${identifierSql('$3')} as system_identifier,
  r.recovering as in_recovery,
  case when r.recovering then (pg_control_checkpoint()).timeline_id
    else ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int end as timeline,
  coalesce(host(inet_server_addr()) || ':' || inet_server_port(), '') as address,
  extract(epoch from clock_timestamp() - (select backend_start from pg_stat_activity where backend_type = 'checkpointer')) * 1000
    as birth_age_ms,
  ${workersSql('$2', isMonitorSql)} as workers,
  ${withRow ? "(select json_build_object('ballot', k.ballot, 'registry', k.registry) from pgkeeper_witness.kept k where k.system_identifier = $4 and k.token = $5)" : 'null::json'} as kept
from (select pg_is_in_recovery() as recovering offset 0) r`;

export function witnessValues(
  applicationName: string,
  key: WitnessKey,
  withRow: boolean,
  ownIdentifier: string | null = null,
): (string | null)[] {
  const row = withRow ? [key.systemIdentifier, key.token] : [];
  return [applicationName, `^${witnessSessionPrefix(key)}(.*)$`, ownIdentifier, ...row];
}

export interface WitnessRow {
  readonly pid: number;
  readonly system_identifier: string;
  readonly in_recovery: boolean;
  readonly timeline: number;
  readonly address: string;
  readonly birth_age_ms: string | null;
  readonly workers: readonly WorkerTrace[] | null;
  readonly kept: { readonly ballot: number; readonly registry: RegistryJson | null } | null;
}

const noPosition = parseLsn('0/0');

export function witnessObservation(row: WitnessRow): Observation {
  return {
    systemIdentifier: row.system_identifier,
    nodeName: null,
    inRecovery: row.in_recovery,
    timeline: row.timeline,
    received: noPosition,
    replayed: noPosition,
    readToEnd: true,
    waitsForWal: false,
    replayHeldUp: false,
    replayPaused: false,
    walReceiver: null,
    primaryConninfo: '',
    ballot: row.kept?.ballot ?? 0,
    address: row.address,
    names: '',
    fenced: false,
    startedAt: 0,
    birthAgeMs: row.birth_age_ms === null ? 0 : Number(row.birth_age_ms),
    priority: 0,
    replication: [],
    workers: row.workers ?? [],
    registry: registryOf(row.kept?.registry ?? null),
    readsArchive: false,
    retryOverride: false,
    overruled: false,
  };
}

export const witnessTableSql = `select to_regclass('pgkeeper_witness.kept') is not null as known`;

/**
 * Whether the table exists. CREATE ... IF NOT EXISTS needs the CREATE privilege even if it creates nothing.
 */
export async function knowsWitnessTable(session: SessionContext): Promise<boolean> {
  const { rows } = await session.client.query<{ known: boolean }>(witnessTableSql);
  return rows[0]?.known === true;
}

export interface Neighbours {
  /** The number of other clusters whose rows this role can read on the witness. */
  readonly clusters: number;
  /** The workers of this system identifier that are connected, each with its number of client addresses. */
  readonly workers: readonly { readonly name: string; readonly places: number }[];
  /** The witness's node name in a cluster of its own. Null if it is not a node. */
  readonly ownName: string | null;
}

/** Who else uses that witness. $1 = the cluster's system identifier, $2 = the pattern of its workers. */
export const neighboursSql = (withRow: boolean): string => `
select ${withRow ? '(select count(distinct system_identifier)::int from pgkeeper_witness.kept where system_identifier <> $1)' : '($1::text is null)::int'} as clusters,
  coalesce((select json_agg(json_build_object('name', s.name, 'places', s.places)) from
    (select w.name, count(distinct coalesce(host(a.client_addr), ''))::int as places
     from pg_stat_activity a, substring(a.application_name from $2) as w(name) where w.name is not null and ${isMonitorSql} group by w.name) s),
    '[]'::json) as workers,
  nullif(current_setting('pg_keeper.node_name', true), '') as "ownName"`;

export function neighboursValues(key: WitnessKey): string[] {
  return [key.systemIdentifier, `^${witnessSessionPrefix(key)}(.*)$`];
}

const tableSql = `create schema if not exists pgkeeper_witness;
create table if not exists pgkeeper_witness.kept (
  system_identifier text not null, token text not null,
  epoch bigint not null default 0, version bigint not null default 0, ballot bigint not null default 0,
  registry jsonb, changed_at timestamptz not null default clock_timestamp(),
  primary key (system_identifier, token));
comment on schema pgkeeper_witness is 'Made by pgkeeper: this server is a witness of the clusters in the table kept.';
comment on table pgkeeper_witness.kept is 'The newest registry row of each cluster this server is a witness of. May hold passwords of conninfos.';`;

/**
 * Stores the cluster state and the ballot, each only if it is newer. A stored ballot that equals `leftOver`
 * is replaced in any case. The write is flushed when this returns.
 */
export async function keepOnWitness(
  session: SessionContext,
  key: WitnessKey,
  command: Extract<Command, { kind: 'write-witness' }>,
): Promise<void> {
  const { client } = session;
  if (!(await knowsWitnessTable(session))) await client.query(tableSql);
  session.schemaKnown = true;
  const { registry, ballot, leftOver } = command;
  const { rowCount } = await client.query(
    `insert into pgkeeper_witness.kept as k (system_identifier, token, epoch, version, ballot, registry)
     values ($1, $2, $3, $4, $5, $6)
     on conflict (system_identifier, token) do update set
       ballot = case k.ballot when $7::bigint then excluded.ballot else greatest(k.ballot, excluded.ballot) end,
       (epoch, version, registry) = (select n.epoch, n.version, n.registry
         from (values (k.epoch, k.version, k.registry), (excluded.epoch, excluded.version, excluded.registry))
           as n(epoch, version, registry)
         order by n.epoch desc, n.version desc, n.registry is null limit 1),
       changed_at = clock_timestamp()`,
    [
      key.systemIdentifier,
      key.token,
      registry?.epoch ?? 0,
      registry?.version ?? 0,
      ballot,
      registry === null ? null : JSON.stringify(registry),
      leftOver ?? null,
    ],
  );
  if (rowCount !== 1) throw new CommandError('speaks', 'the witness did not store the cluster state');
}
