/** What would block or delay an election now. Pure. */
import type { WorkerState } from '../../../text/worker-state.js';
import type { ClusterPoll } from '../../polls/cluster-poll.js';
import { answeringNodes, workerStateOf } from '../../polls/cluster-poll.js';
import type { Finding, View } from '../finding.js';
import { about, condition, findingOf, nodeFinding, problemOf } from '../finding.js';
import type { Forecast } from '../forecast/forecast.js';
import { missingCommitsText } from '../forecast/missing-commits.js';
import { neverPromoted } from '../forecast/never-promoted.js';
import type { Obstacle } from '../forecast/obstacles.js';
import { isOfReplay } from '../forecast/obstacles.js';
import { startupGraceFindings } from './startup-grace.js';

const topics: Readonly<Record<Obstacle['cause'], string>> = {
  'apply-delay': 'recovery_min_apply_delay',
  archive: 'restore_command',
  'recovery-conflict': 'replay',
  'replay-paused': 'replay',
  'vote-lock': 'votes',
  'other-history': 'state',
};

// `explain` and the verdict of `check` list the blockers of the forecast, so they need no finding for these three.
const lagLimit = condition('lag-limit', 'problem', 'failover', 'polled', ['status']);
const staleData = condition('stale-data', 'problem', 'failover', 'polled', ['status']);
const noCandidate = condition('no-candidate', 'problem', 'failover', 'polled', ['status']);
const lacksCommits = condition('lacks-commits', 'problem', 'history', 'polled', ['check', 'explain']);
const slowElection = condition('slow-election', 'warning', 'failover', 'none', ['explain']);

export function failoverFindings(cluster: ClusterPoll, forecast: Forecast): readonly Finding[] {
  const { lagging, stale, obstacles } = forecast;
  const never = forecast.unknown.length > 0 ? null : neverPromoted(cluster);
  return [
    ...missingCommitFindings(cluster),
    ...obstacles.map(obstacleFinding),
    ...(lagging === null
      ? []
      : [findingOf(lagLimit, null, `failover is blocked: ${lagging.text}`, lagging.fix)]),
    ...(stale === null ? [] : [findingOf(staleData, null, `failover is blocked: ${stale.text}`, stale.fix)]),
    ...(never === null ? [] : [findingOf(noCandidate, null, never.text, never.fix)]),
    ...delayFindings(cluster, forecast),
    ...(forecast.would_promote === null ? [] : startupGraceFindings(cluster, forecast.would_promote)),
  ];
}

function obstacleFinding({ blocks, node, cause, text, fix }: Forecast['obstacles'][number]): Finding {
  if (blocks) {
    const blocking = findingOf(condition(cause, 'problem', topics[cause], 'polled'), node, text, fix);
    return { ...blocking, sentence: `failover is blocked: ${text}` };
  }
  const isPaused = cause === 'replay-paused';
  const level = isPaused || cause === 'vote-lock' ? 'problem' : 'warning';
  const views: readonly View[] =
    isPaused || cause === 'archive' ? ['status', 'check', 'explain'] : ['check', 'explain'];
  return findingOf(condition(cause, level, topics[cause], 'polled', views), node, text, fix);
}

function missingCommitFindings(cluster: ClusterPoll): readonly Finding[] {
  return answeringNodes(cluster).flatMap(({ voter: { name } }) => {
    const text = missingCommitsText(cluster, name);
    const fix = `do not fail over to ${name}; its worker rewinds or copies it from the master`;
    return text === null ? [] : [findingOf(lacksCommits, name, text, fix)];
  });
}

/** Worker states of a candidate whose promotion is delayed for a reason that polls cannot see. */
const heldUp: Partial<Record<WorkerState['name'], string>> = {
  'standby:blocked': 'is in the state standby:blocked',
  'standby:electing': 'is running an election now',
};

function delayFindings(cluster: ClusterPoll, forecast: Forecast): readonly Finding[] {
  const { would_promote: next, firstWithoutObstacles: first, obstacles, master_alive: isAlive } = forecast;
  if (next === null) return [];
  // A candidate whose replay is held up keeps the votes until catchUpTimeoutMs (core/election/repoint.ts).
  if (first !== null && obstacles.some((one) => one.node === first && one.lasting && isOfReplay(one))) {
    const text = 'may stand for election first, which adds about 10 s to the outage';
    return [nodeFinding(slowElection, first, text, `pgkeeper priority ${first} 0 prevents that`)];
  }
  const state = heldUp[workerStateOf(cluster, next)?.name ?? 'unknown'];
  if (isAlive || obstacles.length > 0 || state === undefined) return [];
  const fix =
    "if that lasts, search its worker's log for election-blocked (the other nodes cannot stream from it) or fencing-command-failed (its fencing_command fails)";
  return [nodeFinding(slowElection, next, state, fix)];
}

/**
 * The last finding of `check`: whether an election would succeed. `found` are all the others. A problem of the
 * successor or of the cluster suppresses the "ok".
 */
export function verdictFindings(forecast: Forecast, found: readonly Finding[]): readonly Finding[] {
  const { can_fail_over: canFailOver, reason, would_promote: next, master, way_out: wayOut } = forecast;
  if (canFailOver === null) return [about('warning', null, 'failover', reason ?? '')];
  if (!canFailOver)
    return [
      problemOf(
        'polled',
        null,
        'failover',
        `a failover now would be blocked: ${reason}`,
        wayOut ?? 'see pgkeeper explain',
      ),
    ];
  const isDoubtful = found.some(({ level, node }) => level === 'problem' && (node === null || node === next));
  return isDoubtful
    ? []
    : [about('ok', null, 'failover', `${next} would be promoted if ${master} failed now`)];
}
