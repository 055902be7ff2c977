/** Takes, renews and releases a server's vote, and checks that the session still has the same backend. */

import { createHash } from 'node:crypto';
import { memoize } from '../../core/formats/memoize.js';
import type { Command } from '../../core/model/effects.js';
import type { Answer } from '../../core/model/events.js';
import { fileSettingNameSql } from '../client/file-settings.js';
import { activitySql } from './activity.js';
import { awaitPipeline } from './pipeline.js';
import { CommandError, noRight, type SessionContext } from './session-context.js';
import { stepsSql } from './sleeping.js';
import { endForeignLockers } from './vote-lock.js';
import { witnessSessionPrefix } from './witness.js';

/** Behind a transaction pooler the backend changes, and such a session cannot hold a vote. */
export function checkPid(session: SessionContext, pid: number): void {
  session.backendPid ??= pid;
  if (session.backendPid !== pid)
    throw new CommandError('speaks', 'the backend process of this session changed; connect without a pooler');
}

export async function renew(session: SessionContext): Promise<Answer> {
  const { rows } = await session.client.query<{ pid: number }>('select pg_backend_pid() as pid');
  checkPid(session, rows[0]?.pid ?? -1);
  return { kind: 'renewed' };
}

/** The backend answers an empty query, and runs no statement. It cannot show a pooler, so it renews no vote. */
export async function ping({ client }: SessionContext): Promise<Answer> {
  await client.query('');
  return { kind: 'renewed' };
}

type VoteRequest = Extract<Command, { kind: 'try-vote' }>;
type VoteAnswer = Extract<Answer, { kind: 'vote' }>;

/** A crashed master's votes are free sooner than this, so a usual failover does not look for applications. */
const foreignLockAfterMs = 100;
/** The time for a terminated session to exit. */
const exitMs = 20;

/** Takes the vote. After a lasting refusal it terminates the sessions of applications on the lock, and asks again. */
export async function tryVote(session: SessionContext, request: VoteRequest): Promise<Answer> {
  const answer = await askForVote(session, request);
  const now = performance.now();
  session.refusedSince = answer.granted ? undefined : (session.refusedSince ?? now);
  if (now - (session.refusedSince ?? now) < foreignLockAfterMs) return answer;
  session.refusedSince = undefined;
  const endedSessions = await endForeignLockers(session);
  if (endedSessions === null) return answer;
  return { ...(await askForVote(session, { ...request, waitMs: exitMs })), endedSessions };
}

/**
 * The lock's key is the cluster's system identifier. On a witness that differs from the server's own. Holders
 * of the lock are counted over all databases. Workers of other clusters on a witness do not count.
 */
async function askForVote(session: SessionContext, { nodes, waitMs = 0 }: VoteRequest): Promise<VoteAnswer> {
  const { client } = session;
  const ttlMs = Math.round(session.leaseTtlMs());
  const [isLocked, [facts, isPending]] = await awaitPipeline([
    tryLock(session, ttlMs, waitMs),
    readChecks(session),
  ]);
  if (!isLocked) return { kind: 'vote', ttlMs, granted: false, birthAgeMs: 0, resigned: [] };
  const left = facts?.holders === 1 ? facts.left : [];
  if (left.length > 0) await client.query('select pg_terminate_backend(unnest($1::int[]))', [left]);
  const granted = facts?.holders === 1 && left.length === 0 && (!isPending || (await reloadInVain(session)));
  const hasResigned = facts?.resigned === true;
  const { handsOver, noticeTo } = session;
  if (!granted) await release(session, { resigns: hasResigned, handsOver, noticeTo });
  else {
    // The vote replaces the notice: no other worker can renew here while this one holds the vote.
    const signals = [
      ...(hasResigned ? [signalLockKeys(session, 'resigned', session.ownName)] : []),
      ...(handsOver === undefined ? [] : [signalLockKeys(session, 'resigned', handsOver)]),
      ...(noticeTo === null ? [] : [signalLockKeys(session, 'notice', noticeTo)]),
    ];
    await awaitPipeline(signals.map((keys) => client.query(takeBackSql, keys)));
    session.noticeTo = null;
    session.handsOver = undefined;
  }
  const resigned = nodes.filter((name) =>
    facts?.signals.includes(signalLockKeys(session, 'resigned', name).join(' ')),
  );
  return { kind: 'vote', ttlMs, granted, birthAgeMs: Number(facts?.age ?? 0), resigned };
}

