/**
 * Writes the registry and the events. A registry write always uses the session that holds the master's own
 * vote. It uses synchronous_commit = local, because a wait for standbys has no timeout. It locks the cluster
 * state before it reads it. Commands write events too.
 */

import {
  Kysely,
  PostgresDialect,
  type PostgresPoolClient,
  type Selectable,
  sql,
  type Transaction,
} from 'kysely';
import { parseLsn } from '../../core/formats/lsn.js';
import type { SyncState } from '../../core/model/effects.js';
import type { Answer } from '../../core/model/events.js';
import { isWarning, type ReasonCode, type ReasonRecord, sentence } from '../../core/model/reasons.js';
import type { Voter } from '../../core/model/types.js';
import { messageOf } from '../../text/error-text.js';
import { classifyFailure, isLockTableFull, lacksTransactionIds, sqlStateOf } from '../client/failure.js';
import type { Database } from '../registry/tables.js';
import { answerBusy, unlessLockTableIsFull } from './lock-table.js';
import { type RegistryJson, registryOf } from './observation.js';
import { CommandError, lockTimeout, noRight, renewingQuery, type SessionContext } from './session-context.js';

type Writer = Pick<SessionContext, 'client' | 'onAnswered'>;

/** A Kysely instance that sends every query on this one session, which holds the vote. */
function databaseOf(session: Writer): Kysely<Database> {
  // Forwarded, not inherited: pg.Client keeps its query queue in itself.
  const client = {
    query: (text: string, values: unknown[]) => renewingQuery(session, text, values),
    release: () => undefined,
  } as unknown as PostgresPoolClient;
  const dialect = new PostgresDialect({ pool: { connect: async () => client, end: async () => undefined } });
  return new Kysely<Database>({ dialect }).withSchema('pgkeeper');
}

/** `row` is the locked cluster state. Returns the new cluster state, if the last statement yields it. */
type Change = (trx: Transaction<Database>, row: RegistryJson) => Promise<RegistryJson | undefined>;

function isLockTimeout(error: unknown): boolean {
  return (error as { readonly code?: unknown } | null)?.code === lockTimeout;
}

/**
 * A condition on pg_stat_activity `a`: this session may have locked the cluster state. Readers are excluded.
 */
const holdsRegistry = `a.pid <> pg_backend_pid() and a.pid = any (array(select l.pid from pg_locks l where l.granted
  and l.locktype = 'relation' and l.mode <> 'AccessShareLock'
  and l.relation in ('pgkeeper.cluster_state'::regclass, 'pgkeeper.node_info'::regclass)))`;

/**
 * A write that cannot wait. After a lock timeout it terminates the sessions that hold the registry and are
 * idle in a transaction, and tries again. The cluster must not stall for a forgotten psql. A superuser's
 * transaction ends by itself (functions/give_way.sql). A second lock timeout is thrown, with the lock holders
 * in its message.
 */
export async function writeUrgently(session: Writer, change: Change): Promise<Answer> {
  try {
    return await writtenOnce(session, change);
  } catch (error) {
    if (!isLockTimeout(error)) throw error;
    await session.client.query(`select count(pg_terminate_backend(a.pid)) from pg_stat_activity a
      where a.state like 'idle in transaction%' and ${holdsRegistry}
        and exists (select from pg_roles me, pg_roles theirs where me.rolname = current_user and theirs.oid = a.usesysid
          and (me.rolsuper or not theirs.rolsuper))`);
    return await writtenOnce(session, change).catch(async (again: unknown) => {
      if (isLockTimeout(again) && again instanceof Error) again.message += await holdersOf(session);
      throw again;
    });
  }
}

async function holdersOf({ client }: Writer): Promise<string> {
  const { rows } = await client.query<{ holders: string | null }>(`select string_agg(
      format('process %s (%s, %s, %s)', a.pid, a.usename, a.application_name, a.state), ', ') as holders
    from pg_stat_activity a where ${holdsRegistry}`);
  return `; the registry is locked by ${rows[0]?.holders ?? 'a transaction that has since finished'}`;
}

/** A privilege was revoked, or the table or schema was dropped. */
const inaccessible: readonly string[] = [noRight, '42P01', '3F000'];

/**
 * A write that can wait. Answers `busy` if the cluster state is locked or inaccessible, or if locks or
 * transaction ids have run out. The core retries later. An error would end the session, and the master would pass for lost.
 */
export async function writeOrBusy(session: SessionContext, change: Change): Promise<Answer> {
  try {
    return await unlessLockTableIsFull(session, () => writtenOnce(session, change));
  } catch (error) {
    if (isLockTimeout(error)) return { kind: 'busy' };
    if (inaccessible.includes(sqlStateOf(error)) || lacksTransactionIds(error))
      return answerBusy(session, error);
    throw error;
  }
}

