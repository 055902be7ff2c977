/** Finds out whether the server at a new address is the one that is registered under a name. */
import type pg from 'pg';
import { replicationConninfo } from '../../core/detection/replication-host.js';
import { replicaNamed } from '../../core/model/replicas.js';
import type { Registry, Voter } from '../../core/model/types.js';
import { oneLine } from '../../text/one-line.js';
import { parseTarget, queryWithTimeout, withClient } from '../client/connect.js';
import { classifyFailure } from '../client/failure.js';
import { isWorkerSql } from '../client/worker-role.js';
import { readStoredRegistry } from '../upkeep/addresses.js';
import { type AddressChange, addressIn, appliesTo, isSameAddress, moved } from '../voting/new-addresses.js';
import { witnessTableSql } from '../voting/witness.js';

const timeoutMs = 3000;
const noticePrefix = 'pgkeeper moves ';

/** The application_name of a session that a worker keeps on its own server while it has new addresses. */
export function formatAddressNotice(name: string): string {
  return (noticePrefix + name).slice(0, 63);
}

const sightSql = `select (pg_control_system()).system_identifier::text as "systemIdentifier",
  extract(epoch from pg_postmaster_start_time())::text || ' ' || current_setting('port') as run,
  nullif(current_setting('pg_keeper.node_name', true), '') as "nodeName",
  (select min(a.application_name) from pg_stat_activity a
    where starts_with(a.application_name, '${noticePrefix}') and ${isWorkerSql}) as notice,
  case when not pg_is_in_recovery() then ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int end as timeline,
  coalesce(host(inet_server_addr()) || ':' || inet_server_port(), '') as address`;

export interface ServerState {
  readonly systemIdentifier: string;
  /** Tells whether two addresses lead to the same running server. */
  readonly run: string;
  readonly nodeName: string | null;
  readonly notice: string | null;
  /** Null in recovery. */
  readonly timeline: number | null;
  readonly address: string;
  /** Its own cluster state. Null on a witness. */
  readonly registry: Registry | null;
  /** It has the row of that witness. */
  readonly hasWitnessRow: boolean;
}

export type Proof =
  | { readonly kind: 'proven'; readonly sight: ServerState }
  /** `unknown` may pass when that host is ready. `wrong` is a mistake of the operator. */
  | { readonly kind: 'unknown' | 'wrong'; readonly why: string };

export async function readServerState(client: pg.Client, witness: Voter['identity']): Promise<ServerState> {
  const ask = async (sql: string, values: readonly unknown[] = []) =>
    (await queryWithTimeout(client, sql, values, timeoutMs)).rows;
  const [facts] = await ask(sightSql);
  const hasWitnessRow =
    witness !== undefined &&
    (await ask(witnessTableSql))[0]?.known === true &&
    (await ask('select from pgkeeper_witness.kept where token = $1', [witness.token])).length > 0;
  const registry = witness === undefined ? await readStoredRegistry(client).catch(() => null) : null;
  return { ...(facts as ServerState), registry, hasWitnessRow };
}

/** Returns the error if the server does not answer. */
function readStateAt(conninfo: string, { identity }: Voter): Promise<ServerState | string> {
  const options = { applicationName: 'pgkeeper trial', connectTimeoutMs: timeoutMs };
  return withClient(conninfo, options, (client) => readServerState(client, identity)).catch(
    (error: unknown) => oneLine(classifyFailure(error).message),
  );
}

function placeOf(conninfo: string): string {
  const { host, port } = parseTarget(conninfo);
  return `${host}:${port}`;
}

/** Why this is not `server`, or null. */
function mismatch(registry: Registry, { name, identity }: Voter, sight: ServerState): string | null {
  if (sight.systemIdentifier !== (identity ?? registry).systemIdentifier)
    return `has another system identifier (${sight.systemIdentifier})`;
  if (identity === undefined) {
    const isNamed =
      sight.nodeName === null ? sight.notice === formatAddressNotice(name) : sight.nodeName === name;
    return isNamed ? null : `is ${oneLine(sight.nodeName ?? 'a server without pg_keeper.node_name')}`;
  }
  if (sight.timeline !== identity.timeline) return 'is a standby or a promoted copy of that witness';
  const mustHaveRow = registry.voters.some((voter) => voter.name === name);
  return mustHaveRow && !sight.hasWitnessRow ? 'lacks the cluster state that this witness has stored' : null;
}

/**
 * Checks `server` at the address that `changes` give it. `localRun` is the run of the local server, if that is
 * meant to be `server`.
 */
export async function proveAddress(
  registry: Registry,
  server: Voter,
  changes: readonly AddressChange[],
  localRun: string | null,
): Promise<Proof> {
  const { name } = server;
  const next = moved(server, changes);
  const place = placeOf(next.conninfo);
  const [sight, before, second] = await Promise.all([
    readStateAt(next.conninfo, server),
    next === server ? '' : readStateAt(server.conninfo, server),
    next.replicationHost === undefined ? null : readStateAt(replicationConninfo(next), server),
  ]);
  if (typeof sight === 'string')
    return { kind: 'unknown', why: `${name} gives no session at ${place}: ${sight}` };
  const wrong = (why: string): Proof => ({ kind: 'wrong', why: `the server at ${place} ${why}` });
  const other = mismatch(registry, server, sight);
  if (other !== null) {
    const mayBeIt = sight.nodeName === null && sight.systemIdentifier === registry.systemIdentifier;
    return { kind: mayBeIt ? 'unknown' : 'wrong', why: `the server at ${place} is not ${name}: it ${other}` };
  }
  if (localRun !== null && sight.run !== localRun)
    return wrong(`and the one on this host both claim to be ${name}`);
  if (typeof before !== 'string' && mismatch(registry, server, before) === null && before.run !== sight.run)
    return wrong(`is a copy of ${name}, which still runs at ${placeOf(server.conninfo)}`);
  if (isGivenUp(registry, server, changes, sight))
    return wrong(`was once ${name}, but another server has had that name since`);
  if (typeof second === 'string')
    return {
      kind: 'unknown',
      why: `${name} gives no session at its replication host ${next.replicationHost}: ${second}`,
    };
  if (second !== null && second.run !== sight.run)
    return wrong(`is not the one at the replication host ${next.replicationHost}`);
  return { kind: 'proven', sight };
}

/** A node has itself in its own cluster state at the address that is changed, or at the new one. */
function isGivenUp(
  registry: Registry,
  server: Voter,
  changes: readonly AddressChange[],
  sight: ServerState,
): boolean {
  const change = changes.find((one) => appliesTo(one, server));
  if (change === undefined || server.kind === 'witness' || replicaNamed(registry, server.name)) return false;
  const itself = sight.registry?.nodes.find(({ name }) => name === server.name);
  if (itself === undefined) return false;
  const isAt = (address: AddressChange['to']): boolean =>
    isSameAddress({ ...addressIn(itself), replicationHost: address.replicationHost }, address);
  return itself.seqno !== server.seqno || !(isAt(change.from) || isAt(change.to));
}
