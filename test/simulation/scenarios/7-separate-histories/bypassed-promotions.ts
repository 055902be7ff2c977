/** Promotions that got no row of their own before somebody else was promoted past them (I17). */
import { withPriority } from '../../model/planned-work.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { stallsAsPromoted, workerStartsServer } from '../steps/cluster.js';
import { killWorkerAndGuard } from '../steps/guards.js';

const five = { nodes: 5, names: 'ANY 1 (n1, n2, n3, n4, n5)', neverMaster: ['n3', 'n4', 'n5'] };
const leftPointed = one('core/election/new-epoch.js', 'stopLostBranches(k, turn, e);', '');

function promotedIsCopiedFirst(stage: Stage, backAfterMs: number): void {
  stallsAsPromoted(stage);
  const followers = ['n3', 'n4', 'n5'];
  stage.until('all follow', () => followers.every((name) => stage.server(name).branch.tli === 2));
  // Nobody ends that server, so it looks like a promotion that may still get its row.
  killWorkerAndGuard(stage.host('n2'));
  stage.run(5000);
  stage.isolate('n2');
  stage.cut('n1', 'n5');
  workerStartsServer(stage, 'n1');
  stage.untilDecision('n1', 'promoted');
  stage.heal('n1', 'n5');
  stage.run(backAfterMs);
  stage.heal('n2');
  stage.host('n2').startWorker();
  stage.run(90_000);
}

export const bypassedPromotions: readonly Scenario[] = [
  {
    name: 'I17 a promotion without a row is passed over by one of the same number, and leads after all',
    why: 'the list of promotions leaves that number out, and the other server of that number seemed to be of the same history',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    play(stage) {
      stage.run(1000);
      stallsAsPromoted(stage);
      stage.until('n3 has the promotion', () => stage.server('n3').branch.tli === 2);
      stage.powerOff('n2');
      workerStartsServer(stage, 'n1');
      stage.untilDecision('n1', 'promoted');
      stage.until('n1 has its row', () => stage.row('n1').promotions.at(-1)?.timeline === 2);
      stage.run(1000);
      stage.powerOff('n1');
      stage.boot('n2');
      stage.untilAnyMaster(['n2', 'n3']);
      stage.boot('n1');
      stage.run(60_000);
    },
    without: {
      rule: 'a timeline that the list of promotions leaves out is of another history',
      replacements: one('core/history/ranking.js', 'return isPassedOver(', 'return false && isPassedOver('),
      shows: /S5/,
    },
  },
  {
    name: 'I17 people change a node on a server that is promoted and has no row of its epoch yet',
    why: 'their change is on a majority, and the master of before would pass that server over',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    play(stage) {
      stage.run(1000);
      stallsAsPromoted(stage);
      stage.until('n2 is promoted', () => stage.server('n2').writable);
      const row = stage.row('n2');
      stage.server('n2').writeRow(withPriority({ ...row, version: row.version + 1 }, 'n3', 50));
      stage.until('n3 has that', () => stage.server('n3').row?.version === row.version + 1);
      stage.powerOff('n2');
      workerStartsServer(stage, 'n1');
      stage.run(120_000);
    },
    without: {
      rule: 'a promotion with a change of the registry is not passed over',
      replacements: [
        ...one('core/election/overtaken.js', 'compareRegistry(theirs.registry, ours.registry) > 0', 'false'),
        ...one('core/election/freeze.js', 'hidesNewerRow(k, link.obs)', 'false'),
      ],
      shows: /S3/,
    },
  },
  {
    name: 'I17 the same with five nodes, and only one other has the change when the promoted server is lost for good',
    why: 'the others are a majority without that row, and the one that has it can neither lead nor be waited for',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3)' },
    play(stage) {
      const others = ['n1', 'n4', 'n5'];
      stage.run(1000);
      stage.cut('n1', ['n2', 'n3', 'n4', 'n5']);
      // Acknowledged by nobody, and more than the others have: n3 branches off before its end.
      for (let i = 0; i < 5; i++) stage.write('n1');
      stage.run(10);
      stage.at('n2', 'promoting', () => {
        stage.cut(['n2', 'n3'], others);
        stage.cluster.world.after(2, () => stage.host('n2').stallWorker());
      });
      stage.powerOff('n1');
      stage.untilDecision('n2', 'promoting');
      stage.until('n2 is promoted', () => stage.server('n2').writable);
      const row = stage.row('n2');
      stage.server('n2').writeRow(withPriority({ ...row, version: row.version + 1 }, 'n5', 50));
      stage.until('n3 has that', () => stage.server('n3').end >= stage.server('n2').end);
      stage.powerOff('n2');
      stage.heal(['n3'], others);
      stage.heal(others, others);
      workerStartsServer(stage, 'n1');
      stage.untilAnyMaster(['n3', ...others], 120_000);
    },
    without: {
      rule: 'a change that a majority shows not to have is passed over',
      replacements: one('core/election/overtaken.js', ' && !isOnNoMajority(k, theirs.registry)', ''),
      shows: /one of n3, n1, n4, n5 is master/,
    },
  },
  {
    name: 'I17 a node waits for its turn to be copied, and still follows the promoted server, which is copied first',
    why: 'no election has held its vote since, and the copy has the same timeline number',
    setting: five,
    play: (stage) => promotedIsCopiedFirst(stage, 1500),
    without: {
      rule: 'who waits for its turn leaves a dead end meanwhile',
      // Here the new master gets its vote and does it, too. That one may not reach it.
      replacements: [
        ...one(
          'core/roles/coming-back.js',
          'its turn comes.\n        if (',
          'its turn comes.\n        if (false && ',
        ),
        ...leftPointed,
      ],
      shows: /^S5: /,
    },
  },
  {
    name: 'I17 the same, and the new master has the vote of that node while it waits for a majority to follow',
    why: 'without that vote its own worker cannot point it anywhere',
    setting: five,
    play: (stage) => promotedIsCopiedFirst(stage, 1800),
    without: {
      rule: 'who has the vote of a lost branch ends its stream',
      replacements: leftPointed,
      shows: /^S5: /,
    },
  },
];
