/** The lease of a former master where the election goes by other voters than that lease, or by an operator's word (I21). */
import { acceptsAnyLoss } from './by-hand.js';
import { resetVotes, writesOn } from './circumstances.js';
import { one, type Scenario } from './scenario.js';
import { untilWordOf } from './words.js';

export const otherMajorities: readonly Scenario[] = [
  {
    name: 'I21 a lost majority is given up by a worker that stood still, and the master believes in its vote',
    why: 'what that worker did not hear is no silence, and the lease rests on a voter that is left',
    setting: { nodes: 3, names: '' },
    play(stage) {
      acceptsAnyLoss(stage);
      stage.powerOff('n3');
      stage.host('n2').stallWorker();
      stage.run(20_000);
      untilWordOf(stage, 'n1', 'n2');
      stage.cut('n1', 'n2');
      resetVotes(stage, 'n1', ['n2']);
      stage.server('n2').operatorWord = true;
      stage.host('n2').resumeWorker();
      writesOn(stage, ['n1', 'n2'], 20_000);
      stage.expectDecided('master-ready', 'n2');
      stage.server('n2').operatorWord = null;
    },
    without: {
      rule: 'the end of a lease is proved on the voters that are left, too',
      replacements: one(
        'core/election/voting.js',
        '= leaseOverAt(k, oldMaster)',
        '= isForced(k) ? 0 : leaseOverAt(k, oldMaster)',
      ),
      shows: /^S1: /,
    },
  },
];
