/**
 * Mutations of witnesses and adapters: statements on other servers, fence files, and cluster states that move
 * back.
 */

import { noProof, sightsAlone } from '../scenarios/steps/removed-lease-waits.js';
import { type Mutation, mistakenly, one } from './mutation.js';

export const mutationsOfWitnessesAndAdapters: readonly Mutation[] = [
  {
    name: 'statements are sent outside the session that holds the vote',
    schedule: 'A5',
    replacements: [],
    inModel: (cluster) => mistakenly(cluster, 'statements-apart'),
    scenario: 'I5 a master pointed',
    caughtBy: ['S2'],
  },
  {
    name: 'an older cluster state overwrites a newer one on a witness',
    replacements: [],
    inModel: (cluster) => {
      mistakenly(cluster, 'statements-apart');
      for (const witness of cluster.witnesses) witness.movesBack = true;
    },
    hiddenBy:
      'A late statement dies with the session that held the vote (I5). The database does not rely on that.',
    scenario: 'I9 the cluster state of an old epoch',
    caughtBy: ['S3'],
  },
  {
    name: 'a server is killed before standby.signal is written',
    replacements: [],
    unguarded: true,
    inModel: (cluster) => mistakenly(cluster, 'signal-last'),
    scenario: 'I18 a supervisor',
    caughtBy: ['S1'],
  },
  {
    name: 'standbys do not keep the commit hold set',
    schedule: 'A2',
    replacements: [
      ...one('core/roles/reconcile-standbys.js', "isHeld ? holdNames : ''", "''"),
      ...one('core/roles/standby.js', 'restUnderHold(k, turn, role, observation);', ''),
    ],
    hiddenBy:
      'A standby sets its own commit hold when its cluster state has sync on. The master also sets it as soon as it has written that cluster state.',
    scenario: 'A2 the checkpointer is in long fsyncs when a standby is promoted',
    caughtBy: ['S4'],
  },
  {
    name: 'a free vote counts as a resignation',
    schedule: 'A12',
    replacements: one('core/lease/lease.js', 'vote?.resigned.includes(name) === true', 'vote != null'),
    unguarded: true,
    scenario: 'A12 the voters end',
    caughtBy: ['S1'],
  },
  {
    name: 'a candidate ignores when a peer last saw the master',
    replacements: [...one('core/election/voting.js', 'lastAlive, k.seenByPeerAt', 'lastAlive'), ...noProof],
    unguarded: true,
    scenario: 'I21 one standby',
    caughtBy: ['S1'],
  },
  {
    name: 'a vote is given up when one answer on its session is late',
    schedule: 'B12',
    replacements: one('core/links/turn.js', ', maxWaitMs(k, link));', ', 0);'),
    scenario: 'B12 the network of the master',
    caughtBy: ['L2'],
  },
  {
    name: 'after a lapsed lease, votes are released before the server has stopped',
    schedule: 'B3',
    replacements: [
      ...one(
        'core/roles/master.js',
        'retire(k, turn);\n}\nexport function ingestMaster',
        'retire(k, turn);\n    releaseVotes(k, turn);\n}\nexport function ingestMaster',
      ),
      ...sightsAlone,
    ],
    unguarded: true,
    scenario: 'I4 the lease',
    caughtBy: ['S1'],
  },
  {
    name: 'a witness gets the cluster state before k members of R have flushed it',
    schedule: 'A1',
    replacements: one(
      'core/election/new-epoch.js',
      'if (isKept)\n        writeToWitnesses',
      'writeToWitnesses',
    ),
    scenario: 'A1 the new epoch names a member that has not received',
    caughtBy: ['S2', 'S4'],
  },
  {
    name: 'a candidate ignores a newer cluster state on a witness',
    replacements: one('core/lease/witness.js', 'return witnessAhead(k, ours)?.row ?? ours;', 'return ours;'),
    scenario: 'I14 the witness alone',
    caughtBy: ['S2', 'S3'],
  },
  {
    name: 'any server at the address of a witness counts as that witness',
    schedule: 'A13',
    replacements: one(
      'core/history/foreign-server.js',
      'return !isSameWitness(voter, observation);',
      'return false;',
    ),
    scenario: 'A13 a witness fails over without',
    caughtBy: ['S2', 'S3'],
  },
  {
    name: 'with sync off, a node that the master had left behind is promoted',
    replacements: one(
      'core/election/repoint.js',
      'if (!formerHere && !e.lossAccepted && wasLeftBehind(k, turn, e, registry, observation))',
      'if (false)',
    ),
    scenario: 'I14 with sync off',
    caughtBy: ['S3'],
  },
  {
    name: 'a witness gets R and k before k members are known to have the commits',
    schedule: 'A1',
    replacements: one('core/election/repoint.js', 'isPromiseSeen(k) &&', ''),
    scenario: 'I15 the worker of a new master',
    caughtBy: ['S2', 'S3'],
  },
];
