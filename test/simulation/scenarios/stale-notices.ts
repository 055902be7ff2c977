/** Sync off: notices that the master does not find, and notices that come back though it is there (I21, I26). */
import { mistakenly } from '../mutation.js';
import { landsInOtherDatabase } from './locks.js';
import { type Scenario } from './scenario.js';
import type { Stage } from './stage.js';
import { renewsAndIsReset, untilWordOf } from './words.js';

function hasNotice(stage: Stage, giver: string, voter: string): boolean {
  return [...stage.server(voter).sessions].some(
    ({ owner, noticeTo }) => owner === giver && noticeTo === 'n1',
  );
}

export const staleNotices: readonly Scenario[] = [
  {
    name: 'I21 a notice is given in another database than the master renews its vote in',
    why: 'PostgreSQL keeps the same key apart in each database',
    setting: { nodes: 2, witnesses: 1, names: '' },
    play(stage) {
      landsInOtherDatabase(stage, 'n2', 'w1');
      stage.cut('n1', 'n2');
      stage.run(6000);
      untilWordOf(stage, 'n1', 'w1');
      stage.host('n1').stallWorker();
      stage.until('n2 has given notice', () => hasNotice(stage, 'n2', 'w1'), 15_000);
      stage.run(3500);
      renewsAndIsReset(stage);
    },
    without: {
      rule: 'notices are looked for in pg_locks, which shows all databases',
      replacements: [],
      inModel: (cluster) => mistakenly(cluster, 'notices-by-database'),
      shows: /^S1: /,
    },
  },
];
