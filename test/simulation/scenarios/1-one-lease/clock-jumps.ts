/** Wall clocks that jump: each server tells by its own how long ago something was said there (I2, I21). */

import { one, type Scenario } from '../scenario.js';
import { crashesForGood, resetVotes, writesOn } from '../steps/cluster.js';
import { noticeUnheeded, rivalsByOwnTtl, silenceProves } from '../steps/removed-lease-waits.js';
import { lastContact, renewsAndIsReset, setLeaseTtl, untilContact } from '../steps/sessions.js';

export const clockJumps: readonly Scenario[] = [
  {
    name: 'I21 sync off: the clock of a voter is set forward when the master has just renewed there and is cut off',
    why: 'its last word looks an hour old, and its session seems to have ended long after it',
    setting: { nodes: 3, names: '', neverMaster: ['n3'], settings: { leaseTtlMs: 14_000 } },
    play(stage) {
      stage.writeAll();
      untilContact(stage, 'n2', 'n3');
      stage.cut('n1', 'n2');
      untilContact(stage, 'n1', 'n3', stage.now + 3000);
      stage.run(3);
      stage.cut('n1', 'n3');
      stage.server('n3').clock.jump(3_600_000);
      untilContact(stage, 'n2', 'n3');
      stage.run(50);
      // A timer of PostgreSQL that is still pending finds the time of that session over.
      stage.endSessionOn('n3', 'n1');
      stage.untilMaster('n2');
      stage.run(2000);
    },
    without: silenceProves,
  },
  {
    name: 'I21 sync off: the clock of a voter is set forward by 2 s while the master is silent there, which renews once more',
    why: 'its silence looks 2 s longer than it is',
    setting: { nodes: 2, witnesses: 1, names: '' },
    play(stage) {
      const n1 = stage.host('n1');
      stage.run(40_000);
      // Until the next look of n2 is less than a second after a word of n1. A new session shifts its rhythm.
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
    name: 'I21 sync off: the clock of a voter is set forward by 200 ms, and the master renews in the last moment',
    why: 'by that clock its vote has run out already',
    setting: { nodes: 2, witnesses: 1, names: '' },
    play(stage) {
      const n1 = stage.host('n1');
      stage.run(40_000);
      // Its own vote lasts as long as that one.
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
    why: 'its votes keep their time, and the new margin is nearly all of that',
    setting: { nodes: 3, names: '', settings: { leaseTtlMs: 600 } },
    play(stage) {
      for (const { name } of stage.cluster.hosts) setLeaseTtl(stage, name, 10_000);
      stage.run(20_000);
      stage.expectNotDecided('lease-lapsed');
    },
    without: {
      rule: 'the margin of a vote is that of its own time',
      replacements: one(
        'core/links/renewal.js',
        'Math.min(vote.ttlMs, settings.leaseTtlMs)',
        'settings.leaseTtlMs',
      ),
      shows: /lease-lapsed/,
    },
  },
  {
    name: 'I2 sync off: the machine of the master sleeps through a failover, and wakes up behind a cut',
    why: 'by its monotonic clock the lease has just been renewed',
    setting: { nodes: 3, names: '', neverMaster: ['n3'], settings: { leaseTtlMs: 14_000 } },
    play(stage) {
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
    name: 'I21 sync off: lease_ttl is lowered on one node so far, and who is elected before it is cut off',
    why: 'that one has the longer lease still',
    setting: { nodes: 5, names: '', neverMaster: ['n4', 'n5'] },
    play(stage) {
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
      rule: 'the lease of a rival is waited for by T, not by the own lease_ttl',
      replacements: rivalsByOwnTtl,
      shows: /^S1: /,
    },
  },
];
