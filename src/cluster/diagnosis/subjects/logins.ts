/** Logins that the workers could not repeat, listeners that they could not open, and logins that will stop working at a known date. Pure. */

import { keywordOf } from '../../../core/formats/conninfo.js';
import {
  type EndDate,
  endDateKey,
  endDateText,
  endsSoon,
  firstOfEach,
} from '../../../postgres/client/end-dates.js';
import { socketFix, socketProblem } from '../../../postgres/reports/lost-socket.js';
import { groupFailures, type LoginFailure, loginName } from '../../../postgres/reports/worker-report.js';
import type { FailoverEffect } from '../../../text/failover-effect.js';
import {
  changedPasswordFix,
  isMissingPassword,
  isWrongPassword,
  missingPasswordFix,
} from '../../../text/password-advice.js';
import { answered, type ClusterPoll, type NodePoll } from '../../polls/cluster-poll.js';
import type { SeenEndDates } from '../../polls/login-poll.js';
import { type Condition, condition, type Finding, findingOf, nodeFinding } from '../finding.js';
import { lookupFix } from './reachability.js';

/** An election needs a new replication connection. It may do with the other sessions that are open. */
const effects: Readonly<Record<LoginFailure['login'], Record<'rejected' | 'failed', FailoverEffect>>> = {
  replication: { rejected: 'following', failed: 'maybe-following' },
  worker: { rejected: 'maybe-upstream', failed: 'none' },
  local: { rejected: 'maybe-clients', failed: 'none' },
};
const loginFails = ({ login }: LoginFailure): Condition =>
  condition('login-fails', 'problem', 'login', effects[login].rejected, ['status', 'check', 'explain']);
/** Load may be the cause, or only a replica is affected. */
const loginInDoubt = ({ login }: LoginFailure): Condition =>
  condition('login-in-doubt', 'warning', 'login', effects[login].failed);
const listenerClosed = condition('listener-closed', 'warning', 'listener', 'none');
const slowLookup = condition('slow-lookup', 'warning', 'name-lookup', 'none');
const socketLost = condition('socket-lost', 'warning', 'socket', 'none');
const expiresSoon = condition('expires-soon', 'warning', 'expiry', 'none');

export function loginFindings(cluster: ClusterPoll, seen: SeenEndDates, now: number): readonly Finding[] {
  return [
    ...cluster.nodes.flatMap((node) => failureFindings(node, true)),
    ...(cluster.replicas ?? []).flatMap((replica) => failureFindings(replica, false)),
    ...[...cluster.nodes, ...(cluster.replicas ?? [])].flatMap(listenerFindings),
    ...cluster.nodes.flatMap((node) => socketFindings(node, `run pgkeeper restart ${node.voter.name}`)),
    ...(cluster.replicas ?? []).flatMap((replica) =>
      socketFindings(replica, 'restart its server on its host'),
    ),
    ...cluster.nodes.flatMap(lookupFindings),
    ...expiryFindings(cluster, seen, now),
  ];
}

function socketFindings(node: NodePoll, restart: string): readonly Finding[] {
  const lost = answered(node)?.logins?.lostSocket;
  if (lost === undefined) return [];
  const text = `runs, but ${socketProblem(lost)}, so programs on its host can connect only over TCP`;
  return [nodeFinding(socketLost, node.voter.name, text, socketFix(lost, restart))];
}

function lookupFindings(node: NodePoll): readonly Finding[] {
  const found = answered(node)?.logins?.slowLookup;
  if (found === undefined) return [];
  const text = `takes ${Math.round(found.ms / 1000)} s for the name lookup of ${found.host}, and a failover waits for several lookups`;
  return [nodeFinding(slowLookup, node.voter.name, text, lookupFix)];
}

function listenerFindings(node: NodePoll): readonly Finding[] {
  const error = answered(node)?.logins?.listenerError;
  if (!error) return [];
  const text = `answers no role check, so a proxy may take another program's answers for its own: ${error}`;
  const fix =
    'stop the program that has the port, or correct pg_keeper.http_listen or the file that the error names';
  return [nodeFinding(listenerClosed, node.voter.name, text, fix)];
}

function failureFindings(node: NodePoll, isVoter: boolean): readonly Finding[] {
  const { name, conninfo } = node.voter;
  const passfile = keywordOf(conninfo, 'passfile');
  return groupFailures(answered(node)?.logins?.failures ?? []).map((one) => {
    const effect = isVoter ? 'a failover may fail' : 'it may not follow the next master';
    const text = `cannot open ${loginName({ ...one, server: one.servers.join(', ') })}, so ${effect}: ${one.error}`;
    const kind = isVoter && one.isRejected ? loginFails(one) : loginInDoubt(one);
    return { ...nodeFinding(kind, name, text, fixOf(name, one, passfile)), peers: one.servers };
  });
}

function fixOf(
  name: string,
  { login, isRejected, error }: LoginFailure,
  passfile: string | undefined,
): string {
  if (passfile !== undefined && isWrongPassword(error)) return changedPasswordFix;
  if (passfile !== undefined && isMissingPassword(error)) return missingPasswordFix(name, passfile);
  // psql would send the password.
  if (/(require_auth|channel_binding)=\S+ is not met/.test(error))
    return 'do not log in there before you know that the address still belongs to your server; then see docs/password-safety.md';
  const conninfo = {
    local: "its worker's conninfo",
    worker: 'the registered conninfo',
    replication: 'the user of primary_conninfo',
  };
  return isRejected
    ? `correct what the error names, until psql works on the host of ${name} with ${conninfo[login]} (before psql 16, without its require_auth)`
    : 'look at the connection limits of the server and of the role, at the load, and at firewalls';
}

function expiryFindings(cluster: ClusterPoll, seen: SeenEndDates, now: number): readonly Finding[] {
  // What this command has read from a server is newer than a worker's report on it.
  const isOutdated = ({ kind, subject }: EndDate): boolean =>
    kind === 'server-certificate'
      ? seen.has(subject)
      : kind === 'password' && seen.has(cluster.registry.master ?? '');
  const reported = [...cluster.nodes, ...(cluster.replicas ?? [])].flatMap((node) =>
    (answered(node)?.logins?.endDates ?? [])
      .filter((one) => !isOutdated(one))
      .map((date) => ({ date, host: node.voter.name })),
  );
  const all = [...reported.map(({ date }) => date), ...[...seen.values()].flat()];
  return firstOfEach(all.filter((one) => endsSoon(one, now))).map((date) => {
    const hosts = reported.filter((one) => endDateKey(one.date) === endDateKey(date)).map(({ host }) => host);
    const place = hosts.length === 0 ? 'on this host' : `on the host of ${hosts.join(', ')}`;
    const node = date.kind === 'server-certificate' ? date.subject : null;
    return findingOf(expiresSoon, node, endDateText(date, now), renewalOf(date, place));
  });
}

function renewalOf({ kind }: EndDate, place: string): string {
  if (kind === 'password') return "as a superuser: ALTER ROLE ... VALID UNTIL a later time, or 'infinity'";
  if (kind === 'server-certificate')
    return 'renew what its ssl_cert_file and ssl_ca_file hold, and reload that server';
  if (kind === 'pool-certificate')
    return `${place}, run: pgkeeper proxy-config --install --tls-cert FILE --tls-key FILE`;
  return `renew that file ${place}, and reload the server there`;
}
