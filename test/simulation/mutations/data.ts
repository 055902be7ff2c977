/**
 * Mutations of WAL comparison, epochs, the synchronous set and membership. Most of them lose an acknowledged
 * commit.
 */
import { type Mutation, mistakenly, one, unconfirmed } from './mutation.js';

export const mutationsOfData: readonly Mutation[] = [
  {
    name: 're-pointing is skipped, and every held node counts as re-pointed',
    schedule: 'A5',
    replacements: one(
      'core/election/repoint.js',
      'const here = new Set([...e.frozen, ...forkedOff(k, e, observation), k.settings.name].filter(counts));',
      'const here = heldNames;',
    ),
    scenario: 'A3 after a power cut',
    caughtBy: ['S2', 'S3'],
  },
  {
    name: 'a node counts as re-pointed before it streams from the candidate',
    schedule: 'A7',
    replacements: one(
      'core/election/election-round.js',
      'observation.ballot === epoch && streamsFrom(observation, self)',
      'observation.ballot === epoch',
    ),
    scenario: 'A7 blocked replay',
    caughtBy: ['S2', 'S1', 'S3'],
  },
  {
    name: 'every sync change writes the cluster state first, without the commit hold',
    schedule: 'A1',
    replacements: one(
      'core/replication/sync-plan.js',
      "return { path: 'under-hold', target: desired };",
      "return { path: 'registry-first', target: desired };",
    ),
    scenario: 'A1 k is raised',
    caughtBy: ['S4', 'S2'],
  },
  {
    name: 'sync is weakened before the cluster state is established',
    schedule: 'A1',
    replacements: [
      ...one(
        'core/replication/sync-change.js',
        'if (!isEstablished(k, change.lsn, change.since, clusterState))',
        'if (false)',
      ),
      ...unconfirmed,
    ],
    scenario: 'I10 the degraded cluster state reaches',
    caughtBy: ['S4'],
  },
  {
    name: 'the commit hold is trusted without proof',
    schedule: 'A2',
    replacements: one('core/replication/sync-change.js', 'if (answer.proven) {', 'if (true) {'),
    scenario: 'A2 a walsender that has not',
    caughtBy: ['S4', 'S2'],
  },
  {
    name: 'candidates do not compare their logs',
    replacements: one('core/election/repoint.js', 'const ahead = nodeAhead(k, e);', 'const ahead = null;'),
    scenario: 'B1 the node that is ahead',
    caughtBy: ['S2', 'S3', 'S5'],
  },
  {
    name: 'logs are compared by timeline number and position alone',
    replacements: one('core/history/ranking.js', 'if (a.epoch !== b.epoch)', 'if (false)'),
    scenario: 'A4 the former master',
    caughtBy: ['S2', 'S3', 'S5', 'L1'],
  },
  {
    name: 'one member of R too few is enough',
    replacements: one(
      'core/history/ranking.js',
      'registry.syncMembers.length - registry.syncNeeded + 1',
      'registry.syncMembers.length - registry.syncNeeded',
    ),
    scenario: 'A1 a member that alone',
    caughtBy: ['S2', 'S3'],
  },
  {
    name: 'degraded sync is treated as sync off',
    replacements: one(
      'core/history/ranking.js',
      'if (registry.syncWished === 0)',
      'if (registry.syncNeeded === 0)',
    ),
    scenario: 'I14 the witness alone',
    caughtBy: ['S2', 'S3'],
  },
  {
    name: 'the commit hold is released before the epoch is established',
    schedule: 'A4',
    replacements: one('core/election/new-epoch.js', 'if (isFlushed && isConfirmed(k, turn, e))', 'if (true)'),
    scenario: 'A4 a commit between',
    caughtBy: ['S2', 'S3', 'S4', 'S1'],
  },
  {
    name: 'a promotion does not hold commits',
    schedule: 'A4',
    replacements: [
      {
        file: 'core/election/promotion.js',
        find: 'const mustHold = ',
        replace: 'const mustHold = false && ',
      },
      { file: 'core/election/promotion.js', find: 'willSync(k, e) ? holdNames : null', replace: 'null' },
      { file: 'core/roles/reconcile-standbys.js', find: "isHeld ? holdNames : ''", replace: "''" },
      { file: 'core/roles/standby.js', find: 'restUnderHold(k, turn, role, observation);', replace: '' },
      {
        file: 'core/own-server/own-server.js',
        find: 'k.registry === null || k.registry.syncWished > 0 ? holdNames : null',
        replace: 'null',
      },
    ],
    scenario: 'A4 a commit between',
    caughtBy: ['S1', 'S2', 'S3', 'S4'],
  },
  {
    name: 'R of the new epoch includes nodes that were not re-pointed',
    schedule: 'A1',
    replacements: [
      {
        file: 'core/election/new-epoch.js',
        find: 'desiredSync.members.filter((name) => e.frozen.has(name))',
        replace: 'desiredSync.members',
      },
      {
        file: 'core/election/new-epoch.js',
        find: 'if (isKept)\n        writeToWitnesses',
        replace: 'writeToWitnesses',
      },
      {
        file: 'core/election/new-epoch.js',
        find: 'if (isFlushed && isConfirmed(k, turn, e))',
        replace: 'if (isEstablished(k, e.writtenLsn, e.phaseAt, clusterState))',
      },
    ],
    hiddenBy:
      'k members of R must flush the cluster state before it is established or sent to a witness, so a set that is too large only causes a delay. The rule stays because it keeps an epoch from starting degraded without need.',
    scenario: 'I15 the new epoch',
    caughtBy: ['S2', 'S4'],
  },
  {
    name: 'the cluster state is read before all WAL is replayed',
    schedule: 'A6',
    replacements: [
      {
        file: 'core/election/repoint.js',
        find: 'if (own.observation === null || !isSettled(own.observation))',
        replace: 'if (own.observation === null)',
      },
      { file: 'core/history/ranking.js', find: 'isSettled(theirs) ||', replace: 'true ||' },
    ],
    scenario: 'A6 k was lowered',
    caughtBy: ['S2', 'S3', 'S4', 'S5'],
  },
  {
    name: 'the same timeline number twice is not noticed',
    schedule: 'A8',
    replacements: one(
      'core/history/ranking.js',
      'return observation.registry.promotionId !== expected;',
      'return false;',
    ),
    scenario: 'A8 two servers',
    caughtBy: ['S5'],
  },
  {
    name: 'the epoch of an earlier election is used again',
    replacements: one(
      'core/election/repoint.js',
      'e.epoch = Math.max(known, ...seen) +',
      'e.epoch = known +',
    ),
    scenario: 'A4 the former master',
    caughtBy: ['S3', 'S2', 'S5', 'L1'],
  },
  {
    name: 'positions are not compared',
    replacements: one(
      'core/history/ranking.js',
      'return a.received < b.received ? -1 : a.received > b.received ? 1 : 0;',
      'return 0;',
    ),
    scenario: 'B1 the node that is ahead',
    caughtBy: ['S2', 'S3', 'S5'],
  },
  {
    name: 'a new synchronous set counts before it has flushed the existing WAL',
    schedule: 'A1',
    replacements: one(
      'core/replication/sync-change.js',
      'change.target.members.filter((name) => flushed.has(name)).length >= change.target.needed',
      'true',
    ),
    scenario: 'A1 a member that alone',
    caughtBy: ['S4', 'S2'],
  },
  {
    name: 'two unrecorded promotions with the same timeline number count as one',
    schedule: 'A8',
    replacements: one(
      'core/history/ranking.js',
      'return withoutPromises.timeline === ours.timeline && withoutPromises.epoch === ours.epoch;',
      'return withoutPromises.timeline === ours.timeline;',
    ),
    scenario: 'I17 two nodes are promoted one after the other',
    caughtBy: ['S5'],
  },
  {
    name: 'a node that followed an unrecorded promotion counts as diverged',
    replacements: one(
      'core/history/ranking.js',
      'return withoutPromises.timeline === ours.timeline && withoutPromises.epoch === ours.epoch;',
      'return false;',
    ),
    scenario: 'I17 the worker dies as its node is promoted',
    caughtBy: ['L1'],
  },
  {
    name: 'a node keeps following a promotion that was never recorded',
    replacements: one(
      'core/roles/standby.js',
      'else if (followsDeadEnd(k, turn, role, observation)) {',
      'else if (false) {',
    ),
    scenario: 'I17 a node followed a promotion',
    caughtBy: ['S5'],
  },
  {
    name: 'a rejoin overwrites a higher ballot',
    replacements: [
      {
        file: 'core/own-server/rejoin.js',
        find: 'Math.max(k.registry?.epoch ?? 0, ours === null ? 0 : ours.ballot)',
        replace: 'k.registry?.epoch ?? 0',
      },
      {
        file: 'core/roles/coming-back.js',
        find: 'ours.ballot > (theirs.registry?.epoch ?? 0) && !isOwnClaim',
        replace: 'false',
      },
    ],
    inModel: (cluster) => mistakenly(cluster, 'rejoin-blind'),
    hiddenBy:
      'A node that took part in a later election does not rejoin, and its ballot is checked again once its server has stopped. All three rules stay, because an election may count the node in between.',
    scenario: 'I7 a node is',
    caughtBy: ['S3'],
  },
  {
    name: 'voters change before the last change is on a majority',
    replacements: [
      ...one(
        'core/replication/membership.js',
        'if (m.pending === null && m.establishedVersion === registry.version)',
        'if (true)',
      ),
      ...one('core/replication/membership.js', 'm.pending?.lsn ?? m.establishedLsn', 'm.establishedLsn'),
    ],
    scenario: 'I23 two nodes',
    caughtBy: ['S1', 'S3'],
  },
  {
    name: 'voters change without a majority of the new set',
    replacements: one(
      'core/replication/membership.js',
      'return held.length >= needed && flushing.length >= needed;',
      'return true;',
    ),
    scenario: 'I23 a node is removed',
    caughtBy: ['L2'],
  },
  {
    name: 'no voter is removed while a cluster state cannot reach a majority',
    replacements: one(
      'core/replication/membership.js',
      'else if (isHeldUp(k, turn, m, registry))',
      'else if (false)',
    ),
    nodes: 3,
    seeds: [152, 887],
    kinds: ['witness-replaced', 'remove-wal', 'remove-wal', 'restart-server', 'stop-server'],
    operations: ['add-witness'],
    caughtBy: ['L1'],
  },
  {
    name: 'a node leaves the voters while it is in R',
    replacements: one(
      'core/replication/membership.js',
      'if (registry.syncNeeded > 0 && registry.syncMembers.includes(removed.name))',
      'if (false)',
    ),
    scenario: 'I24 a node is removed',
    caughtBy: ['L1'],
  },
];
