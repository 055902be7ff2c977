/**
 * Sync off: the guard must not stop a paused master whose commit hold is in force because the worker proves
 * the hold late (I25, I29).
 */

import { failoverTimeMs } from '../../../../src/core/model/types.js';
import { one, type Scenario } from '../scenario.js';
import { mustServe } from '../steps/cluster.js';
import { paused, pausedAndAlone, servesAfterCut } from '../steps/pauses.js';

export const lateHoldProofs: readonly Scenario[] = [
  {
    name: 'I25 a paused master takes nearly T to restart while a standby is down',
    why: 'the worker would ask for the proof of the commit hold only after the guard has acted',
    setting: { nodes: 3, names: '' },
    script(stage) {
      paused(stage);
      stage.powerOff('n3');
      stage.run(20_000);
      stage.server('n1').stop(() => undefined);
      stage.run(13_000);
      stage.server('n1').start();
      stage.run(60_000);
      stage.expectNotDecided('server-retired', 'n1');
      mustServe(stage, 60_000);
    },
    without: {
      rule: 'the proof is asked for soon after the hold',
      replacements: one('core/election/election.js', 'keepaliveTimeMs / 10', 'keepaliveTimeMs / 2'),
      shows: /decided server-retired/,
    },
  },
  {
    name: 'I25 a paused master that is cut off restarts, and its worker restarts right after',
    why: 'the guard counts from the stop of the server, but the next worker counts from the start of its claim',
    setting: { nodes: 3, names: '' },
    script(stage) {
      pausedAndAlone(stage);
      stage.server('n1').stop(() => undefined);
      stage.run(failoverTimeMs(stage.host('n1').settings) / 3);
      stage.server('n1').start();
      stage.until('n1 is up', () => stage.server('n1').life === 'up');
      stage.host('n1').stopWorker();
      stage.run(1000);
      stage.host('n1').startWorker();
      stage.run(60_000);
      servesAfterCut(stage);
    },
    without: {
      rule: 'a claim in a pause drops its deadline as soon as its commit hold is proven',
      replacements: one('core/election/election.js', 'if (e.holdProven)', 'if (e.mustHold && e.holdProven)'),
      shows: /decided server-retired/,
    },
  },
  {
    name: 'I25 the worker of a paused master that is cut off restarts twice',
    why: "the previous worker's commit hold passes for the user's setting, so it is neither rewritten nor proven",
    setting: { nodes: 3, names: '' },
    script(stage) {
      pausedAndAlone(stage);
      for (let i = 0; i < 2; i++) {
        stage.host('n1').stopWorker();
        stage.run(1000);
        stage.host('n1').startWorker();
        stage.run(60_000);
      }
      servesAfterCut(stage);
    },
    without: {
      rule: 'a hold that is found is written again',
      replacements: one('core/election/election-round.js', ' && own.observation.names !== holdNames', ''),
      shows: /decided server-retired/,
    },
  },
];
