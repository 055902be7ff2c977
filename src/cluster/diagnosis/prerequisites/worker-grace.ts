/** Whether a healthy master outlasts its worker or its lease, and what that would take. Pure. */
import { type PermitObstacle, permitObstacle } from '../../../core/lease/permit.js';
import { allServers } from '../../../core/links/links.js';
import type { PermitState } from '../../../core/model/permit.js';
import { pauseOf } from '../../../core/model/plan.js';
import type { Observation, Registry } from '../../../core/model/types.js';
import { autoNeeded, isAutoByDefault } from '../../../core/replication/sync-plan.js';
import { formatDuration } from '../../../text/duration.js';
import { renewProxies } from '../../../text/proxy-advice.js';
import { answeringNodes, type ClusterPoll, masterOf, settingsOfNode } from '../../polls/cluster-poll.js';
import { quorumOf } from '../../polls/quorum.js';
import { nodeNamesOf } from '../../polls/zones.js';
import { type Advice, about, condition, type Finding, faultAbout, findingOf } from '../finding.js';
import { validPermit } from '../subjects/master-lease.js';

const topic = 'worker_grace';
/** Such a cluster works as it always has, so this is no warning. */
export const graceAdvice = {
  ...condition('grace-advice', 'ok', topic, 'none', ['check']),
  isAdvice: true,
} as const;

const cannot = 'worker_grace cannot keep a master up without its lease';

export function workerGraceFindings(cluster: ClusterPoll): readonly Finding[] {
  const { registry } = cluster;
  if (nodeNamesOf(registry).length < 2 || masterOf(cluster) === null) return [];
  const nodes = answeringNodes(cluster);
  const obstacle = permitObstacle(registry, quorumOf(cluster, registry.master));
  const explain = (node: string | null, why: Advice | null): readonly Finding[] =>
    why === null ? [] : [findingOf(graceAdvice, node, `${cannot}: ${why.text}`, why.fix)];
  const ofModules = nodes.flatMap(({ voter, poll }) => explain(voter.name, moduleObstacle(poll.observation)));
  if (obstacle !== null) return [...ofModules, ...explain(null, clusterObstacle(obstacle, registry))];
  return ofModules.some(({ node }) => node === registry.master)
    ? ofModules
    : [...ofModules, ...permitFindings(cluster)];
}

/**
 * For a command that has changed the voters: why the master will have no permit once its worker has applied that.
 * Null also if it could have none anyway. `hasOwnNames`: the master's files set synchronous_standby_names.
 */
export function missingPermitText(cluster: ClusterPoll, hasOwnNames: boolean): string | null {
  const { registry } = cluster;
  const master = masterOf(cluster);
  const settings = master && settingsOfNode(master, registry.master ?? '').settings;
  const standbys = registry.nodes.filter(({ kind }) => kind === 'node').length - 1;
  if (!master || !settings?.workerGraceMs || standbys < 1 || moduleObstacle(master.observation) !== null)
    return null;
  const changed = { ...registry, voters: registry.nodes };
  const wished =
    (settings.autoSync ?? isAutoByDefault(registry)) && !hasOwnNames
      ? autoNeeded(changed, registry.master)
      : registry.syncWished;
  const result = { ...changed, syncWished: wished, syncNeeded: Math.min(wished, standbys) };
  const obstacle = permitObstacle(result, quorumOf(cluster, registry.master));
  if (obstacle === null || obstacle === 'sync-off') return null;
  const { text, fix } = clusterObstacle(obstacle, result);
  return `if the master's worker dies, another node takes over within seconds, even though the server is healthy. With these voters the master has no permit to go on alone: ${text}; ${fix}`;
}

function moduleObstacle({ gate }: Observation): Advice | null {
  if (gate === undefined) return { text: 'pg_keeper.so is not loaded', fix: 'load it: docs/gate.md' };
  if (gate.permit === undefined)
    return {
      text: 'the loaded pg_keeper.so is older than 0.7.0',
      fix: 'install that of this release, and run: pgkeeper restart',
    };
  return gate.state === 'off'
    ? { text: 'pg_keeper.gate is off', fix: 'pgkeeper set pg_keeper.gate=on' }
    : null;
}

function clusterObstacle(obstacle: PermitObstacle, registry: Registry): Advice {
  const voters = allServers(registry).size;
  switch (obstacle) {
    case 'sync-off':
      return {
        text: 'sync is off, so no standby confirms its commits',
        fix: 'turn synchronous replication on, as the line on sync says, or else choose a longer T',
      };
    case 'degraded':
      return {
        text: 'sync is degraded, so no standby confirms its commits',
        fix: 'bring back a synchronous standby',
      };
    case 'two-nodes':
      return {
        text: 'with quorum = survivor, each of the two nodes may be master alone',
        fix: 'pgkeeper set pg_keeper.quorum=auto',
      };
    case 'no-majority':
      return {
        text: `a commit is on ${registry.syncNeeded + 1} of ${voters} voters, which is no majority`,
        fix: `let ${Math.floor(voters / 2)} standbys confirm each commit, or use ${voters % 2 === 0 ? 'an odd number of' : 'fewer'} voters`,
      };
  }
}

/** The module of 0.7.0 shows `ready` also if its watcher has never started. */
function lacksWatcher(permit: PermitState | undefined): boolean {
  return permit?.state === 'no-watcher' || (permit?.state === 'ready' && permit.watcher === 0);
}

/** For a master whose settings, module and cluster state allow a permit. */
function permitFindings(cluster: ClusterPoll): readonly Finding[] {
  const { master: name } = cluster.registry;
  const master = masterOf(cluster);
  const settings = master && settingsOfNode(master, name ?? '').settings;
  // A paused master needs no permit.
  if (settings === null || pauseOf(cluster.registry) !== null) return [];
  if (settings.workerGraceMs === 0 && validPermit(cluster) === null) return [];
  if (lacksWatcher(master?.observation.gate?.permit)) {
    const fix =
      "if max_worker_processes is exhausted, raise it with pgkeeper set, and run: pgkeeper restart --pending. The server's log has any other cause";
    return [faultAbout(name, topic, `${cannot}: the watcher of its commit gate does not run`, fix)];
  }
  const permit = validPermit(cluster);
  if (permit === null) {
    const fix =
      'if this lasts, see that its worker is of this release, and that no flag or variable overrides worker_grace';
    return [findingOf(graceAdvice, name, `${cannot} yet: its worker has given no permit`, fix)];
  }
  const limit = formatDuration(permit.graceMs);
  if (
    permit.graceMs >= settings.workerGraceMs ||
    permit.graceMs > Math.ceil(settings.keepaliveTimeMs * settings.keepaliveCount)
  )
    return [
      about(
        'ok',
        name,
        topic,
        `stays master for ${limit} without its worker or its lease, and longer if no node could take over`,
      ),
    ];
  return [
    findingOf(
      graceAdvice,
      name,
      `without its worker it is replaced after T = ${limit} instead of worker_grace, because the clients' routing needs that worker`,
      `the cause is patroni_metrics, a role_command, or a proxy that does not ask /stepped-down (docs/clients.md). The worker's log names it. For such a proxy, ${renewProxies}. For keepalived, install the new keepalived.conf. A monitor can add ?permit=1`,
    ),
  ];
}
