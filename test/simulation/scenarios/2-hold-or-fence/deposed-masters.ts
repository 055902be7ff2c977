/**
 * A master was replaced, or is about to be. Nothing may let it acknowledge its waiting commits (I6, I8, I13,
 * I16, I19).
 */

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

/** n1 is lost. n2 is promoted and lost too, and no other node has its new cluster state. */
function promotedAndLost(stage: Stage): void {
  promotedAndCutOff(stage);
  stage.powerOff('n2');
}

export const deposedMasters: readonly Scenario[] = [
  {
    name: 'I16 a candidate that has passed its check flushes a cluster state with a larger R for the old master',
    why: 'the candidate streams until it is promoted, which puts that cluster state on a majority',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3, n4, n5)', neverMaster: ['n3', 'n4', 'n5'] },
    script(stage) {
      stage.powerOff('n5');
      stage.run(90_000);
      stage.writeThrough('n1');
      stage.run(100);
      stage.cut('n5', ['n2', 'n3', 'n4']);
      stage.setPaths(['n5'], ['n1'], 'reject');
      stage.bootServerFirst('n5');
      // Both reconnect quickly. With the default of 5 s the outcome would depend on luck.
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
      rule: 'a majority of the votes has answered since the cluster state was flushed',
      replacements: unconfirmed,
      shows: /S1|S2/,
    },
  },
  {
    name: 'I8 the old master claims while its commit hold has no effect, after a promotion that no node followed',
    why: 'a standby would confirm commits of the old epoch, although the promoted node has a newer cluster state',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)', neverMaster: ['n3'] },
    script(stage) {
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
      rule: "after another node's election, a claim re-points nobody until its commit hold shows",
      replacements: one('core/election/stopping.js', 'if (wouldAcknowledge(k, e))', 'if (false)'),
      shows: /S2/,
    },
  },
  {
    name: 'I8 a claim finds a commit hold that is in force but no longer in the files',
    why: 'the previous worker died between ALTER SYSTEM and the reload, so any reload brings the standby names back',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)', neverMaster: ['n3'] },
    script(stage) {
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
    name: 'I19 the old master runs without its worker, and an operator removes its node',
    why: 'its own files name no standbys, so the waiting commits would succeed without the commit hold',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)', neverMaster: ['n3'] },
    script(stage) {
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
      replacements: one(
        'core/replication/membership.js',
        'link?.observation?.inRecovery',
        'link?.observation',
      ),
      shows: /S1|S2/,
    },
  },
  {
    name: 'I8 a candidate finds the old master writable and ahead, after a promotion that no node followed',
    why: 'streaming the difference would confirm the commits that wait there',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      stage.at('n2', 'promoting', () => stage.stallStream('n3'));
      stage.powerOff('n1');
      stage.untilDecision('n2', 'promoted');
      // The worker of n3 reads the new cluster state on n2, but its server does not receive it.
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
      rule: 'no candidate catches up from an old master that is still writable',
      replacements: one(
        'core/election/repoint.js',
        '!link.observation.inRecovery && !hasUnrecordedPromotion(link.observation)',
        'false',
      ),
      shows: /S2/,
    },
  },
  {
    name: 'I6 a deposed master regains one vote, and then reads the cluster state of its successor',
    why: "that cluster state explains the node's ballot, so the node would be re-pointed to the old master",
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3, n4, n5)', neverMaster: ['n3', 'n4', 'n5'] },
    script(stage) {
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
      rule: 'a master that knows of a newer master re-points no standby',
      replacements: [
        ...one('core/roles/master.js', 'if (isOverruled(k, own.observation))', 'if (false)'),
        ...withoutHoldAgain,
      ],
      shows: /S1|S2/,
    },
  },
  {
    name: 'I6 a claim waits for its cluster state to be established, and finds a newer epoch on the witness',
    why: 'the witness would count because it keeps the newest cluster state, which is not the one of this claim',
    setting: { nodes: 2, witnesses: 1, names: 'ANY 1 (n1, n2)' },
    script(stage) {
      // The vote of n2 comes late and its stream hangs, so after T the epoch would begin degraded.
      stage.stallStream('n2');
      isFull(stage, 'n2', 1700);
      restartWorker(stage);
      stage.until('n1 has written its cluster state', () => stage.row('n1').epoch > 1);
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
    name: 'I13 the only voter of a majority with the newest cluster state has followed a promotion under an old ballot',
    why: "its timeline is a dead end, and by the others' cluster state the master of two epochs ago stands in for all of R",
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3)', neverMaster: ['n3'] },
    script(stage) {
      stage.cut(['n1', 'n4'], ['n2', 'n3', 'n5']);
      for (let i = 0; i < 300; i++) stage.write('n1');
      stage.untilMaster('n2');
      stage.run(5000);
      stage.writeThrough('n2');
      stage.run(1000);
      // n3 and n4 elect n2 again. n5 has just started, so it streams but gives no vote.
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
      rule: 'a bypassed voter with a newer cluster state does not count towards the majority',
      replacements: one('core/election/repoint.js', 'hidesNewerClusterState(k, link.observation)', 'false'),
      shows: /S2|S3/,
    },
  },
];
