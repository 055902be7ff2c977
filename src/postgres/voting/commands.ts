/**
 * Runs each command on the session that holds, or may take, a server's vote. A command that needs a master or
 * a standby checks the server's role again just before it acts. An error that is thrown here ends the
 * session (voter-sessions.ts).
 */

import { setTimeout as delay } from 'node:timers/promises';
import { changeTimeoutMs } from '../../core/links/turn.js';
import type { Command } from '../../core/model/effects.js';
import type { Answer } from '../../core/model/events.js';
import { holdNames } from '../../core/model/types.js';
import { sqlStateOf } from '../client/failure.js';
import { endSessions } from './end-sessions.js';
import { glance } from './glance.js';
import { proveHold } from './hold-proof.js';
import { unlessLockTableIsFull } from './lock-table.js';
import { shortRetryInterval } from './observation.js';
import { awaitPipeline } from './pipeline.js';
import { endPause, writeRequest } from './planned-work.js';
import { observe, observeWitness } from './poll.js';
import { findWal, readDesiredSync, readFailoverRequest } from './questions.js';
import { writeFlags, writeReport, writeSync, writeVoters } from './registry-writes.js';
import {
  CommandError,
  noRight,
  recoveryEnded,
  renewingQuery,
  type SessionContext,
} from './session-context.js';
import { ping, release, renew, tryVote } from './votes.js';
import { observeAfter } from './waiting.js';
import { keepOnWitness } from './witness.js';
import { writeEpoch } from './write-epoch.js';

const done: Answer = { kind: 'done' };

export async function runCommand(
  session: SessionContext,
  command: Command,
  timeoutMs: number,
): Promise<Answer> {
  switch (command.kind) {
    case 'observe':
      if (command.isGlance && session.witness === null)
        return unlessLockTableIsFull(session, () => glance(session));
      return unlessLockTableIsFull(session, () =>
        command.wait === undefined ? observe(session) : observeAfter(session, command.wait),
      );
    case 'renew':
      return command.isPing ? ping(session) : renew(session);
    case 'try-vote':
      return tryVote(session, command);
    case 'release':
      return release(session, command);
    case 'follow':
      return follow(session, command.conninfo, command.slots ?? null);
    case 'reset-retry':
      await awaitPipeline([alterSystem(session, 'wal_retrieve_retry_interval', null), reload(session)]);
      return done;
    case 'reload':
      return reload(session);
    case 'clear-fence':
      return clearFence(session);
    case 'set-names':
      return setNames(session, command.names, Math.min(timeoutMs, changeTimeoutMs));
    case 'end-sessions':
      await endSessions(session);
      return done;
    case 'resume-replay':
      return resumeReplay(session);
    case 'promote':
      return promote(session, command);
    case 'prove-hold':
      return proveHold(session, Math.min(timeoutMs, changeTimeoutMs));
    case 'write-epoch':
      return writeEpoch(session, command);
    case 'write-sync':
      return writeSync(session, command.sync, command.canWait);
    case 'write-voters':
      return writeVoters(session, command.voters);
    case 'write-witness':
      return writeWitness(session, command);
    case 'write-flags':
      return writeFlags(session, command.nextMaster, command.syncNames);
    case 'write-request':
      return writeRequest(session, command);
    case 'end-pause':
      return endPause(session);
    case 'find-wal':
      return findWal(session, command.from);
    case 'read-desired-sync':
      return unlessLockTableIsFull(session, () => readDesiredSync(session));
    case 'read-failover-request':
      return readFailoverRequest(session);
    case 'report':
      return (session.report ?? writeReport)(session, command.events, command.state);
  }
}

async function writeWitness(
  session: SessionContext,
  command: Extract<Command, { kind: 'write-witness' }>,
): Promise<Answer> {
  const { witness } = session;
  if (witness === null)
    throw new CommandError('speaks', 'cannot write a witness record: that server is a node');
  await keepOnWitness(session, witness, command);
  return observeWitness(session, witness);
}

async function alterSystem(session: SessionContext, name: string, value: string | null): Promise<void> {
  const { client } = session;
  await renewingQuery(
    session,
    value === null
      ? `alter system reset ${name}`
      : `alter system set ${name} = ${client.escapeLiteral(value)}`,
  );
}

async function reload(session: SessionContext): Promise<Answer> {
  await renewingQuery(session, 'select pg_reload_conf()');
  return done;
}

/**
 * Throws unless the server is in recovery. The failure leaves the session in an aborted transaction, so the
 * server also refuses every statement that was sent behind this one.
 */
async function requireRecovery(session: SessionContext): Promise<void> {
  await renewingQuery(session, 'begin; select pg_is_wal_replay_paused(); commit').catch((error: unknown) => {
    if (sqlStateOf(error) !== recoveryEnded) throw error;
    throw new CommandError('speaks', 'the server is no longer in recovery');
  });
}

