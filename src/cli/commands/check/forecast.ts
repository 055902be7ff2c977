/** Whether an election now would succeed. Pure. */
import type { ClusterPoll } from '../../cluster/cluster-poll.js';
import { about, type Finding } from '../../cluster/finding.js';
import { type Forecast, forecastOf } from '../../cluster/forecast.js';
import { missingCommitsText } from '../../cluster/missing-commits.js';
import type { Obstacle } from '../../cluster/obstacles.js';

/**
 * `found` are the earlier findings. A problem of the successor or the cluster suppresses the "ok" verdict.
 */
export function forecastFindings(cluster: ClusterPoll, found: readonly Finding[]): readonly Finding[] {
  const forecast = forecastOf(cluster);
  const own = [...obstacleFindings(forecast), ...missingCommitFindings(cluster)];
  return [...own, ...verdictFindings(forecast, [...found, ...own])];
}

const topics: Readonly<Record<Obstacle['cause'], string>> = {
  'apply-delay': 'recovery_min_apply_delay',
  'recovery-conflict': 'replay',
  'replay-paused': 'replay',
  'vote-lock': 'votes',
  'other-history': 'state',
};

/** standby.ts reports paused replay, also of a server that is not registered. */
function obstacleFindings({ obstacles }: Forecast): readonly Finding[] {
  return obstacles
    .filter(({ cause }) => cause !== 'replay-paused')
    .map(({ blocks, node, cause, text, mend }) =>
      about(blocks || cause === 'vote-lock' ? 'problem' : 'warning', node, topics[cause], text, mend),
    );
}

function missingCommitFindings(cluster: ClusterPoll): readonly Finding[] {
  return cluster.nodes.flatMap(({ voter: { name, kind } }) => {
    const text = kind === 'node' ? missingCommitsText(cluster, name) : null;
    const mend = `do not fail over to ${name}; its worker rewinds or copies it from the master`;
    return text === null ? [] : [about('problem', name, 'history', text, mend)];
  });
}

function verdictFindings(forecast: Forecast, found: readonly Finding[]): readonly Finding[] {
  const { blocked_by: blockedBy, would_promote: next, master, way_out: wayOut } = forecast;
  if (blockedBy.length > 0) {
    const text = `a failover now would be blocked: ${blockedBy.join('; ')}`;
    return [about('problem', null, 'failover', text, wayOut ?? 'see pgkeeper explain')];
  }
  const isDoubtful = found.some(({ level, node }) => level === 'problem' && (node === null || node === next));
  return isDoubtful
    ? []
    : [about('ok', null, 'failover', `${next} would be promoted if ${master} failed now`)];
}
