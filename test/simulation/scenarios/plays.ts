/** All plays, by the file they are in. */
import { acceptedLosses } from './accepted-losses.js';
import { archives } from './archives.js';
import { askedToPromote } from './asked-to-promote.js';
import { ballots } from './ballots.js';
import { betweenLooks } from './between-looks.js';
import { byHand } from './by-hand.js';
import { calledOff } from './called-off.js';
import { clocks } from './clocks.js';
import { comingBack } from './coming-back.js';
import { deposed } from './deposed.js';
import { edits } from './edits.js';
import { emptied } from './emptied.js';
import { forgotten } from './forgotten.js';
import { formerNamesakes } from './former-namesakes.js';
import { formerWitness } from './former-witness.js';
import { freeze } from './freeze.js';
import { givenUp } from './given-up.js';
import { handovers } from './handovers.js';
import { heardMeanwhile } from './heard-meanwhile.js';
import { hearsay } from './hearsay.js';
import { lapsedWords } from './lapsed-words.js';
import { lastLooks } from './last-looks.js';
import { lastRow } from './last-row.js';
import { lateCommits } from './late-commits.js';
import { lateProofs } from './late-proofs.js';
import { lateWords } from './late-words.js';
import { leftSessions } from './left-sessions.js';
import { liveness } from './liveness.js';
import { locks } from './locks.js';
import { longCopies } from './long-copies.js';
import { manualPromotions } from './manual-promotions.js';
import { missingWal } from './missing-wal.js';
import { mistakes } from './mistakes.js';
import { namesakes } from './namesakes.js';
import { neverSilent } from './never-silent.js';
import { newcomers } from './newcomers.js';
import { newerRows } from './newer-rows.js';
import { notices } from './notices.js';
import { oldMarks } from './old-marks.js';
import { oldWords } from './old-words.js';
import { oneHistory } from './one-history.js';
import { oneMaster } from './one-master.js';
import { origins } from './origins.js';
import { otherMajorities } from './other-majorities.js';
import { otherRows } from './other-rows.js';
import { otherTtl } from './other-ttl.js';
import { outlivedPromises } from './outlived.js';
import { outnumbered } from './outnumbered.js';
import { ownWal } from './own-wal.js';
import { ownWord } from './own-word.js';
import { passedOver } from './passed-over.js';
import { pausedHalfOn } from './paused-half-on.js';
import { pauses } from './pauses.js';
import { remembered } from './remembered.js';
import { removed } from './removed.js';
import { removedMeanwhile } from './removed-meanwhile.js';
import { removedUnproven } from './removed-unproven.js';
import { resignations } from './resignations.js';
import { restarts } from './restarts.js';
import { restoredMasters } from './restored-masters.js';
import { rights } from './rights.js';
import type { Scenario } from './scenario.js';
import { secondClaims } from './second-claims.js';
import { settings } from './settings.js';
import { slowReplay } from './slow-replay.js';
import { slowRequests } from './slow-requests.js';
import { staleNotices } from './stale-notices.js';
import { staleSenders } from './stale-senders.js';
import { stops } from './stops.js';
import { switchedOff } from './switched-off.js';
import { syncSet } from './sync-set.js';
import { takenAlong } from './taken-along.js';
import { tooLate } from './too-late.js';
import { unheldPauses } from './unheld-pauses.js';
import { unnoticed } from './unnoticed.js';
import { unproven } from './unproven.js';
import { unresigned } from './unresigned.js';
import { unseen } from './unseen.js';
import { unseenStarts } from './unseen-starts.js';
import { voterChanges } from './voters.js';
import { votes } from './votes.js';
import { witnesses } from './witnesses.js';

export const plays: Readonly<Record<string, readonly Scenario[]>> = {
  'sync-set': syncSet,
  freeze,
  'coming-back': comingBack,
  liveness,
  'missing-wal': missingWal,
  votes,
  locks,
  witnesses,
  'one-master': oneMaster,
  'one-history': oneHistory,
  origins,
  handovers,
  'by-hand': byHand,
  'manual-promotions': manualPromotions,
  'restored-masters': restoredMasters,
  'given-up': givenUp,
  'asked-to-promote': askedToPromote,
  outlived: outlivedPromises,
  'too-late': tooLate,
  unseen,
  unnoticed,
  'passed-over': passedOver,
  'own-word': ownWord,
  'late-commits': lateCommits,
  'stale-senders': staleSenders,
  voters: voterChanges,
  newcomers,
  removed,
  'removed-meanwhile': removedMeanwhile,
  'removed-unproven': removedUnproven,
  pauses,
  settings,
  mistakes,
  stops,
  restarts,
  clocks,
  edits,
  rights,
  archives,
  deposed,
  ballots,
  'newer-rows': newerRows,
  'other-majorities': otherMajorities,
  'other-rows': otherRows,
  'other-ttl': otherTtl,
  'switched-off': switchedOff,
  'last-row': lastRow,
  unproven,
  remembered,
  'own-wal': ownWal,
  'between-looks': betweenLooks,
  'former-witness': formerWitness,
  hearsay,
  'late-words': lateWords,
  'second-claims': secondClaims,
  resignations,
  'last-looks': lastLooks,
  notices,
  'long-copies': longCopies,
  'stale-notices': staleNotices,
  'slow-requests': slowRequests,
  namesakes,
  unresigned,
  'former-namesakes': formerNamesakes,
  'never-silent': neverSilent,
  'left-sessions': leftSessions,
  'old-marks': oldMarks,
  'old-words': oldWords,
  'accepted-losses': acceptedLosses,
  'lapsed-words': lapsedWords,
  'heard-meanwhile': heardMeanwhile,
  emptied,
  'slow-replay': slowReplay,
  'called-off': calledOff,
  'taken-along': takenAlong,
  'unheld-pauses': unheldPauses,
  'unseen-starts': unseenStarts,
  'late-proofs': lateProofs,
  outnumbered,
  forgotten,
  'paused-half-on': pausedHalfOn,
};

export function playNamed(text: string): Scenario {
  const found = Object.values(plays)
    .flat()
    .filter(({ name }) => name.includes(text));
  const [first] = found;
  if (first === undefined || found.length > 1)
    throw new Error(`${found.length} plays have '${text}' in their name`);
  return first;
}
