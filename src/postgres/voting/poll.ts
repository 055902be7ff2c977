/** Polls a server, and makes the parts of the observation consistent with each other. */
import type pg from 'pg';
import type { WitnessKey } from '../../core/model/effects.js';
import type { Answer } from '../../core/model/events.js';
import type { Observation } from '../../core/model/types.js';
import { queryWithTimeout } from '../client/connect.js';
import { withForkPoint } from './fork-point.js';
import { type ObservationRow, observationOf, observeSql, progressSql } from './observation.js';
import { awaitPipeline } from './pipeline.js';
import {
  CommandError,
  lockTimeout,
  noRight,
  queryCanceled,
  recoveryConflict,
  recoveryEnded,
  renewingQuery,
  type SessionContext,
} from './session-context.js';
import { checkPid } from './votes.js';
import {
  knowsWitnessTable,
  type WitnessRow,
  witnessObservation,
  witnessSql,
  witnessValues,
} from './witness.js';

/**
 * A condition on pg_locks `l`: this lock blocks all readers of the cluster state, even while it is only
 * waited for.
 */
export const keepsReadersOut = `l.mode = 'AccessExclusiveLock' and l.relation = to_regclass('pgkeeper.cluster_state')
  and l.database = (select oid from pg_database where datname = current_database())`;

const undefinedTable = '42P01';

export async function observe(session: SessionContext): Promise<Answer> {
  const answer = await poll(session);
  if (session.glanced !== undefined && answer.kind === 'observed')
    session.glanced.poll = { observation: answer.observation, doneAt: performance.now() };
  return answer;
}

async function poll(session: SessionContext): Promise<Answer> {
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
    // A server never goes back into recovery, so one retry is enough. Without the retry, a promotion could
    // end the session that holds the vote. So could a stall, by statement_timeout.
    else if (code !== recoveryEnded && code !== recoveryConflict && code !== queryCanceled) throw error;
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
 * Fills in the last known cluster state on a master whose registry is unreadable. That happens when the role
 * loses its privilege (a REVOKE, or a restore that applies its grants last). It also happens when another
 * session locks the table or waits to (a VACUUM FULL behind a pg_dump).
 *
 * Failing the session would lose the vote and fence the master. Then nobody could grant the privilege again,
 * and the lock would stay on every standby. So the master continues with the cluster state that was read
 * last, marked `isRemembered` (local-cluster-state.ts). A standby gets no cluster state: it could not write a
 * new epoch, or could not tell which version is its latest.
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
 * Reads a standby's progress in a separate statement, before the rest of the poll. A statement sees tables as
 * of its start, but reads WAL positions later. With one statement, a standby could appear to have replayed
 * everything and still show an older cluster state (P38, I14). It could also appear to stream from a
 * candidate and still show an older position.
 */
async function progressOf(session: SessionContext): Promise<Progress> {
  if (session.isWritable) return {};
  const { rows } = await renewingQuery<Required<Progress>>(session, { name: 'progress', text: progressSql });
  return rows[0] ?? {};
}

type Progress = Partial<Pick<ObservationRow, 'wal_receiver' | 'at_end' | 'received' | 'position'>>;

async function observeOnce(session: SessionContext): Promise<Observation> {
  const [progress, { rows }] = await awaitPipeline([
    progressOf(session),
    // A named statement is planned once per session, which cuts the time of a poll to an eighth.
    session.client.query<ObservationRow>({
      name: session.schemaKnown ? 'poll' : 'poll_without_registry',
      text: observeSql(session.schemaKnown),
      values: [session.applicationName(), session.systemIdentifier, session.couldTakeOver()],
    }),
  ]);
  const row = rows[0];
  if (row === undefined) throw new CommandError('speaks', 'the poll returned no row');
  checkPid(session, row.pid);
  session.systemIdentifier = row.system_identifier;
  session.isWritable = !row.in_recovery;
  const observation = withWholeRecords(session, joined(progress, row));
  return withForkPoint((sql, values) => session.client.query(sql, values), observation);
}

/**
 * The same poll on a temporary connection. Rejects with PostgreSQL's error, or when one of its statements
 * takes longer than `timeoutMs`.
 */
export async function observeBy(
  client: pg.Client,
  applicationName: string,
  withRegistry: boolean,
  timeoutMs: number,
): Promise<Observation> {
  const progress = await queryWithTimeout(client, progressSql, [], timeoutMs);
  const { rows } = await queryWithTimeout(
    client,
    observeSql(withRegistry),
    [applicationName, null, false],
    timeoutMs,
  );
  const observation = joined(progress.rows[0] as Progress, rows[0] as ObservationRow);
  return withForkPoint((sql, values) => queryWithTimeout(client, sql, values, timeoutMs), observation);
}

function joined(progress: Progress, row: ObservationRow): Observation {
  return observationOf(row.in_recovery ? { ...row, ...progress } : row);
}

/**
 * A standby that has replayed every complete record counts as having replayed everything, because the rest of
 * the last record may never arrive.
 */
function withWholeRecords(session: SessionContext, poll: Observation): Observation {
  const { inRecovery, replayed, received } = poll;
  if (!inRecovery || replayed >= received || !session.endsWithinRecord(poll)) return poll;
  return { ...poll, replayed: received };
}

export async function observeWitness(session: SessionContext, key: WitnessKey): Promise<Answer> {
  session.schemaKnown ||= await knowsWitnessTable(session);
  const { rows } = await session.client.query<WitnessRow>({
    name: session.schemaKnown ? 'poll' : 'poll_without_state',
    text: witnessSql(session.schemaKnown),
    values: witnessValues(session.applicationName(), key, session.schemaKnown, session.systemIdentifier),
  });
  const row = rows[0];
  if (row === undefined) throw new CommandError('speaks', 'the poll of the witness returned no row');
  checkPid(session, row.pid);
  session.systemIdentifier = row.system_identifier;
  return { kind: 'observed', observation: witnessObservation(row) };
}
