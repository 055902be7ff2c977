/**
 * Finds the role of the connected server. Unlike a poll of the cluster, it stops as soon as a majority has
 * confirmed the master, so a voter that hangs does not delay the answer.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type pg from 'pg';
import { queryWithTimeout, withClient } from '../../postgres/client/connect.js';
import { isWorkerSessionSql } from '../../postgres/client/worker-role.js';
import { isVoteLockSql } from '../../postgres/voting/vote-lock.js';
import type { Session } from '../connection/session.js';
import { pollAsked, pollSession, serverPollTimeoutMs } from './cluster-poll.js';
import { type NodeRole, standbyRole, type Vote, writableRole } from './node-role.js';
import { parseWorkerName } from './server-poll.js';

/** A change of the synchronous set holds commits for a moment. /primary ignores a hold this short, too. */
const briefHoldMs = 1000;
const retryMs = 100;

export async function pollRole(session: Session): Promise<NodeRole> {
  let found = await pollOnce(session);
  const until = performance.now() + briefHoldMs;
  while (found.isHeld && performance.now() < until) {
    await delay(retryMs);
    found = await pollOnce(session);
  }
  return found;
}

async function pollOnce(session: Session): Promise<NodeRole> {
  const server = await pollAsked(session);
  const { inRecovery, registry, systemIdentifier } = server.observation;
  if (inRecovery) return standbyRole(server);
  const votes = {
    asked: await readVote(session.client, systemIdentifier),
    voters: new Map<string, Vote>(),
    isMasterSilent: false,
  };
  const options = { ...pollSession, needsEarlyAnswer: true };
  return new Promise((resolve, reject) => {
    const polls = (registry?.voters ?? []).map(async ({ name, conninfo }) => {
      const read = (client: pg.Client) => readVote(client, systemIdentifier);
      const vote = await withClient(conninfo, options, read).catch(() => null);
      if (vote !== null) votes.voters.set(name, vote);
      else if (name === registry?.master) votes.isMasterSilent = true;
      const found = writableRole(server, votes);
      if (found.role === 'master' || found.isHeld) resolve(found);
    });
    Promise.all(polls).then(() => resolve(writableRole(server, votes)), reject);
  });
}

/** A role without pg_monitor sees no times of other roles' sessions, so for it no vote is held. */
const voteSql = `select extract(epoch from pg_postmaster_start_time())::text as started,
  (select coalesce(json_agg(json_build_object('name', case when ${isWorkerSessionSql} then a.application_name end,
      'silentMs', extract(epoch from clock_timestamp() - coalesce(a.state_change, a.backend_start)) * 1000)), '[]')
   from pg_locks l left join pg_stat_activity a using (pid) where l.granted and ${isVoteLockSql('$1')}) as holders`;

interface VoteRow {
  readonly started: string;
  readonly holders: readonly { readonly name: string | null; readonly silentMs: number | null }[];
}

async function readVote(client: pg.Client, systemIdentifier: string): Promise<Vote> {
  const { rows } = await queryWithTimeout(client, voteSql, [systemIdentifier], serverPollTimeoutMs);
  const { started, holders } = rows[0] as VoteRow;
  // Any role can take this lock in another database. That does not take the vote from a worker.
  const workers = holders.flatMap(({ name, silentMs }) => {
    const worker = parseWorkerName(name ?? '');
    return worker === null || silentMs === null ? [] : [{ ...worker, silentMs }];
  });
  return { started, holder: workers.length === 1 ? (workers[0] ?? null) : null };
}
