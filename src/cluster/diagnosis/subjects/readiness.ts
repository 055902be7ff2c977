/** What the standbys' workers show of their readiness for an election. Pure. */

import {
  answeringNodes,
  type ClusterPoll,
  isSameNode,
  longestSilenceMs,
  masterOf,
  workerStateOf,
} from '../../polls/cluster-poll.js';
import type { Answered } from '../../polls/server-poll.js';
import { condition, type Finding, findingOf, nodeFinding } from '../finding.js';

/** The commands show these two as the reason of the forecast. */
const electionsFail = condition('elections-fail', 'problem', 'election', 'failover', []);
const noSession = condition('no-session', 'warning', 'reachability', 'maybe-upstream', []);

/** A worker or server that has just started gets this time to open its sessions. */
const startupMs = 10_000;

/** `known` has newer findings, which replace a worker's report on the same topic. */
export function readinessFindings(cluster: ClusterPoll, known: readonly Finding[]): readonly Finding[] {
  const isKnown = ({ node, topic }: Finding): boolean =>
    known.some((one) => one.node === node && one.topic === topic && one.failover !== 'none');
  return answeringNodes(cluster)
    .filter(({ poll }) => poll.observation.inRecovery)
    .flatMap(({ voter: { name }, poll }) => [
      ...reportedFindings(name, poll).filter((one) => !isKnown(one)),
      ...(masterOf(cluster) === null ? electionFindings(name, poll) : sessionFindings(cluster, name, poll)),
    ]);
}

function reportedFindings(name: string, { logins }: Answered): readonly Finding[] {
  return (logins?.faults ?? []).map(({ topic, failover, text, fix }) => ({
    ...findingOf(
      condition('not-ready', 'warning', topic, failover, ['status', 'check', 'explain']),
      name,
      text,
      fix,
    ),
    sentence: `${name}: ${text}`,
  }));
}

function electionFindings(name: string, { logins }: Answered): readonly Finding[] {
  const error = logins?.electionError;
  if (error === undefined) return [];
  return [
    findingOf(
      electionsFail,
      name,
      `the elections of ${name} keep failing (${error})`,
      `see the log of the worker of ${name}`,
    ),
  ];
}

/** A worker keeps a session on every voter. The master and this host may reach one that it does not. */
function sessionFindings(cluster: ClusterPoll, name: string, own: Answered): readonly Finding[] {
  const hasStarted = own.workers.some((one) => isSameNode(one, name) && (one.ageMs ?? 0) > startupMs);
  if (!hasStarted || workerStateOf(cluster, name)?.name !== 'standby:connected') return [];
  const { master, voters } = cluster.registry;
  const isMissingOn = ({ workers, neighbours, observation }: Answered): boolean =>
    observation.birthAgeMs > startupMs &&
    !workers.some((one) => isSameNode(one, name) && one.silentMs < longestSilenceMs(cluster)) &&
    !neighbours?.workers.some((one) => name.startsWith(one.name));
  const peers = cluster.nodes
    .filter(
      ({ voter }) => ![name, master].includes(voter.name) && voters.some((one) => one.name === voter.name),
    )
    .filter(({ poll }) => poll.kind === 'answered' && isMissingOn(poll))
    .map(({ voter }) => voter.name);
  if (peers.length === 0) return [];
  const text = `has no session on ${peers.join(', ')}, so it could not ask for that vote`;
  return [{ ...nodeFinding(noSession, name, text, 'pgkeeper check tests that connection'), peers }];
}