async function writtenOnce(session: Writer, change: Change): Promise<Answer> {
  const db = databaseOf(session);
  const json = await db.transaction().execute(async (trx) => {
    const recovering = await sql<{ recovering: boolean }>`select pg_is_in_recovery() as recovering,
      set_config('pg_keeper.edit_node_info', 'on', true)`.execute(trx);
    if (recovering.rows[0]?.recovering !== false)
      throw new CommandError('speaks', 'the server is in recovery');
    return (await change(trx, await readRow(trx, true))) ?? (await readRow(trx));
  });
  // Read after the local commit: everything up to it is flushed.
  const { rows } = await session.client
    .query<{ lsn: string }>('select pg_current_wal_flush_lsn()::text as lsn')
    .catch((error: unknown) => {
      // The change is committed, so no caller may answer `busy`.
      throw isLockTableFull(error) || sqlStateOf(error) === noRight
        ? new CommandError('speaks', messageOf(error))
        : error;
    });
  const registry = registryOf(json);
  if (registry === null) throw new CommandError('speaks', 'the cluster state has no registered node');
  return { kind: 'written', lsn: parseLsn(rows[0]?.lsn ?? '0/0'), registry };
}

async function readRow(db: Kysely<Database>, locked = false): Promise<RegistryJson> {
  const query = db.selectFrom('cluster_state').selectAll();
  return jsonOf(await (locked ? query.forUpdate() : query).executeTakeFirstOrThrow());
}

export function jsonOf(row: Selectable<Database['cluster_state']>): RegistryJson {
  return {
    epoch: Number(row.epoch),
    version: Number(row.version),
    promotionId: row.promotion_id,
    promotions: row.promotions,
    systemIdentifier: row.system_identifier,
    master: row.master,
    syncWish: row.sync_wish,
    syncMembers: row.sync_members,
    syncNeeded: row.sync_needed,
    syncWished: row.sync_wished,
    voters: row.voters as readonly Voter[],
    nodes: row.nodes as readonly Voter[],
  };
}

export function syncColumns(sync: SyncState) {
  return {
    sync_wish: sync.desiredSync,
    sync_members: [...sync.members],
    sync_needed: sync.needed,
    sync_wished: sync.wished,
  };
}

export const nextVersion = sql<string>`version + 1`;

/**
 * `canWait` means that the current synchronous set is good enough. A lock timeout or a full lock table then
 * answers `busy` instead of ending the session.
 */
export async function writeSync(session: SessionContext, sync: SyncState, canWait: boolean): Promise<Answer> {
  try {
    return await writeUrgently(session, async (trx) => {
      await trx
        .updateTable('cluster_state')
        .set({ version: nextVersion, ...syncColumns(sync), changed_at: sql`clock_timestamp()` })
        .execute();
    });
  } catch (error) {
    if (canWait && isLockTimeout(error)) return { kind: 'busy', detail: messageOf(error) };
    if (canWait && lacksTransactionIds(error)) return answerBusy(session, error);
    if (canWait && isLockTableFull(error)) return { kind: 'busy', detail: classifyFailure(error).message };
    throw error;
  }
}

export function writeVoters(session: SessionContext, voters: readonly Voter[]): Promise<Answer> {
  return writeOrBusy(session, async (trx) => {
    await trx
      .updateTable('cluster_state')
      .set({
        version: nextVersion,
        voters: sql`${JSON.stringify(voters)}::jsonb`,
        changed_at: sql`clock_timestamp()`,
      })
      .execute();
  });
}

/** Updates only the rows that differ, so that unchanged flags do not count as a registry change. */
export function writeFlags(
  session: SessionContext,
  nextMaster: string | null | undefined,
  syncNames: readonly string[],
): Promise<Answer> {
  return writeOrBusy(session, async (trx) => {
    const flagged = trx.selectFrom('node_info').select('name').where('is_nextmaster', '=', true);
    const next = (nextMaster === undefined ? (await flagged.executeTakeFirst())?.name : nextMaster) ?? ''; // matches no node
    await trx
      .updateTable('node_info')
      .set({ is_nextmaster: false })
      .where('is_nextmaster', '=', true)
      .where('name', '<>', next)
      .execute();
    await sql`update pgkeeper.node_info n set is_nextmaster = want.nextmaster, is_sync = want.sync
      from (select m.seqno, m.name = ${next} and not m.is_master as nextmaster,
                   m.name = any(${[...syncNames]}::text[]) and not m.is_master as sync from pgkeeper.node_info m) want
      where want.seqno = n.seqno and (n.is_nextmaster, n.is_sync) is distinct from (want.nextmaster, want.sync)`.execute(
      trx,
    );
  });
}

