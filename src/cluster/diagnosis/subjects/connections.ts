/** Servers whose connections run out, and roles of pgkeeper that reach their CONNECTION LIMIT. Pure. */

import pg from 'pg';
import type { PoolFault } from '../../../postgres/reports/worker-report.js';
import { poolRole } from '../../../postgres/upkeep/pool-login.js';
import { oneLine } from '../../../text/one-line.js';
import { setAdvice } from '../../../text/setting-advice.js';
import { answeringServers, type ClusterPoll } from '../../polls/cluster-poll.js';
import { crowdedShare, type ResourceUse, type SessionGroup } from '../../polls/resource-use.js';
import { condition, type Finding, findingOf, nodeFinding } from '../finding.js';

/** A server that is nearly full has the code and the topic of a full one, so that it pages once. */
export const crowded = condition('full', 'warning', 'reachability', 'none');
export const roleLimit = condition('role-limit', 'warning', 'connection limit', 'none');

/** PostgreSQL's refusals. A pool's own limit has other words. */
export const refusedAsFull = /too many (clients|connections)|remaining connection slots/;

/** proxy-config gives the pools 90 % of the clients' connections, and they may keep all of those. */
const clientShare = 0.95;
const minFree = 3;

export function connectionUseFindings(cluster: ClusterPoll): readonly Finding[] {
  const ofServers = answeringServers(cluster).flatMap(({ voter: { name }, poll: { resources, isFull } }) =>
    resources !== undefined && isCrowded(resources, cluster.nodes.length)
      ? [crowdedFinding(name, resources, isFull === true)]
      : [],
  );
  return [...ofServers, ...roleLimitFindings(cluster)];
}

function isCrowded({ maxConnections, reserved, sessions, clients }: ResourceUse, nodes: number): boolean {
  const ordinary = maxConnections - reserved;
  if (sessions <= crowdedShare * ordinary) return false;
  return ordinary - sessions < minFree || clients > clientShare * (ordinary - (4 * nodes + 2));
}

function crowdedFinding(name: string, use: ResourceUse, wasRefused: boolean): Finding {
  const { maxConnections, reserved, sessions } = use;
  const free = wasRefused ? 0 : maxConnections - reserved - sessions;
  const holders = use.holders ?? [];
  const [first] = holders;
  const fact = free > 0 ? `has only ${free} of its connections left` : 'has no free connection';
  const who = first === undefined ? '' : `: ${holders.map(groupText).join(', ')}`;
  const raise = `run ${setAdvice('max_connections', Math.ceil(1.5 * maxConnections), 'restart')}`;
  const fix = first === undefined ? raise : `${endAdvice(name, first)}; if the sessions are needed, ${raise}`;
  return nodeFinding(crowded, name, `${fact} (max_connections = ${maxConnections})${who}`, fix);
}

function groupText({ role, address, state, count }: SessionGroup): string {
  return `${count} of the role ${oneLine(role)} from ${address ?? 'a local socket'} (${state ?? 'starting'})`;
}

function endAdvice(name: string, { role, address, state }: SessionGroup): string {
  if (!state?.startsWith('idle'))
    return `look in pg_stat_activity on ${name} to see what those sessions are waiting for`;
  const from = address === null ? 'IS NULL' : `= ${pg.escapeLiteral(address)}`;
  const where = `usename = ${pg.escapeLiteral(oneLine(role))} AND client_addr ${from} AND state = ${pg.escapeLiteral(state)}`;
  return `make that client close its sessions, or end them as a superuser on ${name}: SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE ${where}`;
}

/** A role is the same on every server, so it gets one finding. The pools log in only to the master. */
function roleLimitFindings(cluster: ClusterPoll): readonly Finding[] {
  const reached = answeringServers(cluster)
    .flatMap(({ voter: { name }, poll }) =>
      (poll.resources?.roleLimits ?? []).map((one) => ({ ...one, name })),
    )
    .filter(({ role, name }) => role !== poolRole || name === cluster.registry.master)
    .filter(({ used, limit }) => used >= crowdedShare * limit)
    .toSorted((a, b) => b.used - a.used);
  return reached
    .filter((one) => one === reached.find(({ role }) => role === one.role))
    .map(({ role, name, used, limit }) => {
      const whose =
        role === poolRole ? "the pools cannot look up their clients' passwords" : 'the workers are refused';
      const text = `the role ${oneLine(role)} has ${used} sessions on ${name}, and a CONNECTION LIMIT of ${limit}: at that limit, ${whose}`;
      const fix = `as a superuser, on the master: ALTER ROLE ${pg.escapeIdentifier(oneLine(role))} CONNECTION LIMIT -1`;
      return { ...findingOf(roleLimit, null, text, fix), subject: oneLine(role) };
    });
}

/** A pool whose server logins are refused passes the error on, or lets its client wait. */
export function isOfFullMaster(cluster: ClusterPoll, { kind, detail }: PoolFault): boolean {
  const isSymptom = refusedAsFull.test(detail) || (kind === 'path' && /time|no answer|login/i.test(detail));
  return (
    isSymptom &&
    connectionUseFindings(cluster).some(
      ({ node, subject }) => node === cluster.registry.master || subject === poolRole,
    )
  );
}
