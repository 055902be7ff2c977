/**
 * An operator declared a paused master down, in a session that stays open. That was true at the time, but is
 * not any more (I29).
 */
import { pauseOf } from '../../../../src/core/model/plan.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { insistOnSwitchover, writesOn } from '../steps/cluster.js';
import { paused } from '../steps/pauses.js';

/** n1 is stopped in a pause. An operator declares it down on n2, and it starts again before n2 stands. */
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
    name: 'I29 a paused master is declared down, starts again in time, and is cut off much later',
    why: 'it goes on in the same epoch, and the override counts as long as the cluster state is unchanged',
    setting: { nodes: 3, names: '' },
    script(stage) {
      isBackAfterOverride(stage);
      stage.isolate('n1');
      writesOn(stage, ['n1', 'n2'], 40_000);
      stage.server('n2').overruled = null;
    },
    without: {
      rule: 'a node that starts to lead in a pause rewrites the cluster state',
      replacements: one('core/replication/membership.js', '!outdateFailoverRequests(k, turn, m)', 'true'),
      shows: /^S1: /,
    },
  },
  {
    name: 'I29 a paused master is declared down on a standby, starts again in time, and switches over to that standby',
    why: 'the override elected nobody, and the operator expects the pause to go on',
    setting: { nodes: 3, names: '' },
    script(stage) {
      isBackAfterOverride(stage);
      stage.server('n2').overruled = null;
      insistOnSwitchover(stage, 'n2');
      stage.untilMaster('n2');
      stage.run(5000);
      stage.expect('the pause goes on', pauseOf(stage.row('n2')) === 'on');
    },
    without: {
      rule: 'an override that had no effect is forgotten',
      replacements: one('core/lease/pause.js', 'livingMaster(k) !== undefined', 'false'),
      shows: /the pause goes on/,
    },
  },
];
