/** `pgkeeper restart` leaves replicas alone, but must not raise a limit of the master above theirs. */

import { standbyLimits } from '../../../process/standby-limits.js';
import { refused } from '../../../terminal/exit-codes.js';
import { Refusals } from '../../../terminal/refusals.js';
import { withSession } from '../../connection/session.js';
import { answered, type ClusterPoll } from '../../polls/cluster-poll.js';
import type { Limits } from '../pending-configuration.js';
import { readConfiguration } from '../pending-configuration.js';

/** `next` are the limits of the master after the restart. A replica with a lower one pauses its replay. */
export async function refuseLowReplicas({ replicas = [] }: ClusterPoll, next: Limits): Promise<void> {
  const refusals = new Refusals();
  for (const replica of replicas) {
    if (answered(replica)?.observation.inRecovery !== true) continue;
    const { name, conninfo } = replica.voter;
    const own = await withSession(conninfo, ({ client }) => readConfiguration(client));
    const isLow = (limits: Limits, limit: string): boolean => (limits[limit] ?? 0) < (next[limit] ?? 0);
    const low = standbyLimits.filter((limit) => isLow(own.now, limit));
    if (low.length === 0) continue;
    const statements = low
      .filter((limit) => isLow(own.next, limit))
      .map((limit) => `ALTER SYSTEM SET ${limit} = ${next[limit]}; `);
    refusals.add(
      refused(
        `${low.join(', ')} would be lower on the replica ${name} than on the master, which stops its replay`,
        [`First, on ${name}: ${statements.join('')}restart its server.`],
      ),
    );
  }
  refusals.complete({}, 'the restart');
}
