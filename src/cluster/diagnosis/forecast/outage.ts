/** Estimates how long writes would stop if the master failed. Pure. */

import { rankDelayMs } from '../../../core/election/candidacy.js';
import { voteTimeoutMs } from '../../../core/election/voting.js';
import type { Candidate } from '../../../core/history/ranking.js';
import type { Registry } from '../../../core/model/types.js';
import type { Settings } from '../../../settings/settings.js';
import { formatBytes } from '../../../text/bytes.js';
import { formatDuration } from '../../../text/duration.js';
import type { ClusterPoll } from '../../polls/cluster-poll.js';
import { answered, settingsOfNode } from '../../polls/cluster-poll.js';
import { nodesWithoutFencing, usesTieBreak } from '../../polls/quorum.js';

export interface Outage {
  /** PostgreSQL crashes, and its host stays up. */
  readonly crash_ms: number;
  /** The host is down, hung or partitioned. */
  readonly silence_ms: number;
  /** The standby of two nodes does not take over from a silent host, so `silence_ms` does not apply. */
  readonly silence_needs_operator: boolean;
  readonly failover_time_ms: number;
  readonly fast_failover: boolean;
  /** Why a crash is detected only by the timeout. Null with fast failover. */
  readonly slow_because: string | null;
  /** The most time that fencing_command can add. */
  readonly fencing_command_ms: number;
  /** The WAL that the best candidate has received but not replayed. */
  readonly replay_bytes: number;
}

/**
 * The time to re-point the standbys, promote, and store the epoch on a majority, on an idle cluster, with a
 * margin.
 */
const promotionMs = 500;

export function outageOf(cluster: ClusterPoll, first: Candidate, candidates: number): Outage | null {
  const poll = answered(cluster.nodes.find((node) => node.voter.name === first.name));
  const settings = poll === null ? null : settingsOfNode(poll, first.name).settings;
  if (poll === null || settings === null) return null;
  const askMs = Math.min(1000, Math.max(100, settings.keepaliveTimeMs / 2));
  const failoverMs = settings.keepaliveTimeMs * settings.keepaliveCount;
  const electionMs = voteTimeoutMs + promotionMs + rankDelayMs * Math.max(0, candidates - 1);
  const slowBecause = slowness(settings, cluster.registry);
  const fast = slowBecause === null;
  return {
    crash_ms: (fast ? askMs : failoverMs) + electionMs,
    silence_ms: failoverMs + askMs / 2 + electionMs,
    silence_needs_operator: usesTieBreak(cluster, first.name) && nodesWithoutFencing(cluster).length > 0,
    failover_time_ms: failoverMs,
    fast_failover: fast,
    slow_because: slowBecause,
    fencing_command_ms: settings.fencingCommand === '' ? 0 : settings.commandTimeoutMs,
    replay_bytes: Number(poll.observation.received - poll.observation.replayed),
  };
}

/** A refused connection may be a network fault. Of two voters, only those with the tie-break can rule that out. */
function slowness(settings: Settings, registry: Registry): string | null {
  if (!settings.fastFailover) return 'fast_failover is off';
  return registry.voters.length === 2 && settings.quorum !== 'auto'
    ? `there are only two voters, and quorum is ${settings.quorum}`
    : null;
}

function seconds(ms: number): string {
  return `${(ms / 1000).toFixed(1)} s`;
}

export function outageLines(outage: Outage): readonly string[] {
  const failover = formatDuration(outage.failover_time_ms);
  const lines = [
    outage.fast_failover
      ? `if PostgreSQL crashes: detected at once; writes resume within ${seconds(outage.crash_ms)} on a healthy network, usually much sooner`
      : `if PostgreSQL crashes: detected only by the timeout, because ${outage.slow_because}; writes resume within ${seconds(outage.crash_ms)}`,
    `if only a backend crashes: PostgreSQL recovers in place; with sync on, a standby takes over if that lasts longer than T = ${failover}`,
    outage.silence_needs_operator
      ? 'if the host is down or hung: writes stop until it returns, or until you run pgkeeper failover; if only the network between the nodes fails, the master goes on alone'
      : `if the host is down, hung or cut off: detected T = ${failover} after the last contact; writes resume within ${seconds(outage.silence_ms)}`,
  ];
  if (outage.fencing_command_ms > 0)
    lines.push(`plus fencing_command, at most ${formatDuration(outage.fencing_command_ms)}`);
  if (outage.replay_bytes > 0)
    lines.push(`plus the replay of ${formatBytes(outage.replay_bytes)} that is received but not yet applied`);
  return lines;
}
