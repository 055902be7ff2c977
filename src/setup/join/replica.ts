/** `pgkeeper join --replica`: what differs from the join of a node, in the checks and in the last steps. */

import { join } from 'node:path';
import { callSqlFunction } from '../../cluster/connection/call.js';
import type { Session } from '../../cluster/connection/session.js';
import { localCause } from '../../cluster/polls/why-not-streaming.js';
import { printZones, setZone } from '../../cluster/requests/zones.js';
import { replicationConninfo } from '../../core/detection/replication-host.js';
import { addressOf } from '../../core/detection/suspicion.js';
import { withKeywords } from '../../core/formats/conninfo.js';
import { forLibpqOf } from '../../core/formats/login-demands.js';
import { isManagedSlot } from '../../core/formats/slot-names.js';
import { isSameName, parseStandbyNames } from '../../core/formats/standby-names.js';
import type { Step } from '../../host/machine/plan.js';
import { workerSteps } from '../../host/node/node-steps.js';
import { type CloneSource, identify } from '../../host/standby/source.js';
import { readReplayProgress } from '../../host/standby/streaming.js';
import type { CloneTarget } from '../../host/standby/target.js';
import { pollUntil } from '../../poll-until.js';
import { withClient } from '../../postgres/client/connect.js';
import { applyDelayIn, applyDelaySetting } from '../../process/apply-delay.js';
import { changeConfiguration } from '../../process/configuration-change.js';
import { lastValue } from '../../process/configuration-file.js';
import { reloadBySignal } from '../../process/reload.js';
import { CommandFailure, exitCodes, refused, wrongUsage } from '../../terminal/exit-codes.js';
import { formatDuration, parseDuration } from '../../text/duration.js';
import { collationSteps, type Joining } from './collations.js';
import { type JoinOptions, type JoinSource, onPresentMaster, withPassword } from './source.js';

export interface ReplicaPlan {
  /** Null for the master. */
  readonly upstream: { readonly name: string; readonly conninfo: string } | null;
  /** The value of --delay. Null leaves the setting as it is. */
  readonly delay: string | null;
  /** The server starts with a delay, so it may replay and stream nothing new for that long. */
  readonly isDelayedAlready: boolean;
  readonly notes: readonly string[];
}

/** Validates the three options, and returns --delay as PostgreSQL writes it. */
export function delayOf({ replica, upstream, delay, name, set = [] }: JoinOptions): string | null {
  if (replica !== true && (upstream !== undefined || delay !== undefined))
    throw wrongUsage(`${upstream === undefined ? '--delay' : '--upstream'} is for a replica: add --replica`);
  if (upstream !== undefined && isSameName(upstream, name))
    throw wrongUsage(`--upstream ${upstream}: a replica cannot stream from itself`);
  if (set.some((text) => text.toLowerCase().startsWith(`${applyDelaySetting}=`)))
    throw wrongUsage(`--set ${applyDelaySetting}: use --replica --delay instead`);
  if (delay === undefined) return null;
  const parsed = parseDuration(delay);
  if (parsed.kind === 'problem') throw wrongUsage(`--delay: ${parsed.message}`);
  return formatDuration(Math.ceil(parsed.ms));
}

/** `join` never turns a node into a replica or back, because the votes must follow such a change. */
export function refuseOtherKind({ name, replica }: JoinOptions, { nodes, replicas }: JoinSource): void {
  const other = (replica === true ? nodes : replicas).find((one) => isSameName(one.name, name));
  if (other === undefined) return;
  throw refused(`${other.name} is registered as a ${replica === true ? 'node' : 'replica'}`, [
    replica === true
      ? `Leave out --replica, give another --name, or run: pgkeeper make-replica ${other.name}`
      : `Add --replica, give another --name, or run: pgkeeper make-node ${other.name}`,
  ]);
}

/** `streamsAs` is the application_name of a running standby that is adopted. */
export async function planReplica(
  options: JoinOptions,
  source: JoinSource,
  target: CloneTarget,
  { copies, streamsAs }: { readonly copies: boolean; readonly streamsAs: string | null },
): Promise<ReplicaPlan> {
  const { name } = options;
  const { rows } = await source.session.client.query(
    "select where to_regclass('pgkeeper.replica_info') is null",
  );
  if (rows.length > 0)
    throw refused('the SQL objects of this cluster are too old for replicas', [
      'Upgrade every node first, and then run pgkeeper migrate.',
    ]);
  const waited = parseStandbyNames(source.standbyNames);
  if (waited.kind === 'parsed' && waited.value.names.some((one) => isSameName(one, name)))
    throw refused(`synchronous_standby_names lists ${name}, and a replica is never synchronous`, [
      'Take the name out of that setting first, or leave out --replica.',
    ]);
  const upstream = upstreamOf(options, source);
  // This fails if pg_hba.conf of the upstream server does not admit this host.
  if (upstream !== null) await identify(withPassword(upstream.conninfo, source.password), source.role);
  const kept = copies && target.configFile === null ? [] : target.entries;
  const [present, slot] = [applyDelayIn(kept), lastValue(kept, 'primary_slot_name') ?? ''];
  const delay = delayOf(options);
  const isDelayedAlready = present !== null && delay !== '0';
  if (isDelayedAlready && streamsAs !== name && !source.replicas.some((one) => one.name === name))
    throw refused(
      `this server has a delay of ${present}, so it could take that long until it streams as ${name}`,
      [
        ...(streamsAs === null ? [] : [`To keep its view of the past, use --name ${streamsAs}.`]),
        `To let it catch up first, remove ${applyDelaySetting} from its configuration, and give --delay ${present}.`,
      ],
    );
  const isOwnSlot = slot !== '' && !isManagedSlot(slot);
  const notes = isOwnSlot
    ? [`a replica streams without a slot; afterwards drop the slot "${slot}", or it retains WAL`]
    : [];
  return { upstream, delay, isDelayedAlready, notes };
}

