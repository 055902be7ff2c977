/** Every scenario, grouped by its folder: the seven rules of SPEC.md, and liveness. */

import { abandonedSessions } from './1-one-lease/abandoned-sessions.js';
import { changedMajorities } from './1-one-lease/changed-majorities.js';
import { clockJumps } from './1-one-lease/clock-jumps.js';
import { differentLeaseTtl } from './1-one-lease/different-lease-ttl.js';
import { divergingClusterStates } from './1-one-lease/diverging-cluster-states.js';
import { duplicateNodeNames } from './1-one-lease/duplicate-node-names.js';
import { latePromotions } from './1-one-lease/late-promotions.js';
import { leaseEnds } from './1-one-lease/lease-ends.js';
import { leasesBetweenPolls } from './1-one-lease/leases-between-polls.js';
import { leftoverFence } from './1-one-lease/leftover-fence.js';
import { lockBehaviour } from './1-one-lease/lock-behaviour.js';
import { missingResignations } from './1-one-lease/missing-resignations.js';
import { notices } from './1-one-lease/notices.js';
import { releasedLeases } from './1-one-lease/released-leases.js';
import { renewalsAfterLastPoll } from './1-one-lease/renewals-after-last-poll.js';
import { renewalsAfterSilence } from './1-one-lease/renewals-after-silence.js';
import { replacedMasters } from './1-one-lease/replaced-masters.js';
import { resignations } from './1-one-lease/resignations.js';
import { staleNotices } from './1-one-lease/stale-notices.js';
import { stoppedMasters } from './1-one-lease/stopped-masters.js';
import { twoNodes } from './1-one-lease/two-nodes.js';
import { unnoticedPromotions } from './1-one-lease/unnoticed-promotions.js';
import { unreachableMasters } from './1-one-lease/unreachable-masters.js';
import { unseenRenewals } from './1-one-lease/unseen-renewals.js';
import { votes } from './1-one-lease/votes.js';
import { cancelledHandovers } from './2-hold-or-fence/cancelled-handovers.js';
import { claimsWithoutHold } from './2-hold-or-fence/claims-without-hold.js';
import { commitGate } from './2-hold-or-fence/commit-gate.js';
import { deposedMasters } from './2-hold-or-fence/deposed-masters.js';
import { handoverAfterFailover } from './2-hold-or-fence/handover-after-failover.js';
import { interruptedSwitchovers } from './2-hold-or-fence/interrupted-switchovers.js';
import { outdatedPauseOverrides } from './2-hold-or-fence/outdated-pause-overrides.js';
import { overtakenPromotionRequests } from './2-hold-or-fence/overtaken-promotion-requests.js';
import { pauseWithUncertainState } from './2-hold-or-fence/pause-with-uncertain-state.js';
import { pauseWithoutHold } from './2-hold-or-fence/pause-without-hold.js';
import { permits } from './2-hold-or-fence/permits.js';
import { removalAfterPromotion } from './2-hold-or-fence/removal-after-promotion.js';
import { removalDuringPromotion } from './2-hold-or-fence/removal-during-promotion.js';
import { restartsInPause } from './2-hold-or-fence/restarts-in-pause.js';
import { revokedRegistry } from './2-hold-or-fence/revoked-registry.js';
import { slowPromotionRequests } from './2-hold-or-fence/slow-promotion-requests.js';
import { syncSwitchedOff } from './2-hold-or-fence/sync-switched-off.js';
import { unnoticedRestartsInPause } from './2-hold-or-fence/unnoticed-restarts-in-pause.js';
import { unreplicatedRemoval } from './2-hold-or-fence/unreplicated-removal.js';
import { lateCommits } from './3-change-with-vote/late-commits.js';
import { rePointing } from './3-change-with-vote/re-pointing.js';
import { replacedWitness } from './3-change-with-vote/replaced-witness.js';
import { votersWithoutState } from './3-change-with-vote/voters-without-state.js';
import { witnesses } from './3-change-with-vote/witnesses.js';
import { changesDuringElection } from './4-epochs-move-forward/changes-during-election.js';
import { forcedFailovers } from './4-epochs-move-forward/forced-failovers.js';
import { lapsedFailoverRequests } from './4-epochs-move-forward/lapsed-failover-requests.js';
import { leftoverBallots } from './4-epochs-move-forward/leftover-ballots.js';
import { outdatedAcceptedLosses } from './4-epochs-move-forward/outdated-accepted-losses.js';
import { returningMasters } from './4-epochs-move-forward/returning-masters.js';
import { changedSettings } from './5-joint-configuration/changed-settings.js';
import { editedSettings } from './5-joint-configuration/edited-settings.js';
import { emptiedStandbyNames } from './5-joint-configuration/emptied-standby-names.js';
import { laggingMembers } from './5-joint-configuration/lagging-members.js';
import { lockedRegistry } from './5-joint-configuration/locked-registry.js';
import { lostSettings } from './5-joint-configuration/lost-settings.js';
import { masterWorkerRestarts } from './5-joint-configuration/master-worker-restarts.js';
import { misleadingWalsenders } from './5-joint-configuration/misleading-walsenders.js';
import { missedTimelineSwitch } from './5-joint-configuration/missed-timeline-switch.js';
import { nodesWithoutVote } from './5-joint-configuration/nodes-without-vote.js';
import { outdatedVoterSets } from './5-joint-configuration/outdated-voter-sets.js';
import { syncSetChanges } from './5-joint-configuration/sync-set-changes.js';
import { voterChanges } from './5-joint-configuration/voter-changes.js';
import { copiedStandbys } from './6-no-lost-commit/copied-standbys.js';
import { failoverLag } from './6-no-lost-commit/failover-lag.js';
import { manualPromotions } from './6-no-lost-commit/manual-promotions.js';
import { newerClusterStates } from './6-no-lost-commit/newer-cluster-states.js';
import { outdatedClusterStates } from './6-no-lost-commit/outdated-cluster-states.js';
import { slowReplay } from './6-no-lost-commit/slow-replay.js';
import { staleData } from './6-no-lost-commit/stale-data.js';
import { standbysWithOwnWal } from './6-no-lost-commit/standbys-with-own-wal.js';
import { strictMode } from './6-no-lost-commit/strict-mode.js';
import { zones } from './6-no-lost-commit/zones.js';
import { bypassedPromotions } from './7-separate-histories/bypassed-promotions.js';
import { gatedStreams } from './7-separate-histories/gated-streams.js';
import { lostEpochs } from './7-separate-histories/lost-epochs.js';
import { restoredMasters } from './7-separate-histories/restored-masters.js';
import { timelineOrigins } from './7-separate-histories/timeline-origins.js';
import { blockedElections } from './liveness/blocked-elections.js';
import { brokenConfigurationFiles } from './liveness/broken-configuration-files.js';
import { busyServers } from './liveness/busy-servers.js';
import { deadStreams } from './liveness/dead-streams.js';
import { expiredPromotionRequests } from './liveness/expired-promotion-requests.js';
import { fenceReports } from './liveness/fence-reports.js';
import { hungServers } from './liveness/hung-servers.js';
import { lateHoldProofs } from './liveness/late-hold-proofs.js';
import { longCopies } from './liveness/long-copies.js';
import { missingWal } from './liveness/missing-wal.js';
import { pausedPools } from './liveness/paused-pools.js';
import { reconnectingTarget } from './liveness/reconnecting-target.js';
import { removedNodes } from './liveness/removed-nodes.js';
import { restingWorkers } from './liveness/resting-workers.js';
import { secondFaults } from './liveness/second-faults.js';
import { slowHosts } from './liveness/slow-hosts.js';
import { slowRecovery } from './liveness/slow-recovery.js';
import { sparedMasters } from './liveness/spared-masters.js';
import { starvedInPause } from './liveness/starved-in-pause.js';
import { stoppedServers } from './liveness/stopped-servers.js';
import { uselessMasters } from './liveness/useless-masters.js';
import type { Scenario } from './scenario.js';

