/**
 * Sync off: the master's session on a voter is seen silent, renews again, and is reset before the next poll
 * (I21).
 */

import type { Scenario } from '../scenario.js';
import { writesOn } from '../steps/cluster.js';
import { silenceProves } from '../steps/removed-lease-waits.js';
import { untilContact } from '../steps/sessions.js';

export const renewalsAfterSilence: readonly Scenario[] = [
  {
    name: 'I21 a silent master renews its vote again while the candidate briefly cannot poll that voter, and is reset',
    why: 'the session lasted longer than lease_ttl after the last contact that was seen, and T was counted from that contact',
    setting: {
      nodes: 2,
      witnesses: 1,
      names: '',
      settings: { keepaliveTimeMs: 1000, keepaliveCount: 15, leaseTtlMs: 12_000 },
    },
    script(stage) {
      stage.run(40_000);
      untilContact(stage, 'n1', 'w1');
      stage.cut('n1', 'w1');
      stage.run(10_100);
      untilContact(stage, 'n2', 'w1');
      stage.cut('n2', ['n1', 'w1']);
      stage.heal('n1', 'w1');
      // Less than 0.6 lease_ttl, including the time to open a new session.
      stage.run(6700);
      stage.cut('n1', 'w1');
      stage.endSessionOn('w1', 'n1');
      stage.heal('n2', 'w1');
      writesOn(stage, ['n1', 'n2'], 20_000);
    },
    without: silenceProves,
  },
  {
    name: 'I21 with default timeouts, a master that hangs twice renews unseen while the answer to a poll is slow',
    why: 'the result of that poll is a second old when it arrives',
    setting: { nodes: 2, witnesses: 1, names: '' },
    script(stage) {
      const n1 = stage.host('n1');
      stage.run(40_000);
      const ownLastContact = () => [...n1.server.locks.values()][0]?.idleSince ?? 0;
      do untilContact(stage, 'n1', 'w1');
      while (stage.now - ownLastContact() > 60);
      const loggedAt = stage.now;
      const at = (ms: number) => stage.run(loggedAt + ms - stage.now);
      n1.stallWorker();
      // From here on, n2 polls every 4 s.
      at(5300);
      stage.endSessionOn('w1', 'n2');
      at(9250);
      stage.setPaths(['w1'], ['n2'], 'drop');
      at(9380);
      stage.cut('n2', 'w1');
      n1.resumeWorker();
      at(9500);
      n1.stallWorker();
      // n2 sees n1 for the last time, so its first round starts just when it takes the lease for ended.
      at(10_030);
      stage.host('n2').hint();
      at(10_040);
      stage.cut('n2', 'n1');
      at(10_280);
      stage.heal('n2', 'w1');
      stage.run(1);
      stage.cut('n2', 'w1');
      // Ensures that a connection attempt is under way when the cut heals.
      at(10_400);
      stage.setPaths(['n2'], ['w1'], 'reject');
      at(10_800);
      stage.cut('n2', 'w1');
      at(16_230);
      n1.resumeWorker();
      at(16_240);
      stage.cut('n1', 'w1');
      stage.endSessionOn('w1', 'n1');
      stage.heal('n2', 'w1');
      writesOn(stage, ['n1', 'n2'], 20_000);
    },
    without: silenceProves,
  },
];
