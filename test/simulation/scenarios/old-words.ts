/** An operator's word on a pause that was true when it was said, in a session that stays open (I29). */
import { withPause } from '../planned-work-model.js';
import { writesOn } from './circumstances.js';
import { one, type Scenario } from './scenario.js';

export const oldWords: readonly Scenario[] = [
  {
    name: 'I29 a paused master is said to be down, is started again in time, and is cut off much later',
    why: 'it goes on in the same epoch, and the word counts for as long as the row is the same',
    setting: { nodes: 3, names: '' },
    play(stage) {
      const row = stage.row('n1');
      stage.server('n1').writeRow(withPause({ ...row, version: row.version + 1 }, 'on'));
      stage.host('n1').hint();
      stage.run(5000);
      stage.server('n1').stop(() => undefined);
      stage.run(2000);
      // SELECT pgkeeper.resume(master_is_down => true), in a psql that is left open.
      stage.server('n2').overruled = stage.row('n2').version;
      stage.run(1000);
      stage.server('n1').start();
      stage.run(60_000);
      stage.expect('n1 goes on', stage.isMaster('n1') && stage.row('n1').epoch === row.epoch);
      stage.isolate('n1');
      writesOn(stage, ['n1', 'n2'], 40_000);
      stage.server('n2').overruled = null;
    },
    without: {
      rule: 'whoever begins to lead in a pause writes the row anew',
      replacements: one('core/roles/membership.js', '!outdateWords(k, turn, m)', 'true'),
      shows: /^S1: /,
    },
  },
];
