/** What `check` adds to the workers' reports on their logins, which may be a minute old. */

import { setTimeout as delay } from 'node:timers/promises';
import { keywordOf } from '../../core/formats/conninfo.js';
import { type EndDate, passwordEndDates, tlsEndDates } from '../../postgres/client/end-dates.js';
import { withReusedClient } from '../../postgres/client/reused-sessions.js';
import { loginRetryMs } from '../../postgres/reports/worker-report.js';
import type { Session } from '../connection/session.js';
import { answered, type ClusterPoll, pollSession, pollWithReplicas } from './cluster-poll.js';
import { recordIn, type UnreadFact } from './read-failure.js';

/** The end dates that this command has seen itself, by the server that it logged in to. */
export type SeenEndDates = ReadonlyMap<string, readonly EndDate[]>;

export async function pollEndDates(cluster: ClusterPoll, unread: UnreadFact[]): Promise<SeenEndDates> {
  const servers = [...cluster.nodes, ...(cluster.replicas ?? [])].filter((one) => answered(one) !== null);
  const roles = servers
    .filter(({ voter }) => voter.kind === 'node')
    .flatMap((one) => [one.voter.conninfo, answered(one)?.observation.primaryConninfo ?? ''])
    .flatMap((conninfo) => keywordOf(conninfo, 'user') ?? []);
  const seen = servers.map(({ voter: { name, kind, conninfo } }) =>
    withReusedClient(conninfo, pollSession, async (client) => {
      const dates = [...(await tlsEndDates(client, conninfo, name))];
      // A delayed replica has the roles of the past.
      if (name === cluster.registry.master) dates.push(...(await passwordEndDates(client, roles)));
      for (const one of kind === 'witness' ? await passwordEndDates(client, []) : [])
        dates.push({ ...one, subject: `${one.subject} on ${name}` });
      return [[name, dates] as const];
    }).catch(recordIn(unread, name, 'the end dates', [])),
  );
  return new Map((await Promise.all(seen)).flat());
}

/** If a worker reports a failed login, a fault or a closed listener, waits for its next attempt: the operator may just have fixed the cause. */
export async function pollWithFreshLogins(session: Session): Promise<ClusterPoll | null> {
  const cluster = await pollWithReplicas(session);
  const servers = [...(cluster?.nodes ?? []), ...(cluster?.replicas ?? [])];
  const reports = servers.flatMap((one) => answered(one)?.logins ?? []);
  if (
    !reports.some(
      ({ failures, faults, listenerError }) =>
        failures.length > 0 || faults?.some(({ failover }) => failover !== 'none') || listenerError,
    )
  )
    return cluster;
  await delay(loginRetryMs + 1500);
  return pollWithReplicas(session);
}
