/** Sync off: what the master's worker says on a voter after the candidate's last look there, and before that one has the vote (I21). */
import { writesOn } from './circumstances.js';
import { one, type Scenario } from './scenario.js';
import type { Stage } from './stage.js';

export function untilWord(stage: Stage): void {
  const session = [...stage.server('w1').sessions].find(({ owner }) => owner === 'n1');
  stage.until('n1 says something on w1', () => (session?.idleSince ?? 0) > stage.now - 1.5);
}

/** n1 hears nothing of that, and believes in the vote. */
export function isResetOnWitness(stage: Stage): void {
  stage.cut('n1', 'w1');
  stage.endSessionOn('w1', 'n1');
  writesOn(stage, ['n1', 'n2'], 25_000);
}

/** The worker of n1 has stood still until now. */
export function renewsAndIsReset(stage: Stage, socketsFirst = false): void {
  stage.host('n1').resumeWorker(socketsFirst);
  stage.run(20);
  isResetOnWitness(stage);
}

export const lastLooks: readonly Scenario[] = [
  {
    name: 'I21 a late renewal of the master gets through while the candidate asks for that vote, and its session is reset',
    why: 'by the look before the vote it has been silent for T, and only the one after the vote shows that it was not',
    setting: {
      nodes: 2,
      witnesses: 1,
      names: '',
      settings: { keepaliveTimeMs: 1000, keepaliveCount: 3, leaseTtlMs: 2700 },
    },
    play(stage) {
      untilWord(stage);
      stage.run(300);
      stage.write('n1');
      stage.run(5);
      stage.cut('n1', 'n2');
      stage.run(600);
      untilWord(stage);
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
    without: {
      rule: 'a lease is over only by looks with the votes in hand',
      replacements: one('core/election/voting.js', 'if (awaitsLastLooks(k, e))', 'if (false)'),
      shows: /^S1: /,
    },
  },
  {
    name: 'I21 a renewal of the master is held up until its vote has run out, and its worker wakes up to the answer',
    why: 'the last look has shown that session silent when nothing could be said in it any more',
    setting: { nodes: 2, witnesses: 1, names: '' },
    play(stage) {
      untilWord(stage);
      stage.write('n1');
      stage.run(5);
      stage.cut('n1', ['n2', 'w1']);
      // Else the last look comes with the guard.
      stage.server('w1').clock.jump(200);
      stage.run(8900);
      stage.host('n1').stallWorker();
      stage.run(680);
      stage.heal('n1', 'w1');
      stage.run(20);
      renewsAndIsReset(stage, true);
    },
    without: {
      rule: 'no answer brings back a vote that has run out',
      replacements: one('core/links.js', ' && !hasRunOut(k, link.vote)', ''),
      shows: /^S1: /,
    },
  },
];
