/** Plans a restart: chooses the nodes, orders them, and refuses if any step could not be carried out. */

import { isInMaintenance, pauseOf, priorityOf } from '../../../core/model/plan.js';
import { replicaNamed } from '../../../core/model/replicas.js';
import { type LostLines, readLostLines } from '../../../settings/lost-lines/on-server.js';
import { CommandFailure, exitCodes, wrongUsage } from '../../../terminal/exit-codes.js';
import { Refusals } from '../../../terminal/refusals.js';
import { unknownNode } from '../../../terminal/unknown-node.js';
import type { Session } from '../../connection/session.js';
import { warningText } from '../../diagnosis/finding.js';
import type { Loss } from '../../diagnosis/moves/loss.js';
import { lossesOf } from '../../diagnosis/moves/losses.js';
import {
  commitsWaitFor,
  isLastOfOtherZones,
  majorityProblem,
  masterProblem,
  observationOf,
  restartProblem,
  standbyProblem,
} from '../../diagnosis/moves/readiness.js';
import { avoidedTargets, predictSwitchover } from '../../diagnosis/moves/switchover.js';
import { isReplaced } from '../../diagnosis/subjects/hosts.js';
import { answered, type ClusterPoll, syncOf } from '../../polls/cluster-poll.js';
import { loginOnMaster } from '../../polls/master-login.js';
import { pollMoveFacts } from '../../polls/move-facts.js';
import { notOnStandby } from '../../polls/on-master.js';
import { needsTwoZones } from '../../polls/zones.js';
import { nextStartOf, reportNextStart } from '../next-start.js';
import { answerWithinMs, Nodes } from '../node-sessions.js';
import { type Configuration, readConfiguration } from '../pending-configuration.js';
import { isOnlyCutOff, pollAfterProxyChange } from '../proxy-change.js';
import { pollSettled } from '../settled-poll.js';
import { lostLinesRefusal, lostLineWarnings } from './lost-lines.js';
import { type NodeFacts, restartOrder, type Step } from './order.js';
import { overflowProblem } from './overflow.js';
import { refuseLowReplicas } from './replicas.js';

export interface Selection {
  /** Null selects all nodes. */
  readonly node: string | null;
  readonly onlyPending: boolean;
  /** The master restarts without a switchover. */
  readonly inPlace: boolean;
  /** The master switches over even if that loses unlogged tables or slots. */
  readonly acceptDataLoss: boolean;
}

export interface Plan {
  readonly master: string;
  readonly steps: readonly Step[];
  readonly skipped: readonly { readonly node: string; readonly why: string }[];
  readonly warnings: readonly string[];
  readonly acceptDataLoss: boolean;
  /** Of each running node. */
  readonly configurations: ReadonlyMap<string, Configuration>;
  /** The nodes whose program was replaced on disk. */
  readonly replaced: readonly string[];
  readonly nodes: Nodes;
}

const refused = (message: string, ...hints: readonly string[]) =>
  new CommandFailure(exitCodes.refused, message, hints);

/** `session` leads to the master, if there is one. */
export async function planRestart(session: Session, selection: Selection): Promise<Plan> {
  const mayMove = (one: ClusterPoll): boolean =>
    !selection.inPlace && (selection.node ?? one.registry.master) === one.registry.master;
  const cluster = await pollAfterProxyChange(
    () => pollSettled(session),
    (one) => mayMove(one) && isOnlyCutOff(one, null),
  );
  const master = cluster?.registry.master ?? null;
  if (cluster === null || master === null)
    throw refused('no node is registered', 'On the master: pgkeeper add-node NAME CONNINFO');
  const wanted = wantedNodes(cluster, selection.node);
  if (observationOf(cluster, master)?.inRecovery !== false) throw notOnStandby(cluster, 'restart');
  if (cluster.asked !== master)
    throw refused(`the connected server is not the registered master, ${master}`, 'See pgkeeper status.');
  const problem = masterProblem(cluster, master);
  if (problem !== null) throw refused(problem, 'See pgkeeper status.');

  const { nodes, configurations, lostLines } = await visitNodes(session, cluster);
  const skipped = wanted.flatMap((node) => {
    if (isInMaintenance(cluster.registry, node)) return [{ node, why: 'it is in maintenance' }];
    const isCurrent =
      selection.onlyPending && configurations.get(node)?.pending.length === 0 && !isReplaced(cluster, node);
    return isCurrent ? [{ node, why: 'no setting waits for a restart' }] : [];
  });
  const selected = wanted.filter((name) => !skipped.some(({ node }) => node === name));
  const lost = selected.map((name) => [name, lostLines.get(name) ?? null] as const);
  const refusal = lostLinesRefusal(lost);
  if (refusal !== null) throw refusal;
  refuseUnfitNodes(cluster, selected, configurations);
  const { inPlace, acceptDataLoss } = selection;
  const usual = orderOf(cluster, selected, configurations, inPlace ? 'you asked for that' : undefined);
  const { losses, risk } = await lossesIn(cluster, usual);
  const keepsData = risk !== null && !acceptDataLoss;
  const steps = keepsData ? orderOf(cluster, selected, configurations, risk) : usual;
  if (selected.includes(master)) await refuseLowReplicas(cluster, configurations.get(master)?.next ?? {});
  const ofStarts = await refuseUnfitSteps(cluster, steps, nodes);
  const replaced = selected.filter((name) => isReplaced(cluster, name));
  const stopsStandby = steps.some(({ action }) => action === 'restart-standby');
  const overflow = stopsStandby ? await overflowProblem(nodes, cluster) : null;
  const warnings = [
    ...lostLineWarnings(lost),
    ...ofStarts,
    ...(overflow === null ? [] : [`the restart waits, because ${overflow}`]),
    ...warningsOf(cluster, steps),
    ...(keepsData ? [] : losses.map(warningText)),
  ];
  return { master, steps, skipped, warnings, acceptDataLoss, configurations, replaced, nodes };
}

