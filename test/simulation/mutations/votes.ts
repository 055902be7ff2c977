/** Mutations of votes, the lease, fencing and the guard. Most of them lead to two masters at once. */

import { noProof, noticeUnheeded, noWait, sightsAlone } from '../scenarios/steps/removed-lease-waits.js';
import { cuts, type Mutation, noGuard, one } from './mutation.js';

export const mutationsOfVotes: readonly Mutation[] = [
  {
    name: 'a vote counts from the arrival of the answer',
    replacements: [
      ...one('core/links/links.js', 'ingestRenewal(k, link, sentAt,', 'ingestRenewal(k, link, k.now,'),
      ...noProof,
    ],
    hiddenBy:
      'With sync off, a candidate waits for proof that the old lease has ended. That proof rests on this rule.',
    unguarded: true,
    scenario: 'I1 the answer',
    caughtBy: ['S1'],
  },
  {
    name: 'a master continues without a majority',
    replacements: [
      {
        file: 'core/lease/lease.js',
        find: 'return votersOf(k).length > 0 && leaseUntil(k) > k.now;',
        replace: 'return votersOf(k).length > 0;',
      },
      {
        file: 'core/roles/master.js',
        find: 'if (until <= k.now && !continueInPause(k, turn, m))',
        replace: 'if (false)',
      },
    ],
    unguarded: true,
    seeds: [3, 11],
    caughtBy: ['S1', 'S2', 'S3'],
    desiredSync: 'off',
    kinds: cuts,
  },
  {
    name: 'the vote of a server that has just started counts at once',
    schedule: 'A10',
    replacements: [
      ...one('core/lease/lease.js', 'if (birthAgeMs >= k.settings.leaseTtlMs)', 'if (birthAgeMs >= 0)'),
      ...sightsAlone,
    ],
    unguarded: true,
    scenario: 'A10 a voter restarts',
    caughtBy: ['S1', 'S3'],
  },
  {
    name: 'the majority is one vote too small',
    replacements: one(
      'core/lease/lease.js',
      'Math.floor(voters.length / 2) + 1',
      'Math.floor(voters.length / 2)',
    ),
    seeds: [15, 21, 11],
    caughtBy: ['S1', 'S2', 'S3'],
    kinds: cuts,
  },
  {
    name: 'with sync off, a master continues after its lease has lapsed',
    replacements: one(
      'core/roles/master.js',
      'function lapse(k, turn, m) {',
      'function lapse(k, turn, m) {\n    if ((k.registry?.syncNeeded ?? 0) === 0) return releaseVotes(k, turn);',
    ),
    unguarded: true,
    scenario: 'A10 a voter restarts',
    caughtBy: ['S1'],
  },
  {
    name: 'votes are released before the server has stopped',
    schedule: 'B3',
    replacements: [
      ...one(
        'core/own-server/own-server.js',
        "turn.effects.push({ kind: 'retire-server', names: fencedNames(k), diverged });\n}\n/** The server answers again",
        "turn.effects.push({ kind: 'retire-server', names: fencedNames(k), diverged });\n    releaseVotes(k, turn);\n}\n/** The server answers again",
      ),
      ...sightsAlone,
    ],
    unguarded: true,
    scenario: 'B3 the votes',
    caughtBy: ['S1', 'S3'],
  },
  {
    name: 'refused connections are enough for a fast failover with sync off',
    replacements: noWait,
    scenario: 'A12 the voters end',
    caughtBy: ['S1', 'S3'],
  },
  {
    name: 'silence for T counts as proof that the lease has ended',
    replacements: noProof,
    scenario: 'I21 a silent master renews its vote again',
    caughtBy: ['S1'],
  },
  {
    name: 'a vote is renewed under a notice',
    replacements: noticeUnheeded.replacements,
    scenario: 'I21 a late renewal of the master',
    caughtBy: ['S1'],
  },
  {
    name: 'a node starts a rejoin while the majority needs its vote',
    replacements: one(
      'core/roles/leaving.js',
      'if (isVoteGood(k, ownLink(k)) || msUntilLocalServerMayVote(k) > 0)',
      'if (true)',
    ),
    scenario: 'I17 a node needs a rejoin while',
    caughtBy: ['L2'],
  },
  {
    name: 'two of three nodes start a rejoin at once',
    replacements: one(
      'core/roles/coming-back.js',
      'if (mustPostponeRejoin(',
      'if (false && mustPostponeRejoin(',
    ),
    scenario: 'I17 two of three',
    caughtBy: ['L1'],
  },
  {
    name: 'a master relies on an overdue vote when it releases another',
    replacements: one('core/lease/lease.js', 'k.now - vote.renewedAt <= vote.ttlMs / 2', 'true'),
    scenario: 'I17 a node needs a rejoin, and',
    caughtBy: ['L2'],
  },
  {
    name: 'a candidate that is blocked keeps its votes',
    schedule: 'B4',
    replacements: [
      ...one(
        'core/election/election-round.js',
        "releaseVotes(k, turn);\n    if (e.cause === 'failover') {",
        "if (e.cause === 'failover') {",
      ),
      ...one('core/roles/standby.js', 'else if (own.vote !== null) {', 'else if (false) {'),
    ],
    hiddenBy:
      'A standby outside an election frees the vote of its local server. Both rules stay, because only the first frees all votes at once.',
    scenario: 'B4 a blocked candidate',
    caughtBy: ['L1'],
  },
  {
    name: 'the vote of the local server counts at once after any restart',
    schedule: 'A10',
    replacements: [
      ...one(
        'core/lease/lease.js',
        'return !soleVoter && k.now - link.lastHeldAt >= k.settings.leaseTtlMs;',
        'return false;',
      ),
      ...sightsAlone,
    ],
    unguarded: true,
    scenario: 'A10 a node restarts',
    caughtBy: ['S1', 'S3'],
  },
  {
    name: 'wall time that runs ahead of monotonic time is not noticed',
    replacements: one(
      'worker/worker.js',
      'if (offset - this.#offsetMs > Math.min(longestJumpMs, spareMs))',
      'if (false)',
    ),
    unguarded: true,
    scenario: 'I2 sync off: the machine of the master sleeps',
    caughtBy: ['S1'],
  },
  {
    name: 'no guard',
    schedule: 'A11',
    replacements: noGuard,
    scenario: "A11 sync off: the master's worker is killed",
    caughtBy: ['S1'],
  },
  {
    name: 'the guard waits until T with sync off too',
    schedule: 'A11',
    replacements: [
      ...one('core/guard-deadline.js', 'isInEffect ?', 'true ?'),
      ...one(
        'core/own-server/own-server.js',
        'if ((k.registry?.syncNeeded ?? 0) > 0)\n        return failoverMs;',
        'return failoverMs;',
      ),
      ...sightsAlone,
    ],
    scenario: "A11 sync off: the master's worker is killed",
    caughtBy: ['S1'],
  },
  {
    name: 'a claim that holds the votes again leaves the guard its old deadline',
    replacements: one('core/guard-deadline.js', 'return isNobodyElse(k, role, graceMs > 0)', 'return false'),
    scenario: 'I22 a worker that is started again has its votes',
    caughtBy: ['L2'],
  },
  {
    name: 'with sync on, a master continues without the lease',
    replacements: [
      ...one(
        'core/roles/master.js',
        'if (until <= k.now && !continueInPause(k, turn, m))',
        'if (until <= k.now && (k.registry?.syncWished ?? 0) === 0 && !continueInPause(k, turn, m))',
      ),
      ...one('core/roles/master.js', 'if (isOverruled(k, own.observation)) {', 'if (false) {'),
      ...one('core/roles/master.js', 'if (isStuck(k, turn, m))', 'if (false)'),
    ],
    hiddenBy:
      'A master fences its server when it sees a newer epoch, and claims again when a change reaches no majority. All three rules stay, because until then it would make changes without the lease.',
    unguarded: true,
    scenario: 'I20 the master is cut off',
    caughtBy: ['S1', 'S2', 'S3', 'S4', 'L1'],
  },
  {
    name: 'the release of a vote is dropped while a statement runs',
    schedule: 'B8',
    replacements: one(
      'core/lease/lease.js',
      'link.releasing = !sendRelease(k, turn, link);',
      'sendRelease(k, turn, link);',
    ),
    scenario: 'I16 a vote comes late, from a voter that has just confirmed',
    caughtBy: ['L1', 'L2'],
  },
  {
    name: 'a claim that waited under the commit hold does not arm the guard',
    replacements: one('core/guard-deadline.js', '!phases[role.phase].needsGuard', 'true'),
    scenario: 'I22 a promotion that waited',
    caughtBy: ['S1'],
  },
  {
    name: 'neither of two masters that see each other steps down',
    replacements: one('core/roles/master.js', 'if (isOverruled(k, own.observation)) {', 'if (false) {'),
    scenario: 'I25 two nodes alone',
    caughtBy: ['L1'],
  },
  {
    name: 'the two-node quorum rule applies while the only witness is replaced',
    replacements: one(
      'core/lease/lease.js',
      "'survivor' && isPair(registry)",
      "'survivor' && areTwoNodes(registry.voters)",
    ),
    scenario: 'I1 the only witness',
    caughtBy: ['S1', 'S3'],
  },
  {
    name: 'a failover request excludes voters that answered a moment ago',
    replacements: [
      ...one(
        'core/election/failover-request.js',
        'givesUp && !without.every((voter) => isSilent(k, turn, voter))',
        'false',
      ),
      ...one(
        'core/election/voting.js',
        'registry.syncNeeded > 0 && !e.lossAccepted',
        'registry.syncNeeded > 0',
      ),
    ],
    scenario: 'I6 an operator accepts',
    caughtBy: ['S1', 'S2'],
  },
  {
    name: 'each of the two nodes left by a forced failover is a majority alone',
    replacements: one('core/lease/lease.js', 'Majority = isForced(k) ||', 'Majority = !isForced(k) &&'),
    scenario: 'I6 two operators',
    caughtBy: ['S1', 'S5'],
  },
];