export const scenariosByFolder: Readonly<Record<string, readonly Scenario[]>> = {
  '1-one-lease': [
    ...abandonedSessions,
    ...changedMajorities,
    ...clockJumps,
    ...differentLeaseTtl,
    ...divergingClusterStates,
    ...duplicateNodeNames,
    ...latePromotions,
    ...leaseEnds,
    ...leasesBetweenPolls,
    ...leftoverFence,
    ...lockBehaviour,
    ...missingResignations,
    ...notices,
    ...releasedLeases,
    ...renewalsAfterLastPoll,
    ...renewalsAfterSilence,
    ...replacedMasters,
    ...resignations,
    ...staleNotices,
    ...stoppedMasters,
    ...twoNodes,
    ...unnoticedPromotions,
    ...unreachableMasters,
    ...unseenRenewals,
    ...votes,
  ],
  '2-hold-or-fence': [
    ...cancelledHandovers,
    ...claimsWithoutHold,
    ...commitGate,
    ...permits,
    ...deposedMasters,
    ...handoverAfterFailover,
    ...interruptedSwitchovers,
    ...outdatedPauseOverrides,
    ...overtakenPromotionRequests,
    ...pauseWithUncertainState,
    ...pauseWithoutHold,
    ...removalAfterPromotion,
    ...removalDuringPromotion,
    ...restartsInPause,
    ...revokedRegistry,
    ...slowPromotionRequests,
    ...syncSwitchedOff,
    ...unnoticedRestartsInPause,
    ...unreplicatedRemoval,
  ],
  '3-change-with-vote': [
    ...lateCommits,
    ...rePointing,
    ...replacedWitness,
    ...votersWithoutState,
    ...witnesses,
  ],
  '4-epochs-move-forward': [
    ...changesDuringElection,
    ...forcedFailovers,
    ...lapsedFailoverRequests,
    ...leftoverBallots,
    ...outdatedAcceptedLosses,
    ...returningMasters,
  ],
  '5-joint-configuration': [
    ...changedSettings,
    ...lostSettings,
    ...editedSettings,
    ...emptiedStandbyNames,
    ...laggingMembers,
    ...lockedRegistry,
    ...masterWorkerRestarts,
    ...misleadingWalsenders,
    ...missedTimelineSwitch,
    ...nodesWithoutVote,
    ...outdatedVoterSets,
    ...syncSetChanges,
    ...voterChanges,
  ],
  '6-no-lost-commit': [
    ...copiedStandbys,
    ...failoverLag,
    ...staleData,
    ...manualPromotions,
    ...newerClusterStates,
    ...outdatedClusterStates,
    ...slowReplay,
    ...standbysWithOwnWal,
    ...strictMode,
    ...zones,
  ],
  '7-separate-histories': [
    ...bypassedPromotions,
    ...gatedStreams,
    ...lostEpochs,
    ...restoredMasters,
    ...timelineOrigins,
  ],
  liveness: [
    ...blockedElections,
    ...brokenConfigurationFiles,
    ...pausedPools,
    ...reconnectingTarget,
    ...expiredPromotionRequests,
    ...fenceReports,
    ...hungServers,
    ...busyServers,
    ...slowHosts,
    ...restingWorkers,
    ...sparedMasters,
    ...starvedInPause,
    ...uselessMasters,
    ...lateHoldProofs,
    ...longCopies,
    ...missingWal,
    ...removedNodes,
    ...stoppedServers,
    ...secondFaults,
    ...slowRecovery,
    ...deadStreams,
  ],
};

export const allScenarios: readonly Scenario[] = Object.values(scenariosByFolder).flat();

/** Returns the only scenario whose title contains `text`. */
export function scenarioNamed(text: string): Scenario {
  const found = allScenarios.filter(({ name }) => name.includes(text));
  const [first] = found;
  if (first === undefined || found.length > 1)
    throw new Error(`${found.length} scenarios have '${text}' in their title, expected exactly one`);
  return first;
}
