/** Sync off: the guard ends a paused master whose hold is in force, because its worker is late to go by that (I25, I29). */

import { one, type Scenario } from '../scenario.js';
import { mustServe } from '../steps/cluster.js';
import { paused, pausedAndAlone, servesAfterCut } from '../steps/pauses.js';

export const lateHoldProofs: readonly Scenario[] = [
  {
    name: 'I25 a paused master is restarted in nearly T while a standby is down',
    why: 'the proof of its hold is asked for when the guard has acted',
    setting: { nodes: 3, names: '' },
    play(stage) {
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
    name: 'I25 a paused master that is cut off is restarted, and its worker right after',
    why: 'the guard goes by the time of the stop, the next worker by the end of its own claim',
    setting: { nodes: 3, names: '' },
    play(stage) {
      pausedAndAlone(stage);
      stage.server('n1').stop(() => undefined);
      stage.run(2000);
      stage.server('n1').start();
      stage.until('n1 is up', () => stage.server('n1').life === 'up');
      stage.host('n1').stopWorker();
      stage.run(1000);
      stage.host('n1').startWorker();
      stage.run(60_000);
      servesAfterCut(stage);
    },
    without: {
      rule: 'a claim in a pause loses its end as soon as its hold is proven',
      replacements: one('core/election/election.js', 'if (e.holdProven)', 'if (e.mustHold && e.holdProven)'),
      shows: /decided server-retired/,
    },
  },
  {
    name: 'I25 the worker of a paused master that is cut off is restarted twice',
    why: 'the hold of the one before passes for names of the user: it is not written again, and so never proven',
    setting: { nodes: 3, names: '' },
    play(stage) {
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
      replacements: one('core/election/election-round.js', ' && own.obs.names !== holdNames', ''),
      shows: /decided server-retired/,
    },
  },
];
