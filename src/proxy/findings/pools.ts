/** Pools that clients cannot use. Pure. */

import pg from 'pg';
import {
  type Advice,
  condition,
  type Finding,
  findingOf,
  problemOf,
} from '../../cluster/diagnosis/finding.js';
import { isOfFullMaster } from '../../cluster/diagnosis/subjects/connections.js';
import { answered, type ClusterPoll, masterOf, nodeOf } from '../../cluster/polls/cluster-poll.js';
import type { PoolFault } from '../../postgres/reports/worker-report.js';
import type { Platform } from '../../text/platform-advice.js';
import { consoleLine, poolFixFor, poolPathText, refusedByFullPool } from '../../text/proxy-advice.js';
import { lostPools, silentPoolFindings } from './missing-pools.js';

/** `check` is left out, because it probes the pools itself. */
const poolFails = condition('pool-fails', 'warning', 'pgbouncer', 'none', ['status']);

/** For a pool or a database that was paused or disabled on the console, whose password no operator knows. */
function undoFix({ address, detail }: PoolFault): string | null {
  const [, database, verb] =
    /^(?:its database (.+)|it) is (?:paused|disabled).*; (RESUME|ENABLE) it/.exec(detail) ?? [];
  if (verb === undefined) return null;
  const command = database === undefined ? verb : `${verb} ${pg.escapeIdentifier(database)}`;
  return `unless a switchover is under way, run this on a node as the user postgres:\n${consoleLine(address, command)}`;
}

/** `node` is on a pool's host. Returns it if that host is silent. A host that refuses connections is running. */
export function nodeOnSilentHost(cluster: ClusterPoll, node: string | null): string | null {
  const poll = nodeOf(cluster, node)?.poll;
  return poll?.kind === 'silent' && ['timeout', 'unreachable'].includes(poll.failure.kind) ? node : null;
}

/** `silentNode` is the result of `nodeOnSilentHost`. */
export function poolAdvice(
  fault: PoolFault,
  master: string | null,
  platform: Platform,
  silentNode: string | null = null,
): Advice {
  const { address, kind, isOwn, detail } = fault;
  const undo = isOwn ? undoFix(fault) : null;
  if (kind === 'path') {
    const fix = undo ?? poolFixFor(detail, master, platform);
    return { text: poolPathText(address, detail), fix };
  }
  if (undo !== null) return { text: `PgBouncer ${address}: ${detail}`, fix: undo };
  if (kind === 'standby')
    return {
      text: `PgBouncer ${address} points at the standby ${detail} and not at the master, so every write through it fails`,
      fix: `run pg_keeper.after_command by hand on ${master}; a pool of pgkeeper proxy-config --pooler follows the master by itself`,
    };
  const onHosts = `run pgkeeper proxy-config --remove-pool ${address}`;
  const inContainers = 'take it out of --pools';
  const howInContainers =
    platform === 'run' && isOwn
      ? '. With Helm, lower pooler.replicas; in Compose, start the pool and then set POOLS=0'
      : '';
  const either = `${onHosts} (in containers, ${inContainers})`;
  const ofOwn = platform === 'run' ? inContainers : platform === 'unknown' ? either : onHosts;
  const remove = isOwn ? ofOwn : 'remove it from pg_keeper.pgbouncer';
  if (silentNode !== null && kind === 'console')
    return {
      text: `PgBouncer ${address}: ${detail}`,
      fix: `${silentNode} on the same host does not answer either, so bring that host back; until then a switchover would fail. Only if the pool is gone for good, ${remove}`,
    };
  const repair =
    kind === 'stopped' ? 'start' : platform === 'run' && isOwn ? 'fix' : 'a switchover would fail: fix';
  const isOnHost = isOwn && kind === 'stopped' && platform !== 'run';
  const onNewHost = isOnHost ? '. A new host needs: pgkeeper proxy-config --pooler --install' : '';
  return {
    text: `PgBouncer ${address}: ${detail}`,
    fix: `${repair} this PgBouncer, or ${remove}${onNewHost}${howInContainers}`,
  };
}

/**
 * For `check`. `faults` has its result for each registered pool, and `reported` what the master's worker has found.
 * A console may be paused for a switchover, or hidden from this host, so its fault counts only if that worker agrees.
 */
export function noPoolFindings(
  faults: readonly (PoolFault | null)[],
  reported: readonly PoolFault[],
): readonly Finding[] {
  const takesNoClients = (fault: PoolFault | null): boolean =>
    fault !== null &&
    (fault.kind !== 'console' || (fault.isOwn && reported.some(({ address }) => address === fault.address)));
  // Each node may name another PgBouncer of the user's, so such a list does not show all pools.
  if (!faults.some((fault) => fault?.isOwn) || !faults.every(takesNoClients)) return [];
  const areAllFull = faults.every((fault) => refusedByFullPool.test(fault?.detail ?? ''));
  const text = areAllFull
    ? 'every pool is full, so applications that use the pools cannot open further connections'
    : 'no pool accepts clients, so applications that use the pools cannot connect';
  const fix = `${areAllFull ? 'make room in' : 'repair'} at least one pool; the warning about each pool has its fix`;
  return [problemOf('none', null, 'pgbouncer', text, fix)];
}

/** What the master's worker has found, and what a former master has found in other pools. */
function probedFaults(cluster: ClusterPoll): readonly PoolFault[] {
  const polls = new Set([masterOf(cluster), ...cluster.nodes.map(answered)]);
  const all = [...polls].flatMap((poll) => poll?.logins?.poolFaults ?? []);
  return all.filter((fault, at) => all.findIndex(({ address }) => address === fault.address) === at);
}

/** What the workers have found, and in containers the nodes' supervisors. */
export function reportedPoolFaults(cluster: ClusterPoll): readonly PoolFault[] {
  const lost = lostPools(cluster).map(({ fault }) => fault);
  const probed = probedFaults(cluster).filter((fault) => !isOfFullMaster(cluster, fault));
  return [...probed.filter(({ address }) => !lost.some((one) => one.address === address)), ...lost];
}

export function poolFindings(cluster: ClusterPoll): readonly Finding[] {
  const lost = lostPools(cluster).map(({ fault }) => fault.address);
  const findings = reportedPoolFaults(cluster).map((fault) => {
    const { text, fix } = poolAdvice(
      fault,
      cluster.registry.master,
      lost.includes(fault.address) ? 'run' : 'unknown',
      nodeOnSilentHost(cluster, fault.node ?? null),
    );
    return { ...findingOf(poolFails, fault.node ?? null, text, fix), subject: fault.address };
  });
  return [...findings, ...silentPoolFindings(cluster)];
}
