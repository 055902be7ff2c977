/** Sync off: the master's session on a voter was seen silent, spoke again, and was reset before the next look (I21). */

import type { Scenario } from '../scenario.js';
import { writesOn } from '../steps/cluster.js';
import { silenceProves } from '../steps/removed-lease-waits.js';
import { untilContact } from '../steps/sessions.js';

export const renewalsAfterSilence: readonly Scenario[] = [
  {
    name: 'I21 a silent master renews its vote again while the candidate cannot look there for a moment, and is reset',
    why: 'its session lasted longer than lease_ttl after the last word that was seen, and T was counted from there',
    setting: {
      nodes: 2,
      witnesses: 1,
      names: '',
      settings: { keepaliveTimeMs: 1000, keepaliveCount: 15, leaseTtlMs: 12_000 },
    },
    play(stage) {
      stage.run(40_000);
      untilContact(stage, 'n1', 'w1');
      stage.cut('n1', 'w1');
      stage.run(10_100);
      untilContact(stage, 'n2', 'w1');
      stage.cut('n2', ['n1', 'w1']);
      stage.heal('n1', 'w1');
      // Less than 0.6 lease_ttl, also with the time that a new session takes.
      stage.run(6700);
      stage.cut('n1', 'w1');
      stage.endSessionOn('w1', 'n1');
      stage.heal('n2', 'w1');
      writesOn(stage, ['n1', 'n2'], 20_000);
    },
    without: silenceProves,
  },
  {
    name: 'I21 the same with the default times: its worker stands still twice, and the answer to a look is slow',
    why: 'what that look shows is a second older than its answer',
    setting: { nodes: 2, witnesses: 1, names: '' },
    play(stage) {
      const n1 = stage.host('n1');
      stage.run(40_000);
      const ownLastContact = () => [...n1.server.locks.values()][0]?.idleSince ?? 0;
      do untilContact(stage, 'n1', 'w1');
      while (stage.now - ownLastContact() > 60);
      const saidAt = stage.now;
      const at = (ms: number) => stage.run(saidAt + ms - stage.now);
      n1.stallWorker();
      // From here on n2 looks every 4 s.
      at(5300);
      stage.endSessionOn('w1', 'n2');
      at(9250);
      stage.setPaths(['w1'], ['n2'], 'drop');
      at(9380);
      stage.cut('n2', 'w1');
      n1.resumeWorker();
      at(9500);
      n1.stallWorker();
      // The last sight of n1: the first round of n2 comes just when it takes the lease for over.
      at(10_030);
      stage.host('n2').hint();
      at(10_040);
      stage.cut('n2', 'n1');
      at(10_280);
      stage.heal('n2', 'w1');
      stage.run(1);
      stage.cut('n2', 'w1');
      // So that an attempt to connect is under way when the cut ends.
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
