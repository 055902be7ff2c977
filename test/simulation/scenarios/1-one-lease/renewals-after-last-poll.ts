/**
 * Sync off: the master renews a vote after the candidate's last poll of that voter, and before the candidate
 * has the vote (I21).
 */

import type { Scenario } from '../scenario.js';
import { writesOn } from '../steps/cluster.js';
import { noticeUnheeded } from '../steps/removed-lease-waits.js';
import { renewsAndIsReset, untilContact } from '../steps/sessions.js';

export const renewalsAfterLastPoll: readonly Scenario[] = [
  {
    name: 'I21 a late renewal of the master arrives while the candidate asks for that vote, and its session is reset',
    why: 'the poll before the vote shows silence for T, and only the poll after the vote shows the renewal',
    setting: {
      nodes: 2,
      witnesses: 1,
      names: '',
      settings: { keepaliveTimeMs: 1000, keepaliveCount: 3, leaseTtlMs: 2700 },
    },
    script(stage) {
      untilContact(stage, 'n1', 'w1');
      stage.run(300);
      stage.write('n1');
      stage.run(5);
      stage.cut('n1', 'n2');
      stage.run(600);
      untilContact(stage, 'n1', 'w1');
      stage.run(5);
      stage.cut('n1', 'w1');
      stage.run(2380);
      stage.heal('n1', 'w1');
      stage.run(20);
      stage.cut('n1', 'w1');
      stage.run(200);
      stage.cut('n2', 'w1');
      stage.endSessionOn('w1', 'n1');
      stage.run(420);
      stage.heal('n2', 'w1');
      writesOn(stage, ['n1', 'n2'], 8000);
    },
    without: noticeUnheeded,
  },
  {
    name: "I21 a renewal is delayed until the vote has expired, and the master's worker wakes up to the answer",
    why: 'that answer would revive the vote long after the other nodes found the session silent',
    setting: { nodes: 2, witnesses: 1, names: '' },
    script(stage) {
      untilContact(stage, 'n1', 'w1');
      stage.write('n1');
      stage.run(5);
      stage.cut('n1', ['n2', 'w1']);
      // Otherwise the last poll coincides with the guard's deadline.
      stage.server('w1').clock.jump(200);
      stage.run(8900);
      stage.host('n1').stallWorker();
      stage.run(680);
      stage.heal('n1', 'w1');
      stage.run(20);
      renewsAndIsReset(stage, true);
    },
    without: noticeUnheeded,
  },
];
