/**
 * Polls the physical replication slots of the local server, and applies the plans of slot-plan.ts and
 * user-slot-plan.ts in core/replication. This is part of the upkeep and must not delay anything else. So every
 * statement is short and has a deadline, and failures are only reported.
 */

import type pg from 'pg';
import { formatLsn, parseLsn } from '../../core/formats/lsn.js';
import { isConflictSlotSql } from '../../core/formats/postgres-versions.js';
import { isManagedSlot } from '../../core/formats/slot-names.js';
import {
  managesOwnSlots,
  type OwnSlotPoll,
  planSlots,
  type Slot,
  type SlotAction,
  type SlotNode,
  type SlotPoll,
} from '../../core/replication/slot-plan.js';
import { planUserSlots, type UserSlotMemory } from '../../core/replication/user-slot-plan.js';
import { messageOf } from '../../text/error-text.js';
import { whyInvalidated } from '../../text/slot-invalidation.js';
import { queryWithTimeout } from '../client/connect.js';
import type { KeptSession } from '../client/kept-session.js';
import { wholeConninfo } from '../client/node-address.js';
import { lostSlot } from '../voting/observation.js';
import { usesLogicalSlotsSql } from './logical-slots.js';

/** `invalidation` is the invalidation_reason that the slot had. */
type DoneAction = SlotAction & { readonly invalidation?: string | null };

export interface SlotReport {
  readonly done: readonly DoneAction[];
  /** Messages for the log. */
  readonly failures: readonly string[];
  /** This server or its master has logical slots, or is set up for them. */
  readonly usesLogical?: boolean;
  readonly seen?: SeenSlots;
  /** The physical slots of users that this new master lacks, because it had given up their copies. */
  readonly lostUserSlots?: readonly string[];
}

/** The polls on which the changes were planned. */
export interface SeenSlots {
  readonly own: OwnSlotPoll;
  readonly master: SlotPoll | null;
}

export interface SlotMemoryStore {
  read(): Promise<UserSlotMemory>;
  write(memory: UserSlotMemory): Promise<void>;
}

/**
 * A condition on pg_stat_replication `r`: neither that standby nor its worker answers, as after a power failure.
 * Its WAL sender stays until wal_sender_timeout.
 */
export const isSilentSql = `(r.reply_time < clock_timestamp() - interval '10 s' and not exists (
  select from pg_stat_activity a where substring(a.application_name from '^pgk [^ ]+ (.*)$') = r.application_name
    and a.state_change > clock_timestamp() - interval '10 s'))`;

const pollSql = `
select pg_is_in_recovery() as in_recovery, c.redo_lsn::text as redo, c.checkpoint_lsn::text as checkpoint,
  pg_last_wal_replay_lsn()::text as replayed,
  to_regclass('pgkeeper.node_info') is not null as installed, ${usesLogicalSlotsSql} as uses_logical,
  current_setting('primary_slot_name') as streams_by, current_setting('primary_conninfo') as follows,
  current_setting('max_slot_wal_keep_size') <> '-1' as is_bounded,
  exists (select from pg_stat_wal_receiver
    where status = 'streaming' and coalesce(slot_name, '') = current_setting('primary_slot_name')) as receives,
  (select json_agg(json_build_object('name', slot_name, 'active', active, 'lost', ${lostSlot},
      'holdsRows', xmin is not null, 'restart', restart_lsn::text, 'invalidation', to_jsonb(s) ->> 'invalidation_reason',
      'consumer', (select application_name from pg_stat_replication where pid = active_pid)))
    from pg_replication_slots s
    where slot_type = 'physical' and not temporary and not ${isConflictSlotSql}) as slots,
  (select json_agg(json_build_object('name', application_name, 'flush', flush_lsn::text))
    from pg_stat_replication where state = 'streaming' and sent_lsn >= flush_lsn) as streams,
  array(select application_name from pg_stat_replication where state = 'catchup'
    union select substring(application_name from '^pgk replica:streaming (.*)$') from pg_stat_activity
      where starts_with(application_name, 'pgk replica:streaming ')) as followers,
  array(select r.application_name from pg_stat_replication r where ${isSilentSql}) as silent,
  exists (select from pg_replication_slots where slot_type = 'physical' and temporary) as is_being_copied,
  (select json_object_agg(slot_name, restart_lsn::text) from pg_replication_slots
    where slot_type = 'logical' and restart_lsn is not null and not ${lostSlot}) as logical_restarts
from pg_control_checkpoint() c`;

