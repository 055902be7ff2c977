/** A loss that an operator has accepted, when the occasion is over (decision (o)). */

import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { writesOn } from '../steps/cluster.js';
import { acceptsAnyLoss } from './forced-failovers.js';

const names = 'ANY 1 (n1, n2, n3)';

/** n2 alone is left for a moment, an operator accepts the loss there, and the others are back before it has come to anything. */
function comesToNothing(stage: Stage): void {
  stage.cut('n2', ['n1', 'n3']);
  stage.run(5000);
  stage.server('n2').operatorWord = true;
  stage.run(2500);
  stage.heal('n2');
  stage.run(120_000);
  stage.expect('n1 goes on', stage.isMaster('n1'));
}

export const outdatedAcceptedLosses: readonly Scenario[] = [
  {
    name: 'I6 a loss is accepted, the master is back in time, the session stays open, and that standby is cut off much later',
    why: 'it would give up a healthy cluster, and take its place with a higher epoch when the cut is over',
    setting: { nodes: 3, names },
    play(stage) {
      comesToNothing(stage);
      acceptsAnyLoss(stage, ['S1', 'S2']);
      stage.isolate('n2');
      writesOn(stage, ['n1', 'n2'], 40_000);
      stage.server('n2').operatorWord = null;
    },
    without: {
      rule: 'a loss is accepted until a master is seen again',
      replacements: one('core/election/failover-request.js', ' && !k.isLossOutdated', ''),
      shows: /^S[12]: /,
    },
  },
  {
    name: 'I6 the same, but the others are lost for good, and the word is given anew',
    why: 'only the word of that time is outdated',
    setting: { nodes: 3, names },
    play(stage) {
      comesToNothing(stage);
      stage.server('n2').operatorWord = null;
      stage.run(2000);
      acceptsAnyLoss(stage, []);
      stage.powerOff('n1', 'n3');
      stage.server('n2').operatorWord = true;
      stage.until('it is heard', () =>
        stage.decisions('operator-failover').some(({ details }) => details['acceptLoss'] === true),
      );
      stage.untilDecision('n2', 'epoch-established');
      stage.server('n2').operatorWord = null;
    },
  },
  {
    name: 'I6 an operator takes the word back while its election is under way',
    why: 'they have found that the others are only cut off, and were told that it ends with their session',
    setting: { nodes: 3, names },
    play(stage) {
      acceptsAnyLoss(stage, ['S1', 'S2']);
      stage.isolate('n2');
      stage.run(20_000);
      stage.server('n2').operatorWord = true;
      stage.untilDecision('n2', 'operator-failover');
      stage.server('n2').operatorWord = null;
      stage.say('taken back');
      writesOn(stage, ['n1', 'n2'], 30_000);
    },
    without: {
      rule: 'the word is read once more before the promotion',
      replacements: one('core/election/promotion.js', '!isLossAccepted(k)', 'false'),
      shows: /^S[12]: /,
    },
  },
];
