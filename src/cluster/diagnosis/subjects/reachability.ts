/** Servers that this host, or another node, cannot reach. Pure. */

import { keywordOf } from '../../../core/formats/conninfo.js';
import type { Voter } from '../../../core/model/types.js';
import { isUnmetDemand } from '../../../postgres/client/authentication.js';
import { parseTarget } from '../../../postgres/client/connect.js';
import { type Failure, speaksProtocol } from '../../../postgres/client/failure.js';
import { changedPasswordFix } from '../../../text/password-advice.js';
import { endShutdownFix } from '../../../text/shutdown-advice.js';
import { failureText } from '../../connection/failure-text.js';
import { deniedPrivileges, grantAdvice } from '../../connection/grant-advice.js';
import { rejectsWorkersPassword } from '../../connection/session.js';
import {
  type ClusterPoll,
  masterHealthOf,
  masterOf,
  nodeOf,
  workerStateOf,
} from '../../polls/cluster-poll.js';
import type { Reach } from '../../polls/server-facts.js';
import type { Finding } from '../finding.js';
import { about, condition, nodeFinding, problemOf } from '../finding.js';
import { setAddressAdvice } from '../new-address-advice.js';
import { hostConditionsOf, listenFailureOf, startFailureOf } from './hosts.js';
import { isOverloaded } from './load.js';
import { overflowAdvice } from './master-health.js';

export const unreachable = condition('unreachable', 'problem', 'reachability', 'polled');
/** All other nodes reach the server, so only this host is affected. */
const unreachableFromHere = condition('unreachable-from-here', 'warning', 'reachability', 'polled');
const full = condition('full', 'warning', 'reachability', 'polled');

export function reachabilityFindings(cluster: ClusterPoll, reach: readonly Reach[]): readonly Finding[] {
  const silent = cluster.nodes.flatMap(({ voter, poll }) => {
    // On its own host, such a server answers through its socket.
    const closed =
      poll.kind === 'silent' || voter.name === cluster.asked ? listenFailureOf(cluster, voter) : null;
    if (closed !== null) return [nodeFinding(unreachable, voter.name, closed.text, closed.fix)];
    return poll.kind === 'silent' ? [silentFinding(cluster, voter, poll.failure, reach)] : [];
  });
  const found = [...silent, ...fullFindings(cluster)];
  const lost = reach.filter(({ reached, to }) => !reached && !found.some(({ node }) => node === to));
  if (reach.length > 0 && found.length + lost.length === 0)
    return [about('ok', null, 'reachability', 'every node can connect to every other node')];
  return [...found, ...lost.map(oneWayFinding)];
}

const freeConnections = "end some sessions there, and keep the clients' connections below max_connections";

/** The test from node to node needs an ordinary connection. */
function fullFindings({ nodes }: ClusterPoll): readonly Finding[] {
  const text = 'has no free connection, so it is unknown whether the other servers reach it';
  return nodes
    .filter(({ poll }) => poll.kind === 'answered' && poll.isFull === true)
    .map(({ voter }) => nodeFinding(full, voter.name, text, freeConnections));
}

function silentFinding(
  cluster: ClusterPoll,
  voter: Voter,
  failure: Failure,
  reach: readonly Reach[],
): Finding {
  const { name } = voter;
  // The workers use the same role, so it does not help that other nodes reach the server.
  if (failure.kind === 'privilege')
    return nodeFinding(
      unreachable,
      name,
      `runs, but refuses the workers' role: ${failure.message}`,
      grantFix(cluster, voter, failure),
    );
  if (failure.kind === 'too-many-connections')
    return nodeFinding(
      full,
      name,
      'runs, but has no free connection, so its state is unknown',
      freeConnections,
    );
  const failedStart = startFailureOf(cluster, name);
  if (failedStart !== null) return nodeFinding(unreachable, name, failedStart.text, failedStart.fix);
  const asked = reach.filter(({ to }) => to === name);
  const failed = asked.filter(({ reached }) => !reached);
  const names = (list: readonly Reach[]): string => list.map(({ from }) => from).join(', ');
  if (asked.length > 0 && failed.length === 0) {
    const text = `cannot be reached from here (${failureText(failure)}), but ${names(asked)} can`;
    return nodeFinding(unreachableFromHere, name, text, `also run pgkeeper check on the host of ${name}`);
  }
  const nor = failed.length === 0 ? '' : `, nor from ${names(failed)}`;
  return nodeFinding(
    unreachable,
    name,
    `cannot be reached from here${nor}: ${failureText(failure)}`,
    fixFor(cluster, name) ?? fixOf(cluster, voter, failure),
  );
}

