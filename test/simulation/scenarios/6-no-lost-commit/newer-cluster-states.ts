/** A node has a newer cluster state than the one that an election uses, and must not be bypassed (I13). */

import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { changeNodes, mustServe, promotedWithOneFollower, removeNodes, writesOn } from '../steps/cluster.js';
import { forkUnknown } from './manual-promotions.js';

const ignoresNewerState = one('core/election/overtaken.js', 'hasNewerQuorums(theirs, clusterState)', 'false');

/** n2 is cut off and promoted in psql. It has the longest log when its worker fences it. */
function promotedInPsql(stage: Stage): void {
  stage.isolate('n2');
  stage.server('n2').recovery.requestPromotion();
  stage.until('n2 is writable', () => stage.server('n2').writable);
  for (let i = 0; i < 600; i++) stage.write('n2');
  stage.run(40_000);
}

export const newerClusterStates: readonly Scenario[] = [
  {
    name: 'I13 two unrecorded promotions have the same timeline number, and the master was re-elected between them',
    why: 'both follow the same earlier promotion, and the longer log lacks an epoch',
    setting: { nodes: 5, names: 'ANY 3 (n1, n2, n3, n4, n5)', neverMaster: ['n4', 'n5'] },
    script(stage) {
      promotedWithOneFollower(stage);
      for (let i = 0; i < 600; i++) stage.write('n2');
      stage.bootServerFirst('n1');
      stage.untilMaster('n1');
      stage.run(40_000);
      stage.writeThrough('n1');
      stage.host('n2').startWorker();
      stage.server('n1').crash('kill -9');
      stage.untilDecision('n1', 'promoting');
      stage.run(1);
      stage.host('n1').stallWorker();
      stage.until('n4 has the second promotion', () => stage.server('n4').branch.tli === 2);
      stage.powerOff('n1', 'n5');
      stage.heal('n4');
      stage.run(120_000);
    },
    without: {
      rule: 'unrecorded promotions are compared by epoch first',
      replacements: [...one('core/history/ranking.js', '!a.unrecorded &&', ''), ...ignoresNewerState],
      shows: /S2|S3/,
    },
  },
  {
    name: 'I13 a member of R is promoted in psql while it is cut off, and the master drops it from R and is lost',
    why: 'it has the later timeline, and by its own cluster state it has every commit',
    setting: { nodes: 3, names: 'ANY 2 (n1, n2, n3)' },
    script(stage) {
      promotedInPsql(stage);
      stage.writeThrough('n1');
      stage.powerOff('n1');
      stage.heal('n2');
      mustServe(stage, 180_000);
    },
    without: {
      rule: 'a voter with a newer cluster state does not count for a candidate with an unrecorded promotion',
      replacements: [...ignoresNewerState, ...forkUnknown],
      shows: /S2|S3/,
    },
  },
  {
    name: 'I23 a standby is promoted in psql, and two voters are added while it is away',
    why: 'five voters would elect it, and it would go on with a majority of the three in its own cluster state',
    setting: { nodes: 5, names: '', neverMaster: ['n3', 'n4', 'n5'] },
    script(stage) {
      const added = stage.row('n1').nodes.filter(({ name }) => /n[45]/.test(name));
      removeNodes(stage, 'n4', 'n5');
      stage.until('three voters', () => stage.row('n1').voters.length === 3);
      stage.run(5000);
      stage.isolate('n2');
      stage.server('n2').recovery.requestPromotion();
      stage.run(40_000);
      changeNodes(stage, (nodes) => [...nodes, ...added]);
      stage.until('five voters', () => stage.row('n1').voters.length === 5);
      stage.run(5000);
      stage.isolate('n1');
      stage.at('n2', 'promoting', () => {
        stage.cut(['n2', 'n3'], ['n4', 'n5']);
        stage.heal('n1', ['n4', 'n5']);
      });
      stage.heal('n2', ['n3', 'n4']);
      writesOn(stage, ['n1', 'n2'], 150_000, undefined, 200);
    },
    without: {
      rule: 'a voter with a newer set of voters does not count for a candidate with an unrecorded promotion',
      replacements: [
        ...one('core/history/ranking.js', 'hasOtherVoters(registry, clusterState)', 'false'),
        ...forkUnknown,
      ],
      shows: /S1|S3/,
    },
  },
  {
    name: 'I25 a standby is promoted in psql and written to, a voter is removed, and the master is lost',
    why: 'the node with the longer log may not lead, so no candidate may wait for it',
    setting: { nodes: 4, names: '' },
    script(stage) {
      promotedInPsql(stage);
      removeNodes(stage, 'n4');
      stage.run(10_000);
      stage.powerOff('n1');
      stage.heal('n2');
      mustServe(stage, 180_000);
    },
  },
];
