/** An operator's word on a pause that was true when it was said, in a session that stays open (I29). */
import { pauseOf } from '../../../../src/core/model/plan.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { insistOnSwitchover, writesOn } from '../steps/cluster.js';
import { paused } from '../steps/pauses.js';

/** In a pause n1 is stopped, an operator says on n2 that it is down, and it is started before n2 stands. */
function isBackAfterOverride(stage: Stage): void {
  const row = stage.row('n1');
  paused(stage);
  stage.server('n1').stop(() => undefined);
  stage.run(2000);
  stage.server('n2').overruled = stage.row('n2').version;
  stage.untilDecision('n2', 'pause-overruled');
  stage.server('n1').start();
  stage.run(60_000);
  stage.expect('n1 goes on', stage.isMaster('n1') && stage.row('n1').epoch === row.epoch);
}

export const outdatedPauseOverrides: readonly Scenario[] = [
  {
    name: 'I29 a paused master is said to be down, is started again in time, and is cut off much later',
    why: 'it goes on in the same epoch, and the word counts for as long as the row is the same',
    setting: { nodes: 3, names: '' },
    play(stage) {
      isBackAfterOverride(stage);
      stage.isolate('n1');
      writesOn(stage, ['n1', 'n2'], 40_000);
      stage.server('n2').overruled = null;
    },
    without: {
      rule: 'whoever begins to lead in a pause writes the row anew',
      replacements: one('core/replication/membership.js', '!outdateFailoverRequests(k, turn, m)', 'true'),
      shows: /^S1: /,
    },
  },
  {
    name: 'I29 the same, and that standby gets the place by a switchover',
    why: 'nobody was elected by that word, and its people take the cluster to be paused',
    setting: { nodes: 3, names: '' },
    play(stage) {
      isBackAfterOverride(stage);
      stage.server('n2').overruled = null;
      insistOnSwitchover(stage, 'n2');
      stage.untilMaster('n2');
      stage.run(5000);
      stage.expect('the pause goes on', pauseOf(stage.row('n2')) === 'on');
    },
    without: {
      rule: 'a word that has come to nothing is forgotten',
      replacements: one('core/lease/pause.js', 'livingMaster(k) !== undefined', 'false'),
      shows: /the pause goes on/,
    },
  },
];