/**
 * Converts a record's monotonic time to wall time. The record may have waited long for a writable master. The
 * current offset between the clocks is used, in case the wall clock was corrected meanwhile.
 */
function wallTimeOf(record: ReasonRecord): Date {
  return new Date(Date.now() - (performance.now() - record.at));
}

type Reporter = Pick<SessionContext, 'client' | 'ownName'>;
/** A value of synchronous_commit. */
type Commit = 'off' | 'local';

/** In a RETURNING clause, this applies to the commit of that statement only. */
const committing = (commit: Commit) => sql`set_config('synchronous_commit', ${commit}, true)`.as('commit');

/**
 * Writes a worker's events and its current state on the master, where everybody can read them. By default it
 * does not wait for the disk, because the session's next poll would wait too. No decision depends on a
 * report, and the worker's log has the same events.
 */
export async function writeReport(
  session: Reporter,
  events: readonly ReasonRecord[],
  state: string,
  commit: Commit = 'off',
): Promise<Answer> {
  try {
    try {
      await reportOnce(session, events, state, commit);
    } catch (error) {
      if (!isUnstorable(error)) throw error;
      await reportOnce(session, events.map(inPlainText), state, commit);
    }
    return { kind: 'done' };
  } catch (error) {
    // A full disk or a missing privilege must not end a session that holds a vote. Events can wait.
    if (isRefusal(error)) return { kind: 'busy', detail: messageOf(error) };
    throw error;
  }
}

/** Class 22: a character that the database's encoding does not have, a NUL, half of a surrogate pair. */
function isUnstorable(error: unknown): boolean {
  return isRefusal(error) && String((error as { readonly code: string }).code).startsWith('22');
}

/**
 * Replaces all but plain ASCII. The output of an operator's program may be in any encoding, and must not
 * block later events.
 */
function inPlainText(record: ReasonRecord): ReasonRecord {
  const details = Object.entries(record.details).map(([name, value]) => [
    name,
    typeof value === 'string' ? value.replace(/[^\n\t\x20-\x7e]/g, '?') : value,
  ]);
  return { ...record, details: Object.fromEntries(details) };
}

/**
 * The server rejected the statement, but the session is alive. Excludes the SQLSTATEs of lost connections and
 * terminated sessions.
 */
function isRefusal(error: unknown): boolean {
  const code = (error as { readonly code?: unknown } | null)?.code;
  return typeof code === 'string' && /^(?!08|57P)[0-9A-Z]{5}$/.test(code);
}

/**
 * These events reset node_state.since even if the state is the same. The worker was in another state in
 * between, but could not reach the master to write that.
 */
const enteredAnew: ReadonlySet<ReasonCode> = new Set<ReasonCode>([
  'worker-started',
  'standby-connected',
  'former-master',
  'master-back',
  'server-back',
  'server-started',
  'rejoined',
]);

async function reportOnce(
  session: Reporter,
  events: readonly ReasonRecord[],
  state: string,
  commit: Commit,
): Promise<void> {
  const db = databaseOf(session);
  const node = session.ownName;
  const anew = events.some(({ code }) => enteredAnew.has(code));
  await insertEvents(db, node, events, commit);
  await db
    .insertInto('node_state')
    .values({ name: node, state, since: sql`clock_timestamp()`, reported_at: sql`clock_timestamp()` })
    .onConflict((conflict) =>
      conflict.column('name').doUpdateSet({
        state,
        since: anew
          ? sql`excluded.since`
          : sql`case when node_state.state = excluded.state then node_state.since else excluded.since end`,
        reported_at: sql`excluded.reported_at`,
      }),
    )
    .returning(committing(commit))
    .execute();
}

/** Writes the events of a command that did a worker's job by hand. `client` is connected to the master. */
export async function recordEvents(
  client: SessionContext['client'],
  node: string,
  events: readonly ReasonRecord[],
): Promise<void> {
  await client.query('set synchronous_commit = local');
  await insertEvents(databaseOf({ client }), node, events, 'local');
}

async function insertEvents(
  db: Kysely<Database>,
  node: string,
  events: readonly ReasonRecord[],
  commit: Commit,
): Promise<void> {
  if (events.length === 0) return;
  await db
    .insertInto('events')
    .values(
      events.map((record) => ({
        at: wallTimeOf(record),
        epoch: String(record.epoch),
        node,
        code: record.code,
        sentence: sentence(record),
        details: JSON.stringify({ ...record.details, warning: isWarning(record.code) }),
      })),
    )
    .returning(committing(commit))
    .execute();
}