interface PollRow {
  readonly in_recovery: boolean;
  readonly redo: string;
  readonly checkpoint: string;
  readonly replayed: string | null;
  readonly followers: readonly string[];
  readonly silent: readonly string[];
  readonly is_being_copied: boolean;
  readonly logical_restarts: Readonly<Record<string, string>> | null;
  readonly installed: boolean;
  readonly uses_logical: boolean;
  readonly streams_by: string;
  readonly follows: string;
  readonly receives: boolean;
  readonly is_bounded: boolean;
  readonly slots:
    | readonly (Omit<Slot, 'restart'> & {
        readonly restart: string | null;
        readonly invalidation: string | null;
      })[]
    | null;
  readonly streams: readonly { name: string; flush: string }[] | null;
}

interface NodeRow {
  readonly name: string;
  readonly conninfo: string;
  readonly is_master: boolean;
}

/**
 * `client` is the upkeep's session on the local server. `toMaster` is a standby's session on the master.
 * Throws if the local server cannot be polled, and has then changed nothing.
 */
export async function reconcileSlots(
  client: pg.Client,
  toMaster: KeptSession,
  node: SlotNode,
  store: SlotMemoryStore,
  timeoutMs: number,
): Promise<SlotReport> {
  const row = await pollRow(client, timeoutMs);
  const nodes = row.installed ? await registeredNodes(client, timeoutMs) : [];
  const own: OwnSlotPoll = {
    ...slotPollOf(row),
    nodes: nodes.map(({ name }) => name),
    replicas: row.installed ? await registeredReplicas(client, timeoutMs) : [],
    master: nodes.find(({ is_master }) => is_master)?.name ?? null,
    redo: parseLsn(row.redo),
    replayed: row.replayed === null ? null : parseLsn(row.replayed),
    isBeingCopied: row.is_being_copied,
    streamsBy: row.streams_by,
    receives: row.receives,
  };
  const failures: string[] = [];
  const master = nodes.find(({ name, is_master }) => is_master && name !== node.name);
  let poll: SlotPoll | null = null;
  if (!own.inRecovery || !managesOwnSlots(own.nodes, node)) toMaster.end();
  else if (master !== undefined)
    poll = await slotsOf(toMaster, wholeConninfo(master.conninfo), timeoutMs).catch((error: unknown) => {
      failures.push(`could not read the replication slots of ${master.name}: ${messageOf(error)}`);
      return null;
    });
  const done: DoneAction[] = [];
  const memory = await store.read();
  const copies = planUserSlots(own, poll, managesOwnSlots(own.nodes, node), memory);
  // A copy is noted before it is made, so that a crash leaves none that is unknown.
  await store
    .write(copies.memory)
    .catch((error: unknown) => failures.push(`could not note the copies of slots: ${messageOf(error)}`));
  // A removed node gives up its slot in any case.
  const hasStreamToKeep = own.receives && own.nodes.includes(node.name);
  // The slots of the nodes come first, because max_replication_slots may not be enough for all.
  for (const action of [...planSlots(own, poll, node), ...copies.actions]) {
    try {
      // The change ends the stream. A master in a smart shutdown answers old sessions, but refuses a new stream.
      if (action.kind === 'stream-by' && (action.slot !== '' || hasStreamToKeep) && master !== undefined)
        await toMaster.reconnect(wholeConninfo(master.conninfo), timeoutMs);
      const invalidation = row.slots?.find(({ name }) => name === action.slot)?.invalidation;
      if (await perform(client, action, row, timeoutMs))
        done.push(invalidation ? { ...action, invalidation } : action);
    } catch (error) {
      const { code } = error as { readonly code?: string };
      // A standby has started to use the slot since the poll.
      if (code === '55006') continue;
      failures.push(`could not apply a slot change (${describeAction(action)}): ${messageOf(error)}`);
      // The server did not answer, so the session is unusable.
      if (code === undefined) break;
    }
  }
  return {
    done,
    failures,
    usesLogical: own.usesLogical === true || poll?.usesLogical === true,
    seen: { own, master: poll?.inRecovery === false ? poll : null },
    lostUserSlots: (own.inRecovery ? [] : (memory.givenUp ?? []))
      .filter(({ name, isLogical }) => !isLogical && !copies.memory.asMaster.includes(name))
      .map(({ name }) => name),
  };
}

/** For a log. */
export function describeAction(action: DoneAction): string {
  switch (action.kind) {
    case 'make':
      return `slot ${action.slot}: created`;
    case 'remake':
      if (action.since === 'needed') return `slot ${action.slot}: keeps WAL again`;
      if (action.since === 'original') return `slot ${action.slot}: recreated, to match the master's slot`;
      return `slot ${action.slot}: recreated, because it ${action.since === 'lost' ? `was lost (${whyInvalidated(action.invalidation)})` : 'kept an xmin from when this server was master'}`;
    case 'drop':
      return `slot ${action.slot}: dropped`;
    case 'advance':
      return `slot ${action.slot}: advanced to ${formatLsn(action.to)}`;
    case 'stream-by':
      return action.slot === '' ? 'streaming without a slot' : `streaming through slot ${action.slot}`;
  }
}

