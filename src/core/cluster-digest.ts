/** Sums up what a worker's own polls show, so that it diagnoses the cluster only after a change. No decision depends on it. */
import { lapseOfMaster } from './detection/master-lease.js';
import { standbysKeepingUp } from './history/ranking.js';
import { heldVoters } from './lease/lease.js';
import type { Keeper, Link } from './model/state.js';
import { failoverTimeMs, type Observation } from './model/types.js';

export interface ClusterDigest {
  /** Changes with the cluster state, and when a server, a worker, a stream or a vote comes or goes. */
  readonly members: string;
  /** Changes when a standby falls behind or catches up, which a busy one does often, and when commits wait. */
  readonly progress: string;
}

/** The diagnosis says when a master without its lease is replaced, and is renewed this often meanwhile. */
const countdownStepMs = 5000;

export function clusterDigest(k: Keeper): ClusterDigest {
  const links = [...k.links.values()];
  const maxSilenceMs = 2 * Math.max(5000, failoverTimeMs(k.settings));
  const lapse = lapseOfMaster(k);
  const maxLag = k.settings.maxFailoverLagBytes ?? 0;
  const overMaxLag = ({ received, replication }: Observation): number =>
    replication.filter(({ flushLsn }) => maxLag > 0 && (received ?? 0n) - (flushLsn ?? 0n) > maxLag).length;
  const serverOf = ({ session, openedAt, observation }: Link): unknown =>
    session === 'open' &&
    observation !== null && [
      [
        openedAt,
        observation.inRecovery,
        observation.fenced,
        observation.priority,
        observation.replayPaused,
        observation.isDelayed,
        observation.names,
        observation.gate?.state,
      ],
      observation.workers.flatMap(({ name, silentMs }) => (silentMs < maxSilenceMs ? name : [])).sort(),
      observation.replication.flatMap(({ name, state }) => (state === 'streaming' ? name : [])).sort(),
    ];
  return {
    members: JSON.stringify([
      k.registry?.epoch,
      k.registry?.version,
      heldVoters(k).length,
      lapse && [lapse.graceLeftMs && Math.ceil(lapse.graceLeftMs / countdownStepMs)],
      links.map(serverOf),
    ]),
    progress: JSON.stringify(
      links.map(
        ({ observation }) =>
          observation && [
            observation.replayHeldUp,
            observation.oldestCommit,
            overMaxLag(observation),
            standbysKeepingUp(observation).toSorted(),
          ],
      ),
    ),
  };
}
