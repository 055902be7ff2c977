/** A master that others have replaced, or are about to, and what could let its commits go all the same (I6, I8, I13, I16, I19). */

import { holdNames } from '../../../../src/core/model/types.js';
import { unconfirmed } from '../../mutations/mutation.js';
import { withoutHoldAgain } from '../5-joint-configuration/emptied-standby-names.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import {
  isFull,
  promotedAndCutOff,
  removeNode,
  restartWorker,
  seemsDead,
  workerStartsServer,
  writesOn,
} from '../steps/cluster.js';

/** n1 is lost, and so is n2 with the row of its promotion, which nobody else has. */
function promotedAndLost(stage: Stage): void {
  promotedAndCutOff(stage);
  stage.powerOff('n2');
}

export const deposedMasters: readonly Scenario[] = [
  {
    name: 'I16 a candidate that has judged flushes a row with a larger R for the master of before',
    why: 'its own stream goes on until it is promoted, and with it that row is on a majority',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3, n4, n5)', neverMaster: ['n3', 'n4', 'n5'] },
    play(stage) {
      stage.powerOff('n5');
      stage.run(90_000);
      stage.writeThrough('n1');
      stage.run(100);
      stage.cut('n5', ['n2', 'n3', 'n4']);
      stage.setPaths(['n5'], ['n1'], 'reject');
      stage.bootServerFirst('n5');
      // Both ask for their stream again soon; with the default of 5 s it is luck.
      for (const name of ['n2', 'n5']) {
        const { recovery } = stage.server(name);
        recovery.configuration = { ...recovery.configuration, shortRetry: true };
      }
      stage.run(6000);
      seemsDead(stage, 'n1', ['n2', 'n3', 'n4']);
      stage.untilDecided('n2', 'nodes-frozen', 5000);
      stage.host('n2').stallWorker();
      stage.heal('n1', ['n2', 'n5']);
      stage.run(2000);
      stage.cut('n1', 'n2');
      stage.host('n2').resumeWorker();
      stage.untilMaster('n2');
      writesOn(stage, ['n2', 'n1'], 500);
    },
    without: {
      rule: 'a majority of the votes has answered since the row was flushed',
      replacements: unconfirmed,
      shows: /S1|S2/,
    },
  },
  {
    name: 'I8 the master of before claims while its hold takes no effect, after a promotion that nobody followed',
    why: 'what a standby confirms for it is of the old epoch, and the row of that promotion is newer',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)', neverMaster: ['n3'] },
    play(stage) {
      promotedAndLost(stage);
      stage.bootServerFirst('n1');
      stage.server('n1').filesAreBroken = true;
      stage.write('n1');
      stage.run(14_000);
      stage.powerOff('n1');
      stage.server('n1').filesAreBroken = false;
      stage.heal('n2');
      stage.bootServerFirst('n2');
      stage.untilMaster('n2', 200_000);
    },
    without: {
      rule: 'after an election of somebody else a claim points nobody before its hold shows',
      replacements: one('core/election/stopping.js', 'if (wouldAcknowledge(k, e))', 'if (false)'),
      shows: /S2/,
    },
  },
  {
    name: 'I8 a claim finds a hold that is in force and no longer in the files',
    why: 'the worker before died between ALTER SYSTEM and the reload, and any reload brings the names back',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)', neverMaster: ['n3'] },
    play(stage) {
      const server = stage.server('n1');
      promotedAndLost(stage);
      server.alterSystem({ autoNames: holdNames });
      stage.bootServerFirst('n1');
      server.alterSystem({ autoNames: 'ANY 1 (n2, n3)' });
      stage.until('n3 is pointed at n1', () => server.senders.length > 0);
      stage.host('n1').stallWorker();
      server.reload();
      writesOn(stage, ['n1'], 500);
      stage.powerOff('n1');
      stage.heal('n2');
      stage.bootServerFirst('n2');
      stage.untilMaster('n2', 200_000);
    },
    without: {
      rule: 'a claim writes the hold itself',
      replacements: one('core/election/election-round.js', 'e.holdWritten &&', ''),
      shows: /S2/,
    },
  },
  {
    name: 'I19 the master of before is up without its worker, and people remove its node',
    why: 'its own files name no standbys: without the hold the commits that wait there succeed',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)', neverMaster: ['n3'] },
    play(stage) {
      stage.powerOff('n1');
      stage.untilMaster('n2');
      stage.writeThrough('n2');
      stage.server('n1').alterSystem({ userNames: '', autoNames: 'ANY 1 (n2, n3)' });
      stage.host('n1').powerOn();
      stage.server('n1').start();
      stage.untilDecision('n2', 'leftover-held');
      stage.run(500);
      removeNode(stage, 'n1', 'n2');
      writesOn(stage, ['n1', 'n2'], 3000);
      stage.expectDecided('voter-removed');
    },
    without: {
      rule: 'only a standby leaves without the hold',
      replacements: one('core/replication/membership.js', 'link?.obs?.inRecovery', 'link?.obs'),
      shows: /S1|S2/,
    },
  },
  {
    name: 'I8 a candidate finds the master of before writable and ahead, after a promotion that nobody followed',
    why: 'to stream the difference is to confirm the commits that wait there',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    play(stage) {
      stage.at('n2', 'promoting', () => stage.stallStream('n3'));
      stage.powerOff('n1');
      stage.untilDecision('n2', 'promoted');
      // The worker of n3 reads the new row on n2; its server gets nothing of it.
      stage.run(5000);
      stage.powerOff('n2');
      stage.resetStream('n3');
      stage.letStreamGo('n3');
      stage.host('n1').powerOn();
      stage.server('n1').start();
      stage.until('n1 is up', () => stage.server('n1').writable);
      stage.write('n1');
      stage.run(40_000);
      stage.powerOff('n1');
      stage.bootServerFirst('n2');
      stage.untilMaster('n2', 200_000);
    },
    without: {
      rule: 'nobody catches up with a master of before',
      replacements: one(
        'core/election/freeze.js',
        '!link.obs.inRecovery && !hasUnrecordedPromotion(link.obs)',
        'false',
      ),
      shows: /S2/,
    },
  },
  {
    name: 'I6 a master that believes in its votes has one of them again, and then reads the row of its successor',
    why: 'by that row the ballot there is none to wonder at, and the node would be pointed back',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3, n4, n5)', neverMaster: ['n3', 'n4', 'n5'] },
    play(stage) {
      stage.at('n2', 'promoting', () => {
        stage.cut('n3', ['n2', 'n4', 'n5']);
        stage.endSessionOn('n3', 'n2');
      });
      seemsDead(stage, 'n1', ['n2', 'n3', 'n4', 'n5']);
      stage.host('n2').hint();
      stage.write('n1');
      stage.untilMaster('n2', 5000);
      stage.writeThrough('n2');
      stage.heal('n1', 'n3');
      stage.run(400);
      stage.heal('n1', 'n2');
      writesOn(stage, ['n1', 'n2'], 3000);
    },
    without: {
      rule: 'who knows of a newer master tends nobody',
      replacements: [
        ...one('core/roles/master.js', 'if (isOverruled(k, own.obs))', 'if (false)'),
        ...withoutHoldAgain,
      ],
      shows: /S1|S2/,
    },
  },
  {
    name: 'I6 a claim waits for its row to be established, and finds that of a newer epoch on the witness',
    why: 'the witness would count for keeping the newest row, which is not the one of this claim',
    setting: { nodes: 2, witnesses: 1, names: 'ANY 1 (n1, n2)' },
    play(stage) {
      // The vote of n2 comes late and its stream hangs: after T the epoch is to begin degraded.
      stage.stallStream('n2');
      isFull(stage, 'n2', 1700);
      restartWorker(stage);
      stage.until('n1 has written its row', () => stage.row('n1').epoch > 1);
      stage.write('n1');
      stage.run(14_600);
      seemsDead(stage, 'n1', ['n2']);
      stage.host('n2').hint();
      stage.letStreamGo('n2');
      stage.cut('n1', 'w1');
      stage.endSessionOn('w1', 'n1');
      stage.untilMaster('n2', 3000);
      stage.writeThrough('n2');
      stage.cut('n2', 'w1');
      stage.endSessionOn('w1', 'n2');
      stage.heal('n1', 'w1');
      writesOn(stage, ['n1', 'n2'], 8000);
    },
    without: {
      rule: 'a newer epoch ends an election in every phase',
      replacements: one('core/election/promotion.js', 'k.registry.epoch > e.epoch', 'false'),
      shows: /S1|S2/,
    },
  },
  {
    name: 'I13 the only voter of a majority that has the newest row has followed a promotion under an old ballot',
    why: 'its branch leads nowhere, and by the row of the others the master of two epochs ago counts for all of R',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3)', neverMaster: ['n3'] },
    play(stage) {
      stage.cut(['n1', 'n4'], ['n2', 'n3', 'n5']);
      for (let i = 0; i < 300; i++) stage.write('n1');
      stage.untilMaster('n2');
      stage.run(5000);
      stage.writeThrough('n2');
      stage.run(1000);
      // n2 is elected again, by n3 and n4. n5 has just started: it gives no vote, but it streams.
      stage.host('n4').killWorker();
      stage.powerOff('n2', 'n5');
      stage.heal('n4', ['n2', 'n3']);
      workerStartsServer(stage, 'n2');
      stage.run(6000);
      stage.bootServerFirst('n5');
      stage.untilDecision('n2', 'promoting');
      stage.run(1);
      stage.host('n2').stallWorker();
      stage.until('n5 has the new timeline', () => stage.server('n5').branch.tli === 3, 5000);
      stage.powerOff('n2', 'n3');
      stage.host('n4').startWorker();
      stage.heal('n5', ['n1', 'n4']);
      writesOn(stage, ['n4', 'n1', 'n5'], 100_000, undefined, 500);
    },
    without: {
      rule: 'who is passed by with a newer row is not of the majority',
      replacements: one('core/election/freeze.js', 'hidesNewerRow(k, link.obs)', 'false'),
      shows: /S2|S3/,
    },
  },
];