function lockKeyOf({ witness, systemIdentifier }: SessionContext): string | null {
  return witness?.systemIdentifier ?? systemIdentifier;
}

const lockSql = `${stepsSql('pg_try_advisory_lock(coalesce($1::bigint, (pg_control_system()).system_identifier))', '$3::int')}
  select set_config('idle_session_timeout', $2, false) from steps where is_met`;

async function tryLock(session: SessionContext, ttlMs: number, waitMs: number): Promise<boolean> {
  const values = [lockKeyOf(session), String(ttlMs), waitMs];
  return (await session.client.query({ name: 'vote', text: lockSql, values })).rows.length > 0;
}

/** Only a session with the lock has this timeout. */
const hasLockSql = `current_setting('idle_session_timeout') <> '0'`;

/** The checks travel with the request for the lock. They read nothing unless the session has got it. */
export function readChecks(session: SessionContext): Promise<[Facts | undefined, boolean]> {
  return awaitPipeline([readFacts(session), session.witness === null && isConninfoPending(session)]);
}

async function readFacts(session: SessionContext): Promise<Facts | undefined> {
  const prefix = session.witness === null ? 'pgk \\S+ ' : witnessSessionPrefix(session.witness);
  const resignation = signalLockKeys(session, 'resigned', session.ownName);
  const values = [lockKeyOf(session), `^${prefix}(.*)$`, session.applicationName(), ...resignation];
  return (await session.client.query<Facts>({ name: 'vote_facts', text: factsSql, values })).rows[0];
}

/**
 * The two keys of the shared lock for a node's resignation (core/resignation.ts), or for a notice to that
 * node (core/lease/notice.ts). They are 62 bits of a hash of the node's name and, on a witness, of its
 * cluster. application_name cannot carry this, because it is too short for some names.
 */
export function signalLockKeys(
  { witness }: Pick<SessionContext, 'witness'>,
  signal: 'resigned' | 'notice',
  node: string,
): [number, number] {
  return [...keysOf(`pgkeeper ${signal} ${witness?.systemIdentifier ?? ''} ${node}`)];
}

const keysOf = memoize((text): readonly [number, number] => {
  const hash = createHash('sha256').update(text).digest();
  return [hash.readUInt32BE(0) >>> 1, hash.readUInt32BE(4) >>> 1];
});

const takeBackSql = 'select pg_advisory_unlock_shared($1::int, $2::int)';

interface Facts {
  readonly holders: number;
  readonly age: string;
  /**
   * The pids of this worker's earlier sessions that the server still considers open. They may hold its
   * resignation, or take it by a delayed statement (I21). So the worker terminates them, and accepts the vote
   * only when they are gone.
   */
  readonly left: readonly number[];
  /** This session holds the worker's resignation. */
  readonly resigned: boolean;
  /**
   * The keys of locks that may be resignations. Any role can take any advisory lock, so only locks of the
   * workers' role count.
   */
  readonly signals: readonly string[];
}

const factsSql = `with ${activitySql},
    locks as materialized (select pid, classid::bigint, objid::bigint, objsubid from pg_locks where locktype = 'advisory' and granted),
    own as (select pid from locks where objsubid = 2 and classid = $4 and objid = $5),
    ours as (select * from pg_stat_activity where pg_get_userbyid(usesysid) = current_user and pid <> pg_backend_pid())
  select (select count(*)::int from locks l where l.objsubid = 1
      and (l.classid << 32) | l.objid = (select coalesce($1::bigint, (pg_control_system()).system_identifier))) as holders,
    extract(epoch from clock_timestamp() - (select backend_start from pg_stat_activity where backend_type = 'checkpointer')) * 1000 as age,
    array(select a.pid from ours a where a.pid in (select pid from own)
      or a.backend_start < (select backend_start from pg_stat_activity where pid = pg_backend_pid())
        and octet_length(a.application_name) < 63 and substring(a.application_name from $2) = substring($3::text from $2)) as left,
    pg_backend_pid() in (select pid from own) as resigned,
    array(select l.classid || ' ' || l.objid from locks l join ours using (pid) where l.objsubid = 2) as signals
  where ${hasLockSql}`;

