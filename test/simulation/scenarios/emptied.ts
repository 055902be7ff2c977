/** The names of a master become empty while others may still be elected by a row with sync in effect, and so wait for no lease (I10, I16). */
import { removeNode, restartWorker, seemsDead, takesNobody, writesOn } from './circumstances.js';
import { one, type Scenario } from './scenario.js';
import type { Stage } from './stage.js';
import { takesNoStandby } from './streams.js';

const standbys = ['n2', 'n3', 'n4', 'n5'];

/** Clients of n1 write when the next master has begun to acknowledge. */
function writesBesideNext(stage: Stage): void {
  const next = stage.untilAnyMaster(standbys);
  stage.writeThrough(next);
  writesOn(stage, ['n1', next], 15_000);
}

/** The core that leaves the names alone while a row is on its way. */
export const withoutHoldAgain = one(
  'core/sync/master-sync.js',
  '|| holdAgain(k, turn, m, obs, registry)',
  '',
);

export const emptied: readonly Scenario[] = [
  {
    name: 'I16 the only node that the names mean is removed, and the row that ends sync gets to nobody',
    why: 'the next worker takes the names of before for those of a receiver that is no node, and empties them after T',
    setting: { nodes: 5, names: 'FIRST 1 (n2)' },
    play(stage) {
      const n1 = stage.server('n1');
      let takesStandbys = () => {};
      stage.writeThrough('n1');
      // A firewall lets nobody in from now on; its worker gets out.
      stage.at('n1', 'sync-change', () => {
        takesNobody(stage, 'n1');
        takesStandbys = takesNoStandby(n1);
        for (const name of standbys) stage.resetStream(name);
      });
      removeNode(stage, 'n2');
      stage.until('n1 has the row', () => stage.row('n1').syncWished === 0);
      restartWorker(stage);
      stage.run(20_000);
      stage.host('n1').killWorker();
      writesBesideNext(stage);
      Reflect.deleteProperty(n1, 'accept');
      takesStandbys();
    },
    without: {
      rule: 'names that mean no node are emptied only by a row that is established',
      replacements: one(
        'core/sync/foreign-names.js',
        'm.establishedVersion !== k.registry?.version',
        'false',
      ),
      shows: /^S1: /,
    },
  },
  {
    name: 'I10 people take their ALTER SYSTEM back while the row that switches sync on gets to no majority',
    why: 'that ends the hold, and whoever has read that row takes the master for one that acknowledges nothing alone',
    setting: { nodes: 5, names: '' },
    play(stage) {
      const n1 = stage.server('n1');
      const setNames = (autoNames: string | null) => {
        n1.alterSystem({ autoNames });
        n1.reload();
      };
      stage.writeThrough('n1');
      for (const name of ['n3', 'n4', 'n5']) stage.stallStream(name);
      setNames('ANY 1 (n2, n3)');
      stage.until('n2 has the row', () => stage.row('n2').syncNeeded > 0);
      stage.run(10_000);
      setNames(null);
      stage.run(60_000);
      seemsDead(stage, 'n1', standbys);
      writesBesideNext(stage);
    },
    without: {
      rule: 'names that ask for less than a row on its way give way to the hold',
      replacements: withoutHoldAgain,
      shows: /^S1: /,
    },
  },
];
