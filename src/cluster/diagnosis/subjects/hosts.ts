/** What the workers report about their servers' programs and systemd units. Pure. */

import type { Voter } from '../../../core/model/types.js';
import { parseTarget } from '../../../postgres/client/connect.js';
import { type HostCondition, parseHostConditions } from '../../../postgres/reports/host-notices.js';
import type { FailoverEffect } from '../../../text/failover-effect.js';
import { howTo } from '../../../text/platform-advice.js';
import { answered, type ClusterPoll, masterOf } from '../../polls/cluster-poll.js';
import type { Advice, Condition } from '../finding.js';
import { condition, type Finding, findingOf } from '../finding.js';
import { setAddressAdvice } from '../new-address-advice.js';

export function hostConditionsOf(cluster: ClusterPoll, name: string): readonly HostCondition[] {
  const notices = [...cluster.nodes, ...(cluster.replicas ?? [])].flatMap(({ poll }) =>
    poll.kind === 'answered' ? (poll.hostNotices ?? []) : [],
  );
  return parseHostConditions(notices, name);
}

/** Null unless the worker of that server reports a failed start. `text` continues the server's name. */
export function startFailureOf(cluster: ClusterPoll, name: string): Advice | null {
  const failure = cluster.nodes
    .flatMap((node) => answered(node)?.startFailures ?? [])
    .find(({ node }) => node === name);
  if (failure === undefined) return null;
  const text = `does not start: ${failure.error}`;
  if (failure.isEmpty === true)
    return {
      text,
      fix: masterOf(cluster) === null ? 'it needs a master to copy; see pgkeeper explain' : failure.repair,
    };
  const repair = masterOf(cluster) === null ? '' : `. If its data are damaged, ${failure.repair}`;
  return {
    text,
    fix: `correct what the error names, and its worker starts it${repair}`,
  };
}

/** Null unless the worker reports that its server cannot be reached at its registered address. `text` continues the server's name. */
export function listenFailureOf(cluster: ClusterPoll, { name, conninfo }: Voter): Advice | null {
  const conditions = hostConditionsOf(cluster, name);
  if (!conditions.includes('no-address') && !conditions.includes('not-listening')) return null;
  const { host } = parseTarget(conninfo);
  const moved = `If it has moved, ${setAddressAdvice}`;
  return conditions.includes('no-address')
    ? {
        text: `runs, but its host lacks the registered address ${host}`,
        fix: `bring that address up, and its worker restarts a standby. ${moved}`,
      }
    : {
        text: `runs, but does not listen at its registered address ${host}`,
        fix: `on that host, listen_addresses must have ${host} or *. Its worker then restarts a standby once, or its log says why not; otherwise restart that server. ${moved}`,
      };
}

export function isReplaced(cluster: ClusterPoll, name: string): boolean {
  return hostConditionsOf(cluster, name).includes('replaced');
}

export function hostFindings(cluster: ClusterPoll): readonly Finding[] {
  const nodes = cluster.nodes.map(({ voter }) => ({ name: voter.name, isReplica: false }));
  const replicas = (cluster.replicas ?? []).map(({ voter }) => ({ name: voter.name, isReplica: true }));
  return [...nodes, ...replicas].flatMap(({ name, isReplica }) =>
    hostConditionsOf(cluster, name).flatMap((state) => hostFinding(state, name, isReplica) ?? []),
  );
}

function hostFinding(state: HostCondition, name: string, isReplica: boolean): Finding | null {
  const kind = (topic: string, failover: FailoverEffect): Condition =>
    condition(state, 'warning', topic, failover, ['status', 'check', 'explain']);
  switch (state) {
    case 'stopping':
    // reachability.ts reports these.
    case 'not-listening':
    case 'no-address':
      return null;
    case 'stopped':
      return findingOf(
        kind('unit', 'polled'),
        name,
        `root or the package manager has stopped the unit of ${name}, so its worker does not start the server`,
        `start the unit on that host, for example with ${howTo('start-server', 'systemd')}`,
      );
    case 'replaced':
      return findingOf(
        kind('program', 'maybe-election'),
        name,
        `${name} runs a PostgreSQL program that was replaced on disk: PL/pgSQL and the WAL receiver may not load, and then a failover fails`,
        isReplica ? 'restart its server on its host' : 'run pgkeeper restart --pending',
      );
    case 'outside':
      return findingOf(
        kind('unit', 'none'),
        name,
        `${name} runs outside its systemd unit: systemctl and apt do not reload or restart it`,
        `run pgkeeper install-units as root on that host, then ${isReplica ? 'stop and start the unit' : `pgkeeper restart ${name}`}`,
      );
  }
}
