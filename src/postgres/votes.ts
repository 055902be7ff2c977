/** The vote of a server on the session that may hold it: taken, renewed, given back, and is it still the same backend? */
import type { Answer } from '../core/events.js';
import { recentlyUsedMs } from '../core/types.js';
import { activitySql } from './activity.js';
import { CommandError, noRight, type SessionContext } from './session-context.js';
import { witnessSessionPrefix } from './witness.js';

/** A transaction pooler in between would show another backend: such a session cannot hold a vote. */
export function checkPid(session: SessionContext, pid: number): void {
  session.backendPid ??= pid;
  if (session.backendPid !== pid)
    throw new CommandError('speaks', 'the backend changed under the session; connect without a pooler');
}

export async function renew(session: SessionContext): Promise<Answer> {
  const { rows } = await session.client.query<{ pid: number }>('select pg_backend_pid() as pid');
  checkPid(session, rows[0]?.pid ?? -1);
  return { kind: 'renewed' };
}

/**
 * The key is the cluster's system identifier, which is the server's own on a node and another one on a witness; the lock's
 * holders are counted over all databases. Workers of other clusters on a witness do not count.
 */
export async function tryVote(session: SessionContext, knownMs: number): Promise<Answer> {
  const { client, witness } = session;
  const key = witness?.systemIdentifier ?? null;
  const prefix = witness === null ? 'pgk \\S+ ' : witnessSessionPrefix(witness);
  const ttlMs = Math.round(session.leaseTtlMs());
  const { rows } = await client.query<{ got: boolean }>(
    `with vote as materialized (
      select pg_try_advisory_lock(coalesce($1::bigint, (pg_control_system()).system_identifier)) as got)
    select got, case when got then set_config('idle_session_timeout', $2, false) end from vote`,
    [key, String(ttlMs)],
  );
  // The usual answer of an election, some hundred times a second: nothing to look at, and nothing to give back.
  if (rows[0]?.got !== true) return { kind: 'vote', ttlMs, granted: false, birthAgeMs: 0, workers: [] };
  const values = [
    key,
    `^${prefix}(.*)$`,
    Math.round(recentlyUsedMs(ttlMs)),
    Math.round(knownMs),
    session.applicationName(),
  ];
  const facts = await factsOfVote(session, values);
  const left = facts?.holders === 1 ? facts.left : [];
  if (left.length > 0) await client.query('select pg_terminate_backend(unnest($1::int[]))', [left]);
  const granted =
    facts?.holders === 1 && left.length === 0 && (witness !== null || (await isInForce(session)));
  if (!granted) await giveBack(session);
  const workers = (facts?.sessions ?? []).filter(({ lives }) => lives).map(({ name }) => name);
  return { kind: 'vote', ttlMs, granted, birthAgeMs: Number(facts?.age ?? 0), workers };
}

interface Facts {
  readonly holders: number;
  readonly age: string;
  /**
   * Pids of earlier sessions that ended on this worker's side alone. Without the lock, they would tell the next holder that it has let go (I21): so it
   * ends them, and has the vote only when they are gone.
   */
  readonly left: readonly number[];
  /** Of workers: old ones that were used just now. */
  readonly sessions: readonly { readonly name: string; readonly lives: boolean }[] | null;
}

const factsSql = `with ${activitySql}
  select (select count(*)::int from pg_locks l, pg_control_system() c
      where l.locktype = 'advisory' and l.granted and l.objsubid = 1
        and (l.classid::bigint << 32) | l.objid::bigint = coalesce($1::bigint, c.system_identifier)) as holders,
    extract(epoch from clock_timestamp() - (select backend_start from pg_stat_activity where backend_type = 'checkpointer')) * 1000 as age,
    array(select a.pid from pg_stat_activity a
      where a.backend_start < (select backend_start from pg_stat_activity where pid = pg_backend_pid())
        and pg_get_userbyid(a.usesysid) = current_user and octet_length(a.application_name) < 63
        and substring(a.application_name from $2) = substring($5::text from $2)) as left,
    (select json_agg(json_build_object('name', w.name, 'lives', (a.wait_event = 'ClientRead' or a.state = 'active') is true))
      from pg_stat_activity a, substring(a.application_name from $2) as w(name)
      where w.name is not null and pg_get_userbyid(a.usesysid) = current_user and octet_length(a.application_name) < 63
        and a.state_change between clock_timestamp() - $3 * interval '1 ms' and clock_timestamp()
        and a.backend_start <= clock_timestamp() - $4 * interval '1 ms') as sessions`;

const factsTries = 4;

/**
 * A backend that ends gives up its lock before it leaves pg_stat_activity (P44): it would pass for one whose worker has let go. It neither works
 * nor waits for its client. Nor does one that is just between the two, so that is asked again.
 */
async function factsOfVote({ client }: SessionContext, values: unknown[]): Promise<Facts | undefined> {
  for (let tries = 1; ; tries++) {
    const [facts] = (await client.query<Facts>(factsSql, values)).rows;
    if (tries === factsTries || (facts?.sessions ?? []).every(({ lives }) => lives)) return facts;
  }
}

/**
 * Whoever has the vote judges by primary_conninfo, and writes over it: there stands who fought for it and was asked to promote. What
 * another one wrote shows only when the postmaster has reloaded, which a dead worker does not wait for. So there is no vote before that.
 * (Of files with a mistake in them a reload takes nothing over: then what is in force stays.)
 */
async function isInForce({ client }: SessionContext): Promise<boolean> {
  const stored = await client
    .query<{ differs: boolean | null }>(
      `select current_setting('primary_conninfo') <> (select setting from pg_file_settings
        where name = 'primary_conninfo' order by seqno desc limit 1)
        and exists (select from pg_file_settings where applied) as differs`,
    )
    .catch((error: unknown) => {
      if ((error as { readonly code?: unknown }).code === noRight) return null;
      throw error;
    });
  if (stored?.rows[0]?.differs !== true) return true;
  // On the command line of the server it beats every file, and no reload changes it.
  const { rows } = await client.query<{ source: string }>(
    `select source, pg_reload_conf() from pg_settings where name = 'primary_conninfo'`,
  );
  return rows[0]?.source === 'command line';
}

async function giveBack(session: SessionContext): Promise<void> {
  await session.client.query(
    `select pg_advisory_unlock_all(), set_config('idle_session_timeout', '0', false)`,
  );
  const { rows } = await session.client.query<{ left: number }>(
    `select count(*)::int as left from pg_locks where locktype = 'advisory' and pid = pg_backend_pid()`,
  );
  if (rows[0]?.left !== 0) throw new CommandError('closed', 'advisory locks are left after giving back');
}

export async function release(session: SessionContext): Promise<Answer> {
  await giveBack(session);
  return { kind: 'released' };
}