function upstreamOf({ name, upstream }: JoinOptions, source: JoinSource): ReplicaPlan['upstream'] {
  const registered = source.replicas.find((one) => one.name === name);
  if (registered !== undefined && upstream !== undefined && upstream !== registered.upstream)
    throw refused(`${name} is registered with the upstream ${registered.upstream ?? '"the master"'}`, [
      `Leave out --upstream, or first run: pgkeeper set-upstream ${name} ${upstream}`,
    ]);
  const wanted = upstream ?? registered?.upstream ?? null;
  if (wanted === null) return null;
  const servers = [...source.nodes, ...source.replicas].filter((one) => one.name !== name);
  const found = servers.find((one) => one.name === wanted);
  if (found !== undefined) return { name: found.name, conninfo: replicationConninfo(found) };
  const names = servers.map((one) => one.name).join(', ');
  throw wrongUsage(`--upstream "${wanted}": no node or replica has that name; there are ${names}`);
}

/**
 * The delay begins last. Until then the server catches up, replays its own registration and changes its
 * upstream server. With a delay, each of these would take that long.
 */
export function replicaSteps(
  joining: Joining & { readonly origin: CloneSource },
  options: JoinOptions,
  plan: ReplicaPlan,
): readonly Step[] {
  const { name, zone } = options;
  const { source, server, conninfo } = joining;
  const { upstream, delay, isDelayedAlready } = plan;
  const change = (changes: Readonly<Record<string, string>>): Promise<void> => {
    changeConfiguration(join(server.dataDirectory, 'postgresql.auto.conf'), changes);
    return reloadBySignal(server.dataDirectory);
  };
  const until = async (sql: string, values: readonly string[], failure: string): Promise<void> => {
    if (!isDelayedAlready) await untilRow(joining, sql, values, `${name} ${failure}`);
  };
  const register = async ({ client }: Session): Promise<void> => {
    const { rows } = await client.query('select from pgkeeper.replica_info where name = $1', [name]);
    const values = [name, conninfo, upstream?.name ?? null];
    if (rows.length === 0)
      await callSqlFunction(client, 'select pgkeeper.add_replica($1, $2, $3) as done', values);
    if (zone !== undefined && (await setZone(client, name, zone))) await printZones(client);
  };
  const setDelay: readonly Step[] =
    delay === null
      ? []
      : [{ text: `set ${applyDelaySetting} to ${delay}`, run: () => change({ [applyDelaySetting]: delay }) }];
  const cascade = (from: NonNullable<ReplicaPlan['upstream']>): Step => ({
    text: `stream from ${from.name}`,
    run: async () => {
      await change({
        primary_conninfo: withKeywords(forLibpqOf(joining.origin.major, from.conninfo), {
          application_name: name,
        }),
      });
      const { host = '', port = 0 } = addressOf(from.conninfo) ?? {};
      await until(streamsFromSql, [host, String(port)], `does not stream from ${from.name}`);
    },
  });
  return [
    ...(delay === '0' ? setDelay : []),
    ...(isDelayedAlready
      ? []
      : [
          { text: 'wait until it streams', run: () => until(streamsSql, [], 'runs, but does not stream') },
          ...collationSteps(joining, options),
        ]),
    {
      text: `register ${name} as a replica`,
      run: async () => {
        await onPresentMaster(source, register);
        await until(listedSql, [name], 'has not replayed its registration');
      },
    },
    ...(upstream === null ? [] : [cascade(upstream)]),
    ...(delay === '0' ? [] : setDelay),
    ...workerSteps(server),
  ];
}

const streamsSql = "select from pg_stat_wal_receiver where status = 'streaming'";
const streamsFromSql = `${streamsSql} and sender_host = $1 and sender_port = $2`;
const listedSql = 'select from pgkeeper.replica_info where name = $1';

async function untilRow(
  { source, server, conninfo }: Joining,
  sql: string,
  values: readonly string[],
  failure: string,
): Promise<void> {
  const options = { applicationName: 'pgkeeper', connectTimeoutMs: 10_000 };
  const poll = (): Promise<object | null> =>
    withClient(withPassword(conninfo, source.password), options, (client) =>
      client.query(sql, [...values]),
    ).then(
      ({ rows }) => rows[0] ?? null,
      () => null,
    );
  if (
    (await pollUntil(
      { progress: () => readReplayProgress(server.dataDirectory), timeoutMs: server.timeoutMs, everyMs: 100 },
      poll,
    )) === null
  )
    throw new CommandFailure(exitCodes.timeout, failure, [
      await localCause(server.dataDirectory, withPassword(conninfo, source.password)),
    ]);
}