function grantFix(cluster: ClusterPoll, { kind, conninfo }: Voter, { message }: Failure): string {
  const isWitness = kind === 'witness';
  const master = isWitness ? undefined : nodeOf(cluster, cluster.registry.master)?.voter.conninfo;
  const target = parseTarget(conninfo);
  const grantee = { ...target, port: Number(keywordOf(master ?? '', 'port') || target.port), isWitness };
  return grantAdvice(grantee, deniedPrivileges(grantee.database, message)).join('\n');
}

/** Null unless the node's worker shows why its server is down. */
function fixFor(cluster: ClusterPoll, name: string): string | null {
  if (hostConditionsOf(cluster, name).includes('stopped')) return 'start its systemd unit';
  if (isOverloaded(cluster, name)) return 'it runs, but is overloaded';
  if (workerStateOf(cluster, name)?.name !== 'rejoining') return null;
  return 'do not start it: its worker rewinds or copies it from the master, and starts it afterwards';
}

export const lookupFix =
  "repair the name servers of /etc/resolv.conf, or put the nodes' names into /etc/hosts";

function fixOf(cluster: ClusterPoll, { kind, conninfo }: Voter, failure: Failure): string {
  if (failure.stage === 'lookup')
    return `the name lookup fails, so that server may well run: ${lookupFix}. If it has moved, ${setAddressAdvice}; a stopped container has no name`;
  if (isUnmetDemand(failure.message))
    return `undo any change of its TLS or its pg_hba.conf. If another machine has that address now, ${setAddressAdvice}`;
  if (kind === 'node' && rejectsWorkersPassword(conninfo, failure))
    return `${changedPasswordFix}${masterOf(cluster) === null ? `. After a change of addresses, ${setAddressAdvice}` : ''}`;
  if (failure.kind === 'auth' && masterOf(cluster) === null)
    return `a server runs there, but rejects the login: correct the password file, or pg_hba.conf there; after a change of addresses, ${setAddressAdvice}`;
  if (failure.kind === 'auth')
    return `that server runs, but rejects the login: correct its conninfo in pgkeeper.${kind}_info (docs/change-password.md), or pg_hba.conf there`;
  if (failure.kind === 'shutting-down') return endShutdownFix;
  // The message may be a translation that is not recognised.
  if (failure.kind === 'starting-up') return startingFix(cluster);
  return speaksProtocol(failure.kind)
    ? 'that server runs, but did not accept the connection; if this continues, read its PostgreSQL log'
    : `start that server, or if it has moved, ${setAddressAdvice}`;
}

function startingFix(cluster: ClusterPoll): string {
  const overflow = masterHealthOf(cluster)?.overflow ?? null;
  if (overflow === null)
    return 'that server is starting or shutting down; if this continues, read its PostgreSQL log';
  const { text, fix } = overflowAdvice(overflow);
  return `do not restart it, because ${text}; ${fix}`;
}

function oneWayFinding({ from, to, problem }: Reach): Finding {
  return problemOf(
    'none',
    from,
    'reachability',
    `does not reach ${to} with the conninfo registered for ${to}${problem === null ? '' : ` (${problem})`}`,
    `on the host of ${from}: make psql work with that conninfo, as the user who runs PostgreSQL`,
  );
}
