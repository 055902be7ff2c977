/** A standby restarts its WAL receiver to take its slot, a moment after it has joined. */

import { one, type Scenario } from '../scenario.js';
import { askSwitchover } from '../steps/cluster.js';

export const reconnectingTarget: readonly Scenario[] = [
  {
    name: 'an accepted switchover waits for a target that is between two WAL receivers',
    why: 'neither the operator nor a dry run can foresee that moment',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      stage.writeAll();
      askSwitchover(stage, 'n2');
      stage.untilDecided('n1', 'switchover-started');
      const { recovery } = stage.server('n2');
      const endsAt = stage.now + 2000;
      stage.until('the stream has been down for 2 s', () => {
        const { receiver } = recovery;
        receiver?.end();
        if (receiver !== null) recovery.receiverGone(receiver);
        return stage.now >= endsAt;
      });
      stage.run(15_000);
      stage.expect('n2 has taken over', stage.isMaster('n2'));
    },
    without: {
      rule: 'the last check of a switchover waits for the stream of its target',
      replacements: one(
        'core/switchover/switchover.js',
        'if (isStreamOnItsWay(',
        'if (false && isStreamOnItsWay(',
      ),
      shows: /n2 has taken over/,
    },
  },
];