function wantedNodes({ registry }: ClusterPoll, node: string | null): readonly string[] {
  const names = registry.nodes.filter(({ kind }) => kind === 'node').map(({ name }) => name);
  if (node === null) return names;
  if (registry.nodes.some(({ name, kind }) => name === node && kind === 'witness'))
    throw wrongUsage(`${node} is a witness, and has no worker that could restart it`, [
      'Restart it on its host, while all nodes are up.',
    ]);
  if (replicaNamed(registry, node) !== undefined)
    throw wrongUsage(`${node} is a replica, and this command restarts only nodes`, [
      'Restart its server on its host, at any time. The cluster does not depend on it.',
    ]);
  if (!names.includes(node)) throw unknownNode(registry, node);
  if (isInMaintenance(registry, node))
    throw refused(
      `${node} is in maintenance, so its worker leaves its server alone`,
      `Restart it on its host, or first run: pgkeeper maintenance ${node} off`,
    );
  return [node];
}

async function visitNodes(
  session: Session,
  cluster: ClusterPoll,
): Promise<
  Pick<Plan, 'nodes' | 'configurations'> & { readonly lostLines: ReadonlyMap<string, LostLines | null> }
> {
  const lostLines = new Map<string, LostLines | null>();
  const conninfos = new Map<string, string>();
  const configurations = new Map<string, Configuration>();
  for (const node of cluster.nodes) {
    const { name, kind, conninfo } = node.voter;
    if (kind !== 'node' || answered(node) === null) continue;
    const there = name === cluster.asked ? session : await loginOnMaster(session, conninfo);
    try {
      conninfos.set(name, there.conninfo);
      configurations.set(name, await readConfiguration(there.client));
      lostLines.set(name, await readLostLines(there.client, name));
    } finally {
      if (there !== session) await there.client.end().catch(() => undefined);
    }
  }
  return { nodes: new Nodes(conninfos), configurations, lostLines };
}

function refuseUnfitNodes(
  cluster: ClusterPoll,
  selected: readonly string[],
  configurations: Plan['configurations'],
): void {
  const refusals = new Refusals();
  for (const name of selected) {
    const problem = name === cluster.registry.master ? null : restartProblem(cluster, name);
    if (problem !== null)
      refusals.add(
        refused(problem, `Fix that first, or leave the node out: pgkeeper maintenance ${name} on`),
      );
    for (const error of configurations.get(name)?.errors ?? [])
      refusals.add(refused(`${name} would not start again: ${error}`));
  }
  refusals.complete({}, 'the restart');
  for (const name of selected) {
    const problem = majorityProblem(cluster, name);
    if (problem !== null)
      throw refused(
        problem,
        'pgkeeper status shows the votes. A server votes once it has been up for lease_ttl.',
      );
  }
}

