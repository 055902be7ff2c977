/** A look at a server: one statement, and what makes its parts fit together. */
import type pg from 'pg';
import type { WitnessKey } from '../core/model/effects.js';
import type { Answer } from '../core/model/events.js';
import type { Observation } from '../core/model/types.js';
import { queryWithDeadline } from './connect.js';
import { withForkPoint } from './fork-point.js';
import { type ObservationRow, observationOf, observeSql, progressSql } from './observation.js';
import { CommandError, lockTimeout, noRight, type SessionContext } from './session-context.js';
import { checkPid } from './votes.js';
import {
  knowsWitnessTable,
  type WitnessRow,
  witnessObservation,
  witnessSql,
  witnessValues,
} from './witness.js';

/** Of pg_locks l: who has that lock, or waits for it, lets nobody else read the registry. */
export const keepsReadersOut = `l.mode = 'AccessExclusiveLock' and l.relation = to_regclass('pgkeeper.cluster_state')
  and l.database = (select oid from pg_database where datname = current_database())`;

const undefinedTable = '42P01';
/** Replay on a standby needed what the look had locked or read; it is over by the next one, and the vote of the session stays. */
const recoveryConflict = '40001';
/** pg_is_wal_replay_paused() on a server that has left recovery since the same look asked whether it is in recovery. */
const recoveryEnded = '55000';

export async function observe(session: SessionContext): Promise<Answer> {
  const { client, witness } = session;
  if (witness !== null) return observeWitness(session, witness);
  const schema = session.schemaKnown ? 'there' : await findSchema(client);
  session.schemaKnown = schema === 'there';
  try {
    return withMemory(session, await observeOnce(session), schema === 'unreadable');
  } catch (error) {
    const { code } = error as { code?: string };
    const isUnreadable = code === noRight || code === lockTimeout;
    if (code === undefinedTable || isUnreadable) session.schemaKnown = false;
    // A server never goes back into recovery, so once more is enough; without it a promotion would cost the vote that it rests on.
    else if (code !== recoveryEnded && code !== recoveryConflict) throw error;
    return withMemory(session, await observeOnce(session), isUnreadable);
  }
}

type Schema = 'there' | 'missing' | 'unreadable';

const schemaSql = `select case when to_regclass('pgkeeper.cluster_state') is null then 'missing'
  when exists (select from pg_locks l where ${keepsReadersOut}) then 'unreadable' else 'there' end as schema`;

async function findSchema(client: pg.Client): Promise<Schema> {
  try {
    const { rows } = await client.query<{ schema: Schema }>(schemaSql);
    return rows[0]?.schema ?? 'missing';
  } catch (error) {
    if ((error as { code?: string }).code === noRight) return 'unreadable';
    throw error;
  }
}

/**
 * This role lost the right to read the registry (a REVOKE, a restore that brings its grants last), or somebody has locked its table or waits to (a
 * VACUUM FULL behind a pg_dump). A session that failed for it would be a lost vote, and a master that is fenced leaves nobody who could grant that
 * right again, and its lock on every standby: so the master goes on by the row that was read last, and is told so (local-cluster-state.ts). A standby is
 * without a registry: it could not write the row of a new epoch, or not tell which row is its last one.
 */
export function withMemory(
  { memory }: Pick<SessionContext, 'memory'>,
  observation: Observation,
  isUnreadable: boolean,
): Answer {
  if (!isUnreadable) memory.registry = observation.registry;
  if (!isUnreadable || observation.inRecovery) return { kind: 'observed', observation };
  return { kind: 'observed', observation: { ...observation, registry: memory.registry, isRemembered: true } };
}

/**
 * The registry row of a look is as old as its beginning, the rest of it is read later: a standby could seem to have replayed everything, and show the
 * row of before (P38, I14), or to stream from a candidate, and show a position of before. So how far it is comes first, by a statement of its own.
 */
async function progressOf({ client, isWritable }: SessionContext): Promise<Progress> {
  if (isWritable) return {};
  const { rows } = await client.query<Required<Progress>>({ name: 'progress', text: progressSql });
  return rows[0] ?? {};
}

type Progress = Partial<Pick<ObservationRow, 'wal_receiver' | 'at_end' | 'received' | 'position'>>;

async function observeOnce(session: SessionContext): Promise<Observation> {
  const progress = await progressOf(session);
  // Named, so that the server plans it once a session: an eighth of the time of each look.
  const { rows } = await session.client.query<ObservationRow>({
    name: session.schemaKnown ? 'look' : 'look_without_registry',
    text: observeSql(session.schemaKnown),
    values: [session.applicationName()],
  });
  const row = rows[0];
  if (row === undefined) throw new CommandError('speaks', 'the observation returned no row');
  checkPid(session, row.pid);
  session.isWritable = !row.in_recovery;
  const observation = withWholeRecords(session, joined(progress, row));
  return withForkPoint((sql, values) => session.client.query(sql, values), observation);
}

/** The same look on a connection that is not kept. Rejects with PostgreSQL's error, or when one of its two statements takes `deadlineMs`. */
export async function observeBy(
  client: pg.Client,
  applicationName: string,
  withRegistry: boolean,
  deadlineMs: number,
): Promise<Observation> {
  const progress = await queryWithDeadline(client, progressSql, [], deadlineMs);
  const { rows } = await queryWithDeadline(client, observeSql(withRegistry), [applicationName], deadlineMs);
  const observation = joined(progress.rows[0] as Progress, rows[0] as ObservationRow);
  return withForkPoint((sql, values) => queryWithDeadline(client, sql, values, deadlineMs), observation);
}

function joined(progress: Progress, row: ObservationRow): Observation {
  return observationOf(row.in_recovery ? { ...row, ...progress } : row);
}

/** Whoever has replayed every whole record has replayed everything: the rest of the last one may never come. */
function withWholeRecords(session: SessionContext, look: Observation): Observation {
  const { inRecovery, replayed, received } = look;
  if (!inRecovery || replayed >= received || session.endsWithinRecord?.(look) !== true) return look;
  return { ...look, replayed: received };
}

export async function observeWitness(session: SessionContext, key: WitnessKey): Promise<Answer> {
  session.schemaKnown ||= await knowsWitnessTable(session);
  const { rows } = await session.client.query<WitnessRow>({
    name: session.schemaKnown ? 'look' : 'look_without_row',
    text: witnessSql(session.schemaKnown),
    values: witnessValues(session.applicationName(), key, session.schemaKnown),
  });
  const row = rows[0];
  if (row === undefined) throw new CommandError('speaks', 'the look at the witness returned no row');
  checkPid(session, row.pid);
  return { kind: 'observed', observation: witnessObservation(row) };
}