/** Reloads unless this standby's slot is missing from `$1`. Returns a row if it did. */
const reloadWithSlotSql = `select pg_reload_conf() where $1::text[] is null
  or current_setting('primary_slot_name') = any($1::text[] || array[''])`;

/** `slots` are the slots of the new upstream server. Null means that there is no server to stream from. */
async function follow(
  session: SessionContext,
  conninfo: string,
  slots: readonly string[] | null,
): Promise<Answer> {
  const [, , , reloaded] = await awaitPipeline([
    requireRecovery(session),
    alterSystem(session, 'primary_conninfo', conninfo),
    alterSystem(session, 'wal_retrieve_retry_interval', shortRetryInterval),
    session.client.query(reloadWithSlotSql, [slots]),
  ]);
  // Slots are not replicated, so the new upstream server may lack the one that this standby uses.
  if (reloaded.rows.length === 0)
    await awaitPipeline([alterSystem(session, 'primary_slot_name', ''), reload(session)]);
  return done;
}

/**
 * The server knows pg_keeper.fenced only from its configuration file. If the role may not reset it, the
 * setting stays and the node is rejoined instead.
 */
async function clearFence(session: SessionContext): Promise<Answer> {
  try {
    await alterSystem(session, 'pg_keeper.fenced', null);
  } catch (error) {
    const code = (error as { code?: string }).code;
    if (code !== noRight && code !== '42704') throw error;
    return done;
  }
  return reload(session);
}

/**
 * Returns when this session shows the new synchronous_standby_names. That does not prove that other processes
 * use it (hold-proof.ts).
 */
async function setNames(session: SessionContext, names: string | null, timeoutMs: number): Promise<Answer> {
  const { client } = session;
  await alterSystem(session, 'synchronous_standby_names', names);
  await reload(session);
  if (names === null) return done;
  const until = performance.now() + timeoutMs / 2;
  for (;;) {
    const { rows } = await client.query<{ shown: string }>(
      `select current_setting('synchronous_standby_names') as shown`,
    );
    if (rows[0]?.shown === names) {
      if (names !== holdNames && names !== '') await promptStandbys(session);
      return done;
    }
    if (performance.now() > until)
      return {
        kind: 'busy',
        detail:
          'synchronous_standby_names did not take effect: the configuration files have an error, or it is set on the command line',
      };
    await delay(2);
  }
}

/**
 * A WAL sender releases waiting commits only when its standby replies, and a standby that has all WAL stays
 * silent. So a master commits a message, which makes the standbys reply under the new setting. An error is
 * ignored, because the next WAL of any kind has the same effect.
 */
async function promptStandbys({ client }: SessionContext): Promise<void> {
  await client
    .query(`select pg_logical_emit_message(true, 'pgkeeper', 'release') where not pg_is_in_recovery()`)
    .catch(() => undefined);
}

async function resumeReplay(session: SessionContext): Promise<Answer> {
  await awaitPipeline([
    requireRecovery(session),
    session.client.query('select pg_wal_replay_resume()'),
    endSessions(session),
  ]);
  return done;
}

/**
 * Waits for 100 ms at most. Recovery usually ends within that time. The clock sets the limit, because on a starved host each
 * sleep can take a hundred times as long, and the session cannot renew its vote meanwhile.
 */
const awaitPromotionSql = `select count(case when pg_is_in_recovery() and clock_timestamp() < statement_timestamp() + interval '100 ms'
  then pg_sleep(0.002) end) from generate_series(1, 50)`;

/**
 * Promotes the server. The startup process notices the request only after its pause between two attempts to
 * stream, so that pause is shortened. This is not done earlier, because each attempt starts a process and the
 * election needs the CPU.
 *
 * pg_promote() comes before the reload. Otherwise the reload would start another attempt to stream, and the
 * promotion would wait for it. Both are in one statement, which continues if this worker dies. It returns as
 * soon as the server is writable.
 */
async function promote(
  session: SessionContext,
  { conninfo, names }: Extract<Command, { kind: 'promote' }>,
): Promise<Answer> {
  await Promise.all([requireRecovery(session), session.beforePromotion?.()]);
  if (names !== null) await alterSystem(session, 'synchronous_standby_names', names);
  await alterSystem(session, 'primary_conninfo', conninfo);
  await alterSystem(session, 'wal_retrieve_retry_interval', shortRetryInterval);
  await renewingQuery(
    session,
    `select pg_promote(false), pg_sleep(0.005), pg_reload_conf(), (${awaitPromotionSql})`,
  );
  return observe(session);
}