function orderOf(
  cluster: ClusterPoll,
  selected: readonly string[],
  configurations: Plan['configurations'],
  staysBecause: string | undefined,
): readonly Step[] {
  const { registry } = cluster;
  const priority = (name: string) => priorityOf(registry, name, observationOf(cluster, name)?.priority ?? 0);
  const isSync = (name: string) => Number(registry.syncMembers.includes(name));
  const facts = [...configurations].map(
    ([name, { now, next, lacksPlpgsql }]): NodeFacts => ({
      name,
      lacksPlpgsql,
      staysBecause,
      now,
      next,
      isSelected: selected.includes(name),
      isCandidate: priority(name) > 0 && !isInMaintenance(registry, name),
    }),
  );
  // Rank as a switchover does, but prefer a standby that works. The sort is stable, so seqno breaks a tie.
  const works = (name: string) => Number(standbyProblem(cluster, name) === null);
  const unproxied = avoidedTargets(cluster);
  const isProxied = (name: string): number => Number(!unproxied.includes(name));
  const standbys = facts
    .filter(({ name }) => name !== registry.master)
    .sort(
      ({ name: a }, { name: b }) =>
        works(b) - works(a) ||
        isProxied(b) - isProxied(a) ||
        isSync(b) - isSync(a) ||
        priority(b) - priority(a),
    );
  return facts
    .filter(({ name }) => name === registry.master)
    .flatMap((master) => restartOrder(master, standbys));
}

/** Returns the workers' warnings about the next start. */
async function refuseUnfitSteps(
  cluster: ClusterPoll,
  steps: readonly Step[],
  nodes: Nodes,
): Promise<readonly string[]> {
  const refusals = new Refusals();
  const check = async (step: Step) => {
    if (step.action === 'switchover') {
      const hints = isOnlyCutOff(cluster, step.target)
        ? ['To restart the master without a switchover, add --in-place.']
        : [];
      for (const { ok, text } of predictSwitchover(cluster, step.target).checks)
        if (!ok) refusals.add(refused(`no switchover to ${step.target} is possible: ${text}`, ...hints));
    }
    const answer = await nodes.probe(step.node);
    // A switchover works without an answer.
    if (answer === null ? step.action === 'switchover' : answer.verdict === 'ready')
      return reportNextStart(nextStartOf(step.node, answer));
    if (answer === null)
      refusals.add(
        refused(
          `the worker of ${step.node} did not answer a restart request within ${answerWithinMs / 1000} s`,
          'Start that worker. If it runs, see its log.',
        ),
      );
    else refusals.add(refused(`${step.node} refuses: ${answer.detail}`));
    return [];
  };
  const warnings = await Promise.all(steps.map(check));
  refusals.complete({}, 'the restart');
  return warnings.flat();
}

function warningsOf(cluster: ClusterPoll, steps: readonly Step[]): readonly string[] {
  const { registry } = cluster;
  if (steps.length === 0) return [];
  const waits = steps.filter(
    ({ action, node }) => action === 'restart-standby' && commitsWaitFor(cluster, node),
  );
  return [
    ...waits.map(
      ({ node }) =>
        `commits wait while ${node} restarts: ${isLastOfOtherZones(cluster, node) && needsTwoZones(cluster, registry.master) ? 'zone_mode is strict, and no other standby streams in another zone' : 'too few other synchronous standbys stream'}`,
    ),
    ...steps
      .filter(
        (step) =>
          step.action === 'restart-standby' &&
          !waits.includes(step) &&
          isLastOfOtherZones(cluster, step.node),
      )
      .map(
        ({ node }) =>
          `commits are in one zone while ${node} restarts, so the loss of that zone would lose them`,
      ),
    ...(syncOf(registry) === 'degraded' ? ['synchronous replication is degraded'] : []),
    ...(pauseOf(registry) === null ? [] : ['the cluster is paused: no node takes over if the master fails']),
  ];
}

/**
 * What the switchover among `steps` would lose. `risk` says why a restart in place is safer. An empty unlogged table
 * counts too, because it may have rows by the time of that step.
 */
async function lossesIn(
  cluster: ClusterPoll,
  steps: readonly Step[],
): Promise<{ readonly losses: readonly Loss[]; readonly risk: string | null }> {
  const move = steps.find((step) => step.action === 'switchover');
  if (move === undefined) return { losses: [], risk: null };
  const facts = await pollMoveFacts(cluster);
  const losses = lossesOf(facts, move.target);
  const closed = facts.contents?.unread.find(({ cause }) => cause === 'denied');
  const doubt =
    closed &&
    `database "${closed.name}" may have unlogged tables, and refuses the login that would show them`;
  return { losses, risk: losses.find(({ outlook }) => outlook !== 'curable')?.sentence ?? doubt ?? null };
}
