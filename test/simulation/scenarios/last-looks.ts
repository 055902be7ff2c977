/** Sync off: what the master's worker says on a voter after the candidate's last look there, and before that one has the vote (I21). */
import { writesOn } from './circumstances.js';
import { one, type Scenario } from './scenario.js';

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
      const session = [...stage.server('w1').sessions].find(({ owner }) => owner === 'n1');
      const untilWord = () =>
        stage.until('n1 says something on w1', () => (session?.idleSince ?? 0) > stage.now - 1.5);
      untilWord();
      stage.run(300);
      stage.write('n1');
      stage.run(5);
      stage.cut('n1', 'n2');
      stage.run(600);
      untilWord();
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
];
