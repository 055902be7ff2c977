/** Servers whose clocks differ from this host's. Pure. */

import { formatDuration } from '../../../text/duration.js';
import type { ClusterPoll } from '../../polls/cluster-poll.js';
import type { Finding } from '../finding.js';
import { about } from '../finding.js';

/** No decision compares clocks. An offset only distorts the times in logs and events. */
const clockToleranceMs = 1000;

export function clockFindings(cluster: ClusterPoll): readonly Finding[] {
  return cluster.nodes.flatMap(({ voter, poll }) => {
    if (poll.kind !== 'answered') return [];
    const surelyMs = Math.abs(poll.clockOffsetMs) - poll.roundTripMs / 2;
    if (surelyMs <= clockToleranceMs) return [];
    const direction = poll.clockOffsetMs > 0 ? 'ahead of' : 'behind';
    const by = formatDuration(Math.round(Math.abs(poll.clockOffsetMs)));
    return [
      about(
        'warning',
        voter.name,
        'clock',
        `its clock is ${by} ${direction} this host's; this affects only the times in events`,
        'run a time service (chrony, systemd-timesyncd) on every host',
      ),
    ];
  });
}
