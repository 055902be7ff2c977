/**
 * Builds and reads the primary_conninfo of a standby. The value carries a ballot (ballot.ts), because it is
 * the only durable thing that a worker can write on a standby. A later election, whose majority overlaps this
 * one's, sees the ballot and chooses a higher epoch.
 */

import { keywordOf, parseConninfo, withKeywords } from '../formats/conninfo.js';
import { withRegisteredDemands } from '../formats/login-demands.js';
import { ballotTextOfDead } from '../history/ballot.js';
import type { Observation, Voter } from '../model/types.js';
import { replicationConninfo } from './replication-host.js';
import { addressOf, isAddressOf } from './suspicion.js';

/** The host in a conninfo that leads nowhere. */
export const noServer = '/pgkeeper-no-server';

/**
 * Combines the target's address, the node's name and the ballot with credentials. These are the node's own if
 * it has any, else those that the target once streamed with, else those in the registry.
 */
export function followConninfo(
  node: Voter,
  present: string,
  target: Voter,
  ballot: string,
  targetsOwn = '',
): string {
  const upstream = replicationConninfo(target);
  const address = addressOf(upstream);
  // This server's libpq may lack require_auth. withDemandsOf adds it where it is known.
  const base =
    [present, targetsOwn].find(tellsAnything) ?? withKeywords(target.conninfo, { require_auth: null });
  return withKeywords(base, {
    host: address?.host ?? '',
    port: String(address?.port ?? 5432),
    // The host name may not resolve on every node.
    hostaddr: keywordOf(upstream, 'hostaddr') ?? null,
    // Streaming ignores dbname. The slot sync worker of PostgreSQL 17 connects to that database.
    dbname: keywordOf(present, 'dbname') || target.database,
    target_session_attrs: null,
    ...changedPassword(base, target),
    application_name: node.name,
    fallback_application_name: ballot,
  });
}

/**
 * A standby that streams as the registered role takes its password from the registry, so that an operator
 * changes it in one place.
 */
function changedPassword(present: string, target: Voter): { readonly password?: string } {
  const password = keywordOf(target.conninfo, 'password');
  const before = keywordOf(present, 'password');
  const isSameRole = keywordOf(present, 'user') === keywordOf(target.conninfo, 'user');
  return isSameRole && before !== undefined && password !== undefined && before !== password
    ? { password }
    : {};
}

export function hasOldPassword({ primaryConninfo }: Observation, target: Voter): boolean {
  return changedPassword(primaryConninfo, target).password !== undefined;
}

/** `upstream` with what the registry demands of the server that `node` streams from. `seen` is a poll of that node. */
export function withDemandsOf(upstream: string, node: Voter, target: Voter, seen: Observation): string {
  return withRegisteredDemands(upstream, node.conninfo, target.conninfo, seen.knowsRequireAuth === true);
}

export function lacksDemands(seen: Observation, node: Voter, target: Voter): boolean {
  return withDemandsOf(seen.primaryConninfo, node, target, seen) !== seen.primaryConninfo;
}

/** False for a conninfo that leads nowhere and names no user: libpq would fall back to the system user. */
function tellsAnything(conninfo: string): boolean {
  if (conninfo.trim() === '') return false;
  return (
    addressOf(conninfo)?.host !== noServer ||
    ['user', 'service'].some((name) => keywordOf(conninfo, name) !== undefined)
  );
}

/**
 * A conninfo for a server that must stream from nobody: no server listens at its address. It keeps the ballot
 * readable. It also keeps the node's credentials, which nobody else may know.
 *
 * A candidate has this value when it is promoted. The ballot then identifies the promotion if no cluster
 * state records it. And if the server restarts as a standby before it is fenced, it does not stream from its
 * former source, which may have other WAL under the same timeline number.
 */
export function nowhereConninfo(node: Pick<Voter, 'name'>, present: string, ballot: string): string {
  return leadingNowhere(present, { application_name: node.name, fallback_application_name: ballot });
}

/**
 * The port in the conninfo of a standby that has left `master` because it was ahead of it. The port is
 * derived from the master's start time, so the mark holds for one run of that server, and any re-pointing
 * removes it. Nothing else reads the port of a conninfo that leads nowhere.
 */
export function aheadMark(master: Observation): number {
  return 10_000 + (Math.floor(master.startedAt) % 50_000);
}

export function wasAheadOf(standby: Observation, master: Observation): boolean {
  return followsNobody(standby) && addressOf(standby.primaryConninfo)?.port === aheadMark(master);
}

/** Marks a standby that was found to be a copy of another node. It is outside the range of `aheadMark`. */
const copyMark = 9999;

/** The mark lasts until the server is re-pointed. The master does that once the registry has its address. */
export function conninfoOfCopy(present: string): string {
  return leadingNowhere(present, { port: String(copyMark) });
}

export function isMarkedAsCopy(conninfo: string): boolean {
  return leadsNowhere(conninfo) && addressOf(conninfo)?.port === copyMark;
}

/** The conninfo of a fenced server: it follows nobody, and keeps its ballot if it has one. */
export function fencedConninfo(present: string): string {
  if (present.trim() === '') return '';
  return leadingNowhere(present, { fallback_application_name: ballotTextOfDead(present) });
}

function leadingNowhere(present: string, more: Readonly<Record<string, string | null>>): string {
  const isReadable = parseConninfo(present).kind === 'parsed';
  return withKeywords(isReadable ? present : '', { host: noServer, hostaddr: null, port: null, ...more });
}

export function followsNobody(observation: Observation): boolean {
  return leadsNowhere(observation.primaryConninfo);
}

export function leadsNowhere(conninfo: string): boolean {
  return addressOf(conninfo)?.host === noServer;
}

/**
 * True if the standby must stop streaming before it gets a new ballot. It may still receive an unrecorded
 * promotion from the election of its present ballot, and a new ballot would hide whose timeline that is. So
 * it first follows nobody under the old ballot, and is polled when its stream has ended.
 */
export function mustStopFirst(observation: Observation, epoch: number): boolean {
  return hasOpenBallot(observation, epoch) && !isStopped(observation);
}

/**
 * True if the ballot is for another epoch than `epoch`, and the node's cluster state does not show the
 * outcome.
 */
export function hasOpenBallot(observation: Observation, epoch: number): boolean {
  return observation.ballot > (observation.registry?.epoch ?? 0) && observation.ballot !== epoch;
}

/** True if the standby streams from nobody, and will not start by itself. */
export function isStopped(observation: Observation): boolean {
  return followsNobody(observation) && observation.walReceiver === null;
}

/** A conninfo that ends the stream and keeps the ballot. */
export function stoppedConninfo(node: Pick<Voter, 'name'>, present: string): string {
  return leadingNowhere(present, { application_name: node.name });
}

/** True if primary_conninfo leads to the target, at any of its addresses. */
export function isPointedAt(observation: Observation, target: Voter): boolean {
  const actual = addressOf(observation.primaryConninfo);
  return actual !== null && isAddressOf(target, actual) && observation.primaryConninfo.trim() !== '';
}

/** True if primary_conninfo names the host at which the target serves WAL now. */
export function usesReplicationHost(observation: Observation, target: Voter): boolean {
  return addressOf(observation.primaryConninfo)?.host === addressOf(replicationConninfo(target))?.host;
}
