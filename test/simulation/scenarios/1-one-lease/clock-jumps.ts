/** Wall clocks jump. Each server measures by its own clock how long a session has been idle (I2, I21). */

import { one, type Scenario } from '../scenario.js';
import { crashesForGood, resetVotes, writesOn } from '../steps/cluster.js';
import { noticeUnheeded, rivalsByOwnTtl, silenceProves } from '../steps/removed-lease-waits.js';
import { lastContact, renewsAndIsReset, setLeaseTtl, untilContact } from '../steps/sessions.js';

export const clockJumps: readonly Scenario[] = [
  {
    name: "I21 sync off: a voter's clock jumps forward just after the master has renewed there and is cut off",
    why: "the master's last contact seems an hour old, and its session seems to have ended long after that",
    setting: { nodes: 3, names: '', neverMaster: ['n3'], settings: { leaseTtlMs: 14_000 } },
    script(stage) {
      stage.writeAll();
      untilContact(stage, 'n2', 'n3');
      stage.cut('n1', 'n2');
      untilContact(stage, 'n1', 'n3', stage.now + 3000);
      stage.run(3);
      stage.cut('n1', 'n3');
      stage.server('n3').clock.jump(3_600_000);
      untilContact(stage, 'n2', 'n3');
      stage.run(50);
      // A pending timer of PostgreSQL finds that the session has timed out.
      stage.endSessionOn('n3', 'n1');
      stage.untilMaster('n2');
      stage.run(2000);
    },
    without: silenceProves,
  },
  {
    name: "I21 sync off: a voter's clock jumps forward by 2 s while the master is silent, and the master renews once more",
    why: 'the master seems to have been silent for 2 s longer than it was',
    setting: { nodes: 2, witnesses: 1, names: '' },
    script(stage) {
      const n1 = stage.host('n1');
      stage.run(40_000);
      // Repeat until n2's next poll comes less than a second after a contact of n1. A new session shifts n2's
      // rhythm.
      for (let i = 0; i === 0 || stage.now - lastContact(stage, 'n2', 'w1') < 3000; i++) {
        stage.run(100);
        if (i % 3 === 0) stage.endSessionOn('w1', 'n2');
        untilContact(stage, 'n1', 'w1');
      }
      stage.run(5);
      stage.cut('n1', 'n2');
      n1.stallWorker();
      stage.server('w1').clock.jump(2000);
      stage.run(7800);
      renewsAndIsReset(stage);
    },
    without: noticeUnheeded,
  },
  {
    name: "I21 sync off: a voter's clock jumps forward by 200 ms, and the master renews at the last moment",
    why: 'by that clock the vote has already expired',
    setting: { nodes: 2, witnesses: 1, names: '' },
    script(stage) {
      const n1 = stage.host('n1');
      stage.run(40_000);
      // Repeat until n1's local vote lasts as long as its vote on the witness.
      do untilContact(stage, 'n1', 'w1');
      while (stage.now - lastContact(stage, 'n1', 'n1') > 60);
      stage.run(5);
      stage.cut('n1', 'n2');
      n1.stallWorker();
      stage.server('w1').clock.jump(200);
      stage.run(9380);
      renewsAndIsReset(stage);
    },
    without: noticeUnheeded,
  },
  {
    name: 'I1 sync off: lease_ttl is raised from 600 ms to 10 s under a healthy master',
    why: 'the votes keep their old lifetime, and the new margin is nearly all of it',
    setting: { nodes: 3, names: '', settings: { leaseTtlMs: 600 } },
    script(stage) {
      for (const { name } of stage.cluster.hosts) setLeaseTtl(stage, name, 10_000);
      stage.run(20_000);
      stage.expectNotDecided('lease-lapsed');
    },
    without: {
      rule: "the margin of a vote follows from that vote's own lifetime",
      replacements: one(
        'core/links/renewal.js',
        'Math.min(vote.ttlMs, settings.leaseTtlMs)',
        'settings.leaseTtlMs',
      ),
      shows: /lease-lapsed/,
    },
  },
  {
    name: 'I2 sync off: the machine of the master sleeps through a failover, and wakes up behind a partition',
    why: 'by its monotonic clock the lease has just been renewed',
    setting: { nodes: 3, names: '', neverMaster: ['n3'], settings: { leaseTtlMs: 14_000 } },
    script(stage) {
      stage.writeThrough('n1');
      const since = stage.now;
      stage.isolate('n1');
      stage.host('n1').pause();
      stage.untilMaster('n2');
      stage.host('n1').unpause(stage.now - since);
      writesOn(stage, ['n2', 'n1'], 10_000);
    },
  },
  {
    name: 'I21 sync off: lease_ttl is lowered on one node only, and a node that is elected before it is cut off',
    why: 'the elected node still has the longer lease',
    setting: { nodes: 5, names: '', neverMaster: ['n4', 'n5'] },
    script(stage) {
      const n3 = stage.host('n3');
      n3.settings = { ...n3.settings, leaseTtlMs: 2000 };
      n3.killWorker();
      n3.startWorker();
      stage.run(20_000);
      stage.at('n2', 'promoting', () => {
        stage.isolate('n2');
        resetVotes(stage, 'n2', ['n3', 'n4', 'n5']);
      });
      crashesForGood(stage, 'n1');
      stage.untilDecided('n2', 'promoted');
      writesOn(stage, ['n2', 'n3'], 20_000);
      stage.server('n1').startFails = false;
    },
    without: {
      rule: "a candidate waits T for a rival's lease, not its own lease_ttl",
      replacements: rivalsByOwnTtl,
      shows: /^S1: /,
    },
  },
];
