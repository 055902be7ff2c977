/**
 * An operator accepted data loss, but the outage ended before the failover. The request must not act later
 * (I6).
 */

import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { writesOn } from '../steps/cluster.js';
import { acceptsAnyLoss } from './forced-failovers.js';

const names = 'ANY 1 (n1, n2, n3)';

/** n2 is cut off briefly, and an operator accepts data loss there. The cut heals before n2 is promoted. */
function comesToNothing(stage: Stage): void {
  stage.cut('n2', ['n1', 'n3']);
  stage.run(5000);
  stage.server('n2').failoverRequest = true;
  stage.run(2500);
  stage.heal('n2');
  stage.run(120_000);
  stage.expect('n1 goes on', stage.isMaster('n1'));
}

export const outdatedAcceptedLosses: readonly Scenario[] = [
  {
    name: 'I6 a standby is cut off long after data loss was accepted in a session that is still open',
    why: 'the standby would give up a healthy cluster, and win with a higher epoch when the cut heals',
    setting: { nodes: 3, names },
    script(stage) {
      comesToNothing(stage);
      acceptsAnyLoss(stage, ['S1', 'S2']);
      stage.isolate('n2');
      writesOn(stage, ['n1', 'n2'], 40_000);
      stage.server('n2').failoverRequest = null;
    },
    without: {
      rule: 'an accepted loss counts only until a master is seen again',
      replacements: one('core/election/failover-request.js', ' && !k.isLossOutdated', ''),
      shows: /^S[12]: /,
    },
  },
  {
    name: 'I6 data loss is accepted a second time after the first request is outdated and the other nodes are lost',
    why: 'only the first request is outdated',
    setting: { nodes: 3, names },
    script(stage) {
      comesToNothing(stage);
      stage.server('n2').failoverRequest = null;
      stage.run(2000);
      acceptsAnyLoss(stage, []);
      stage.powerOff('n1', 'n3');
      stage.server('n2').failoverRequest = true;
      stage.until('it is heard', () =>
        stage.decisions('operator-failover').some(({ details }) => details['acceptLoss'] === true),
      );
      stage.untilDecision('n2', 'epoch-established');
      stage.server('n2').failoverRequest = null;
    },
  },
  {
    name: 'I6 an operator cancels the failover request during its election',
    why: 'the operator has found that the other nodes are only cut off, and relies on the request ending with the session',
    setting: { nodes: 3, names },
    script(stage) {
      acceptsAnyLoss(stage, ['S1', 'S2']);
      stage.isolate('n2');
      stage.run(20_000);
      stage.server('n2').failoverRequest = true;
      stage.untilDecision('n2', 'operator-failover');
      stage.server('n2').failoverRequest = null;
      stage.say('taken back');
      writesOn(stage, ['n1', 'n2'], 30_000);
    },
    without: {
      rule: 'the failover request is read again before the promotion',
      replacements: one('core/election/promotion.js', '!isLossAccepted(k)', 'false'),
      shows: /^S[12]: /,
    },
  },
];
