/** What `pgkeeper failover --accept-data-loss` and manual promotions may give up, and what they may not. */

import { withMaintenance } from '../../model/planned-work.js';
import { forkUnknown } from '../6-no-lost-commit/manual-promotions.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { mustServe } from '../steps/cluster.js';

function acceptLoss(stage: Stage, ...names: readonly string[]): void {
  for (const name of names) stage.server(name).failoverRequest = true;
}

function takeBack(stage: Stage, ...names: readonly string[]): void {
  for (const name of names) stage.server(name).failoverRequest = null;
}

/**
 * The operator accepts lost or overtaken commits, so only the `judged` checkers report. The returned function
 * turns the others on again.
 */
export function acceptsAnyLoss(stage: Stage, judged: readonly string[] = ['S1']): () => void {
  const { watcher } = stage.cluster;
  const violate = watcher.violate.bind(watcher);
  watcher.violate = (rule, what) => {
    if (judged.includes(rule)) violate(rule, what);
  };
  return () => {
    watcher.violate = violate;
  };
}

export const forcedFailovers: readonly Scenario[] = [
  {
    name: 'I6 an operator accepts the loss of voters that were cut off a moment ago',
    why: 'one of those voters may be a master with a lease, so only voters that were silent for T are given up',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      stage.writeAll();
      stage.cut('n2', ['n1', 'n3']);
      acceptLoss(stage, 'n2');
      stage.neverMaster(['n2'], 8000);
      takeBack(stage, 'n2');
      stage.run(3000);
      stage.heal('n2');
      stage.untilMaster('n1');
    },
  },
  {
    name: 'I6 two operators accept data loss at once, on the two nodes that are left',
    why: 'each node may count both voters, and a majority of two is two whatever quorum is set to',
    setting: { nodes: 5, names: '', settings: { quorum: 'survivor' } },
    script(stage) {
      const left = ['n4', 'n5'];
      stage.powerOff('n1', 'n2', 'n3');
      stage.run(40_000);
      stage.writeAll();
      let over = false;
      for (const name of left)
        stage.at(name, 'operator-failover', () => {
          if (!over) stage.cut('n4', 'n5');
        });
      acceptLoss(stage, ...left);
      stage.run(5000);
      takeBack(stage, ...left);
      stage.run(5000);
      stage.expectNotDecided('promoting');
      over = true;
      stage.heal('n4', 'n5');
      acceptLoss(stage, 'n4');
      stage.untilMaster('n4');
      takeBack(stage, 'n4');
      stage.writeThrough('n4');
    },
  },
  {
    name: 'an operator accepts the loss of all other nodes of a cluster with auto_sync',
    why: 'the list that auto_sync has left names nobody, but the operator has not set it',
    setting: { nodes: 4, names: '', settings: { autoSync: true } },
    script(stage) {
      stage.run(20_000);
      stage.writeAll();
      acceptsAnyLoss(stage, []);
      stage.powerOff('n1', 'n2', 'n4');
      stage.run(40_000);
      acceptLoss(stage, 'n3');
      stage.untilDecision('n3', 'master-ready');
      takeBack(stage, 'n3');
      stage.run(20_000);
      stage.writeThrough('n3');
      stage.expect('the list is not reported', stage.decisions('sync-wish-unknown').length === 0);
    },
    without: {
      rule: "the list of auto_sync is not the operator's",
      replacements: one('core/replication/master-sync.js', 'm.isLeftToAutoSync &&', 'false &&'),
      shows: /the list is not reported/,
    },
  },
  {
    name: 'every standby has priority 0, and an operator names one of them when the master is lost',
    why: 'priority 0 only keeps a node from standing by itself, and naming it loses nothing',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)', neverMaster: ['n2', 'n3'] },
    script(stage) {
      const commit = stage.writeThrough('n1');
      stage.powerOff('n1');
      stage.neverMaster(['n2', 'n3'], 40_000);
      stage.expectDecided('election-aborted', 'n2');
      // A failover request that accepts no data loss.
      stage.server('n2').failoverRequest = false;
      stage.untilMaster('n2');
      stage.expect('the commit is there', stage.has('n2', commit));
      takeBack(stage, 'n2');
      stage.writeThrough('n2');
    },
    without: {
      rule: 'a failover request bypasses the ranking, which leaves out priority 0',
      replacements: one('core/election/candidacy.js', '!e.byOperator && !goesFirst', '!goesFirst'),
      shows: /n2 is master/,
    },
  },
  {
    name: 'I21 an operator accepts data loss while a majority is present and the old master still acknowledges',
    why: 'the request waives the check that makes it safe not to wait for the lease of a synchronous master',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3, n4, n5)' },
    script(stage) {
      acceptsAnyLoss(stage);
      stage.writeAll();
      stage.run(1000);
      stage.cut(['n1', 'n5'], ['n2', 'n3', 'n4']);
      stage.host('n1').stallWorker();
      acceptLoss(stage, 'n2');
      stage.run(30_000);
    },
    without: {
      rule: 'a candidate that accepts data loss waits for the old lease, even with sync on',
      replacements: one(
        'core/election/voting.js',
        'registry.syncNeeded > 0 && !e.lossAccepted',
        'registry.syncNeeded > 0',
      ),
      shows: /S1/,
    },
  },
  {
    name: 'I7 an operator gives up the larger half of the cluster, which comes back behind a partition',
    why: 'that half is a majority of the old cluster and starts its own epochs, so one master must yield when they meet',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3, n4, n5)' },
    script(stage) {
      const judge = acceptsAnyLoss(stage, []);
      const [lost, kept] = [
        ['n1', 'n4', 'n5'],
        ['n2', 'n3'],
      ];
      stage.run(1000);
      stage.powerOff(...lost);
      stage.run(40_000);
      acceptLoss(stage, 'n2');
      stage.untilMaster('n2');
      takeBack(stage, 'n2');
      stage.run(5000);
      stage.cut(lost, kept);
      stage.boot(...lost);
      stage.untilAnyMaster(lost, 120_000);
      stage.run(5000);
      stage.heal(lost, kept);
      stage.run(80_000);
      judge();
      const writable = stage.cluster.writable.map(({ name }) => name);
      stage.expect('one of them takes writes', writable.length === 1);
    },
    without: {
      rule: 'a forced epoch is far above the epochs of the voters that were given up',
      replacements: one('core/election/repoint.js', 'isForced(k) ? epochsOfLostNodes : 1', '1'),
      shows: /one of them takes writes/,
    },
  },
  {
    name: 'I13 a lagging standby is promoted in psql after the master died',
    why: 'no election checked that promotion, so a node with more WAL must not be treated as its standby',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      for (const { server } of stage.cluster.hosts) server.seemsToStream = true;
      stage.stallStream('n3');
      const commit = stage.writeThrough('n1');
      stage.run(100);
      stage.powerOff('n1');
      stage.resetStream('n3');
      stage.letStreamGo('n3');
      stage.run(50);
      stage.expect('n3 lacks it', !stage.has('n3', commit));
      stage.server('n3').recovery.requestPromotion();
      stage.run(90_000);
    },
    without: {
      rule: 'a node counts as following an unrecorded promotion only if the candidate sees it follow',
      replacements: [
        ...one('core/election/repoint.js', '!isKnownToFollow(k, name)', 'false'),
        ...forkUnknown,
      ],
      shows: /S2/,
    },
  },
  {
    name: 'I25 a standby in maintenance was once promoted in psql, and the master dies later',
    why: 'that standby may not lead, and it has less WAL than the others',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3, n4, n5)' },
    script(stage) {
      const row = stage.row('n1');
      stage.server('n1').writeRow(withMaintenance({ ...row, version: row.version + 1 }, 'n3', true));
      stage.host('n1').hint();
      stage.run(3000);
      stage.server('n3').recovery.requestPromotion();
      stage.untilDecided('n3', 'server-retired');
      stage.run(2000);
      stage.server('n3').start();
      stage.run(60_000);
      stage.writeThrough('n1');
      stage.powerOff('n1');
      mustServe(stage, 120_000);
    },
    without: {
      rule: 'a shorter log that no election created is not ahead',
      replacements: one('core/election/overtaken.js', 'isLostPromotion(theirs, ours)', 'false'),
      shows: /L1/,
    },
  },
  {
    name: 'I17 the former master runs as a standby, and is promoted in psql before any node is elected',
    why: 'it gets all votes and sees nothing newer, but no cluster state records its timeline',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)', neverMaster: ['n2', 'n3'] },
    script(stage) {
      const { server } = stage.host('n1');
      server.crash('kill -9');
      stage.untilDecision('n1', 'server-started');
      stage.host('n1').killWorker();
      stage.run(15_000);
      server.recovery.requestPromotion();
      stage.until('n1 is promoted', () => server.writable);
      stage.host('n1').startWorker();
      stage.untilMaster('n1');
      stage.writeThrough('n1');
      // No node can rejoin from a master whose timeline is unrecorded.
      stage.server('n3').recovery.requestPromotion();
      stage.untilDecision('n3', 'rejoined');
    },
    without: {
      rule: 'a claim on an unrecorded timeline does not keep its epoch',
      replacements: one('core/election/repoint.js', '!hasUnrecordedPromotion(ours) &&', ''),
      shows: /^L1: /,
    },
  },
];
