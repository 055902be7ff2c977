/** A master that others have replaced, or are about to, and what could let its commits go all the same (I8, I16, I19). */
import { unconfirmed } from '../mutation.js';
import { removeNode, seemsDead, writesOn } from './circumstances.js';
import { one, type Scenario } from './scenario.js';

export const deposed: readonly Scenario[] = [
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
      stage.untilDecided('n2', 'nodes-frozen', 3000);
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
      stage.at('n2', 'promoting', () => stage.isolate('n2'));
      stage.powerOff('n1');
      stage.untilDecision('n2', 'promoted');
      stage.run(300);
      stage.powerOff('n2');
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
      replacements: one('core/roles/membership.js', 'link?.obs?.inRecovery', 'link?.obs'),
      shows: /S1|S2/,
    },
  },
];
