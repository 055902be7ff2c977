/** Wall clocks that jump: each server tells by its own how long ago something was said there (I2, I21). */
import { crashesForGood, resetVotes, writesOn } from './circumstances.js';
import { renewsAndIsReset } from './last-looks.js';
import { one, type Scenario } from './scenario.js';
import type { Stage } from './stage.js';

function lastWord(stage: Stage, voter: string, worker: string): number {
  const said = [...stage.server(voter).sessions].filter(
    ({ kind, owner }) => kind === 'worker' && owner === worker,
  );
  return Math.max(0, ...said.map(({ idleSince }) => idleSince));
}

function untilSaid(
  stage: Stage,
  voter: string,
  worker: string,
  after = lastWord(stage, voter, worker),
): void {
  const isLater = () => lastWord(stage, voter, worker) > after;
  stage.until(`${worker} says something on ${voter}`, isLater, 10_000);
}

/** The core that waits for the lease of a rival by its own lease_ttl. */
export const rivalsByOwnTtl = one(
  'core/votes/lease.js',
  'Math.max(...grants) + failoverTimeMs(k.settings)',
  'Math.max(...grants) + k.settings.leaseTtlMs',
);

export const clocks: readonly Scenario[] = [
  {
    name: 'I21 sync off: the clock of a voter is set forward when the master has just renewed there and is cut off',
    why: 'its last word looks an hour old, and its session seems to have ended long after it',
    setting: { nodes: 3, names: '', neverMaster: ['n3'], settings: { leaseTtlMs: 14_000 } },
    play(stage) {
      stage.writeAll();
      untilSaid(stage, 'n3', 'n2');
      stage.cut('n1', 'n2');
      untilSaid(stage, 'n3', 'n1', stage.now + 3000);
      stage.run(3);
      stage.cut('n1', 'n3');
      stage.server('n3').clock.jump(3_600_000);
      untilSaid(stage, 'n3', 'n2');
      stage.run(50);
      // A timer of PostgreSQL that is still pending finds the time of that session over.
      stage.endSessionOn('n3', 'n1');
      stage.untilMaster('n2');
      stage.run(2000);
    },
    without: {
      rule: 'what was said before a jump of the clock counts as missed',
      replacements: [
        ...one('core/lease-trace.js', ' || wasSetForward(k, link, now)', ''),
        // An older word than before would pass for that of another session. That covers the master's worker, and no rival.
        ...one(
          'core/lease-trace.js',
          'saidAt >= trace.saidAt - leaseMarginMs(k.settings)',
          'Number.isFinite(saidAt)',
        ),
      ],
      shows: /^S1: /,
    },
  },
  {
    name: 'I21 sync off: the clock of a voter is set forward by 2 s while the master is silent there, which renews once more',
    why: 'the last look has shown a silence after which nothing can be said, and that was 2 s shorter',
    setting: { nodes: 2, witnesses: 1, names: '' },
    play(stage) {
      const n1 = stage.host('n1');
      stage.run(40_000);
      // Until the next look of n2 is less than a second after a word of n1. A new session shifts its rhythm.
      for (let i = 0; i === 0 || stage.now - lastWord(stage, 'w1', 'n2') < 3000; i++) {
        stage.run(100);
        if (i % 3 === 0) stage.endSessionOn('w1', 'n2');
        untilSaid(stage, 'w1', 'n1');
      }
      stage.run(5);
      stage.cut('n1', 'n2');
      n1.stallWorker();
      stage.server('w1').clock.jump(2000);
      stage.run(7800);
      renewsAndIsReset(stage);
    },
    without: {
      rule: 'a silence counts from the jump of the clock that tells it',
      replacements: one('core/lease-trace.js', 'Math.max(trace.saidAt, link.missedUntil)', 'trace.saidAt'),
      shows: /^S1: /,
    },
  },
  {
    name: 'I21 sync off: the clock of a voter is set forward by too little to be noticed, and the master renews in the last moment',
    why: 'the last look came 200 ms before the vote would have run out',
    setting: { nodes: 2, witnesses: 1, names: '' },
    play(stage) {
      const n1 = stage.host('n1');
      stage.run(40_000);
      // Its own vote lasts as long as that one.
      do untilSaid(stage, 'w1', 'n1');
      while (stage.now - lastWord(stage, 'n1', 'n1') > 60);
      stage.run(5);
      stage.cut('n1', 'n2');
      n1.stallWorker();
      stage.server('w1').clock.jump(200);
      stage.run(9380);
      renewsAndIsReset(stage);
    },
    without: {
      rule: 'the last look leaves room for a jump that is not noticed',
      replacements: one(
        'core/lease-trace.js',
        'leaseTtlMs - leaseMarginMs(settings) / 2',
        'leaseTtlMs - leaseMarginMs(settings)',
      ),
      shows: /^S1: /,
    },
  },
  {
    name: 'I1 sync off: lease_ttl is raised from 600 ms to 10 s under a healthy master',
    why: 'its votes keep their time, and the new margin is nearly all of that',
    setting: { nodes: 3, names: '', settings: { leaseTtlMs: 600 } },
    play(stage) {
      for (const host of stage.cluster.hosts) {
        host.settings = { ...host.settings, leaseTtlMs: 10_000 };
        host.worker?.changeSettings({ ...host.settings, name: host.name });
      }
      stage.run(20_000);
      stage.expectNotDecided('lease-lapsed');
    },
    without: {
      rule: 'the margin of a vote is that of its own time',
      replacements: one(
        'core/lease-trace.js',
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