async function pollRow(client: pg.Client, timeoutMs: number): Promise<PollRow> {
  const [row] = (await queryWithTimeout(client, pollSql, [], timeoutMs)).rows as PollRow[];
  if (row === undefined) throw new Error('the query for replication slots returned no row');
  return row;
}

async function registeredNodes(client: pg.Client, timeoutMs: number): Promise<readonly NodeRow[]> {
  const sql = 'select name, conninfo, is_master from pgkeeper.node_info order by seqno';
  return (await queryWithTimeout(client, sql, [], timeoutMs)).rows as NodeRow[];
}

/** Reads the cluster state, because the objects of 0.2.0 have no replica_info. */
async function registeredReplicas(client: pg.Client, timeoutMs: number): Promise<readonly string[]> {
  const sql = `select jsonb_path_query(nodes, '$[*].replicas[*].name') as name from pgkeeper.cluster_state`;
  const { rows } = await queryWithTimeout(client, sql, [], timeoutMs);
  return (rows as { readonly name: string }[]).map(({ name }) => name);
}

function slotPollOf(row: PollRow): SlotPoll {
  const slots = (row.slots ?? []).map((slot) => ({
    ...slot,
    restart: slot.restart === null ? null : parseLsn(slot.restart),
  }));
  return {
    inRecovery: row.in_recovery,
    usesLogical: row.uses_logical,
    isBounded: row.is_bounded,
    slots: slots.filter(({ name }) => isManagedSlot(name)),
    userSlots: slots.filter(({ name }) => !isManagedSlot(name)),
    streams: new Map((row.streams ?? []).map(({ name, flush }) => [name, parseLsn(flush)])),
    followers: row.followers,
    silent: row.silent,
    redo: parseLsn(row.redo),
    checkpoint: parseLsn(row.checkpoint),
    logicalRestarts: new Map(
      Object.entries(row.logical_restarts ?? {}).map(([name, at]) => [name, parseLsn(at)]),
    ),
  };
}

export async function pollSlots(client: pg.Client, timeoutMs: number): Promise<SlotPoll> {
  return slotPollOf(await pollRow(client, timeoutMs));
}

function slotsOf(session: KeptSession, conninfo: string, timeoutMs: number): Promise<SlotPoll> {
  return session.run(conninfo, timeoutMs, (client) => pollSlots(client, timeoutMs));
}

/** Returns false if the action was skipped, because the server has changed since the poll. */
async function perform(
  client: pg.Client,
  action: SlotAction,
  seen: PollRow,
  timeoutMs: number,
): Promise<boolean> {
  const run = (sql: string, values: readonly unknown[] = []) =>
    queryWithTimeout(client, sql, values, timeoutMs);
  const slot = client.escapeLiteral(action.slot);
  // After a promotion, a copy is the original.
  const guard = isManagedSlot(action.slot) ? '' : ' where pg_is_in_recovery()';
  const reserves = !('holdsNoWal' in action && action.holdsNoWal);
  const make = `select pg_create_physical_replication_slot(${slot}, ${reserves})${guard}`;
  const drop = `select pg_drop_replication_slot(${slot})${guard}`;
  switch (action.kind) {
    case 'make':
      await run(make);
      return true;
    case 'remake':
      await run(`${drop}; ${make}`);
      return true;
    case 'drop':
      await run(drop);
      return true;
    case 'advance':
      await run('select pg_replication_slot_advance($1, $2::text::pg_lsn)', [
        action.slot,
        formatLsn(action.to),
      ]);
      return true;
    case 'stream-by':
      return streamBy(client, action.slot, seen, timeoutMs);
  }
}

/**
 * Does nothing if an election has re-pointed the server since the poll. That election has chosen the slot.
 */
async function streamBy(client: pg.Client, slot: string, seen: PollRow, timeoutMs: number): Promise<boolean> {
  const same = `select pg_is_in_recovery() = $1 and current_setting('primary_conninfo') = $2
    and current_setting('primary_slot_name') = $3 as same`;
  const values = [seen.in_recovery, seen.follows, seen.streams_by];
  const [now] = (await queryWithTimeout(client, same, values, timeoutMs)).rows as { same: boolean }[];
  if (now?.same !== true) return false;
  // ALTER SYSTEM cannot run in a transaction block, so it is a separate statement.
  await queryWithTimeout(
    client,
    `alter system set primary_slot_name = ${client.escapeLiteral(slot)}`,
    [],
    timeoutMs,
  );
  await queryWithTimeout(client, 'select pg_reload_conf()', [], timeoutMs);
  return true;
}