/**
 * Whether the primary_conninfo in the files is not in effect yet. No vote is granted until it is. The holder of
 * the vote reads and overwrites that setting, which records the last candidate and any request to promote. A
 * previous holder's write shows only after the postmaster has reloaded, and that worker may have died before
 * the reload. If the files have an error, a reload applies nothing, so the value in effect counts.
 */
async function isConninfoPending({ client }: SessionContext): Promise<boolean> {
  const stored = await client
    .query<{ differs: boolean | null }>({
      name: 'vote_conninfo',
      text: `select current_setting('primary_conninfo') <> (select setting from pg_file_settings
        where ${fileSettingNameSql} = 'primary_conninfo' order by seqno desc limit 1)
        and exists (select from pg_file_settings where applied) as differs where ${hasLockSql}`,
    })
    .catch((error: unknown) => {
      if ((error as { readonly code?: unknown }).code === noRight) return null;
      throw error;
    });
  return stored?.rows[0]?.differs === true;
}

/** Reloads the files. Returns true if that cannot help, because the server's command line sets primary_conninfo. */
async function reloadInVain({ client }: SessionContext): Promise<boolean> {
  const { rows } = await client.query<{ source: string }>(
    `select source, pg_reload_conf() from pg_settings where name = 'primary_conninfo'`,
  );
  return rows[0]?.source === 'command line';
}

/**
 * The order of the calls matters. Transaction-level locks survive pg_advisory_unlock_all(). So the next
 * holder of the vote finds the resignation, and an existing notice has no gap. Null keys lock nothing.
 */
const releaseSql = `select pg_try_advisory_xact_lock_shared($1::int, $2::int), pg_try_advisory_xact_lock_shared($3::int, $4::int) as bridged,
  pg_try_advisory_xact_lock_shared($5::int, $6::int),
  pg_advisory_unlock_all(), pg_try_advisory_lock_shared($1::int, $2::int), pg_try_advisory_lock_shared($3::int, $4::int) as noticed,
  pg_try_advisory_lock_shared($5::int, $6::int), set_config('idle_session_timeout', '0', false)`;

export async function release(
  session: SessionContext,
  { resigns, handsOver, noticeTo }: Omit<Extract<Command, { kind: 'release' }>, 'kind'>,
): Promise<Answer> {
  const { client } = session;
  const none: (number | null)[] = [null, null];
  const resignation = resigns ? signalLockKeys(session, 'resigned', session.ownName) : none;
  const notice = noticeTo === null ? none : signalLockKeys(session, 'notice', noticeTo);
  const handOver = handsOver === undefined ? none : signalLockKeys(session, 'resigned', handsOver);
  session.handsOver = handsOver;
  const [freed, { rows }] = await awaitPipeline([
    client.query<{ bridged: boolean | null; noticed: boolean | null }>(releaseSql, [
      ...resignation,
      ...notice,
      ...handOver,
    ]),
    client.query<{ left: number }>(
      `select count(*)::int as left from pg_locks where locktype = 'advisory' and objsubid = 1 and pid = pg_backend_pid()`,
    ),
  ]);
  const [signals] = freed.rows;
  session.noticeTo = signals?.bridged === true ? noticeTo : null;
  // Withdraw a notice that had a gap, because the other worker may have renewed its vote in that gap.
  if (session.noticeTo === null && signals?.noticed === true) await client.query(takeBackSql, notice);
  if (rows[0]?.left !== 0)
    throw new CommandError('closed', 'the session still holds an advisory lock after releasing its vote');
  return { kind: 'released', hasNotice: session.noticeTo !== null };
}
