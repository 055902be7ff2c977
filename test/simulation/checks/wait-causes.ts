/** Names the wait that keeps a sound majority from taking writes at this moment. */
import type { ReasonCode } from '../../../src/core/model/reasons.js';
import { backoffMs } from '../../../src/core/own-server/rejoin.js';
import type { Cluster } from '../model/cluster.js';
import type { Host } from '../model/host.js';
import type { Majority } from './possible-master.js';

const rewindOrCopy = 'a rewind or copy runs';
const startupGrace = 'every node that may lead has just started (startup_grace)';
const failedStart = 'the delay after a failed start';
const youngVoter = 'a restarted voter is younger than lease_ttl';

/** The waits that L4 excuses. docs/internals/testing.md gives the reasons. */
export const excusedCauses: ReadonlySet<string> = new Set([rewindOrCopy, startupGrace]);

/** L4 excuses one such delay after a fault. The start that follows it must succeed. */
export const isExcusedOnce = (cause: string, ms: number): boolean =>
  cause === failedStart && ms <= backoffMs(Number.POSITIVE_INFINITY);

/** The wait that begins with a decision. Other decisions are named by their reason code. */
const waitsAfter: Partial<Record<ReasonCode, string>> = {
  'rejoin-failed': 'the delay after a failed rejoin',
  'server-start-failed': failedStart,
  'rejoin-waits': 'a rejoin waits for other voters',
  'election-waits': 'a candidate lets a better one go first',
  'votes-held': 'a candidate re-points the nodes, or waits for a lease to end',
  'votes-refused': 'another session holds the votes',
  promoted: 'a new epoch waits for a majority',
  'election-outwaits': 'a candidate waits for the old lease to end',
};

export function causeOfWait(
  cluster: Cluster,
  { servers, hosts, needed }: Majority,
  decisions: ReadonlyMap<Host, ReasonCode>,
): string {
  const { now } = cluster.world;
  const { leaseTtlMs, startupGraceMs } = cluster.topology.settings;
  const codeOf = (host: Host) => decisions.get(host);
  const named = (code: ReasonCode | undefined) =>
    (code && waitsAfter[code]) ?? `after ${code ?? 'no decision'}`;
  const master = hosts.find(({ server }) => server.writable);
  const running = servers.filter(({ life }) => life === 'up');
  const mature = running.filter(({ bornAt }) => now - bornAt >= leaseTtlMs);
  const isShort = mature.length < needed;
  const isCopied = (host: Host) => codeOf(host) === 'rejoin-started' || host.server.copiedUntil > now;
  if ((isShort || master !== undefined) && hosts.some(isCopied)) return rewindOrCopy;
  if (running.length < needed || (isShort && running.length < servers.length)) {
    const codes = hosts.filter(({ server }) => server.life !== 'up').map(codeOf);
    const failure = codes.find((code) => code === 'rejoin-failed' || code === 'server-start-failed');
    return failure === undefined ? 'a server is fenced and started' : named(failure);
  }
  if (isShort) return youngVoter;
  if (hosts.some((host) => codeOf(host) === 'rejoin-waits')) return named('rejoin-waits');
  if (master !== undefined) {
    const isLeading = /^master:(connected|async)$/.test(master.state);
    if (isLeading && master.server.waiters.length === 0) return 'the client has not written yet';
    if (isLeading) return 'the master waits for a synchronous standby (T)';
    if (!mature.includes(master.server)) return youngVoter;
    return (
      (codeOf(master) && waitsAfter[codeOf(master) as ReasonCode]) ??
      'the master waits for a majority to stream'
    );
  }
  const isElecting = (host: Host) => host.state === 'standby:electing' || host.state === 'standby:blocked';
  const voting = (host: Host) => servers.filter(({ locks }) => locks.get('app')?.owner === host.name).length;
  const [candidate] = hosts.filter(isElecting).sort((a, b) => voting(b) - voting(a));
  // Without sync, the other candidates also give the best one the time that the old lease may still run.
  const awaitsLease =
    cluster.row?.syncNeeded === 0 && candidate !== undefined && codeOf(candidate) === 'election-waits';
  if (awaitsLease) return named('election-outwaits');
  if (candidate !== undefined) return named(codeOf(candidate));
  if (hosts.some((host) => codeOf(host) === 'votes-refused')) return named('votes-refused');
  const isBooting = hosts.every(
    ({ server, settings }) => settings.priority === 0 || now - server.bornAt < startupGraceMs,
  );
  return isBooting ? startupGrace : 'the standbys wait for the master (T)';
}
