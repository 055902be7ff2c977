/** A promotion was never recorded, and a later promotion bypassed it (I17). */
import { withPriority } from '../../model/planned-work.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { stallsAsPromoted, workerStartsServer } from '../steps/cluster.js';
import { killWorkerAndGuard } from '../steps/guards.js';

const five = { nodes: 5, names: 'ANY 1 (n1, n2, n3, n4, n5)', neverMaster: ['n3', 'n4', 'n5'] };
const leftPointed = one('core/election/new-epoch.js', 'stopLostBranches(k, turn, e);', '');
const leavesLate = one(
  'core/roles/coming-back.js',
  'otherHistory && followsDeadEnd(',
  'false && followsDeadEnd(',
);

function promotedIsCopiedFirst(stage: Stage, backAfterMs: number): void {
  stallsAsPromoted(stage);
  const followers = ['n3', 'n4', 'n5'];
  stage.until('all follow', () => followers.every((name) => stage.server(name).branch.tli === 2));
  // Nobody stops that server, so its promotion seems as if it could still be recorded.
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
    name: 'I17 an unrecorded promotion is bypassed by one with the same timeline number, and becomes master after all',
    why: 'the list of promotions omits that number, so the other server with that number would seem to be of the same history',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      stage.run(1000);
      stallsAsPromoted(stage);
      stage.until('n3 has the promotion', () => stage.server('n3').branch.tli === 2);
      stage.powerOff('n2');
      workerStartsServer(stage, 'n1');
      stage.untilDecision('n1', 'promoted');
      stage.until('n1 has its cluster state', () => stage.row('n1').promotions.at(-1)?.timeline === 2);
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
    name: 'I17 an operator changes a node on a promoted server that has not yet recorded its epoch',
    why: 'the change is on a majority, and the old master would bypass that server',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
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
        ...one('core/election/repoint.js', 'hidesNewerClusterState(k, link.observation)', 'false'),
      ],
      shows: /S3/,
    },
  },
  {
    name: "I17 only one of five nodes receives an operator's change on a promoted server, which is then lost for good",
    why: 'the others are a majority without that change, and the node that has it can neither lead nor be waited for',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      const others = ['n1', 'n4', 'n5'];
      stage.run(1000);
      stage.cut('n1', ['n2', 'n3', 'n4', 'n5']);
      // Nobody acknowledges these commits and no other node has them, so n3 forks off before the end of n1.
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
    name: 'I17 a node that waits for its copy still follows the promoted server, which is copied first',
    why: 'no election has held its vote since, and the copy has the same timeline number',
    setting: five,
    script: (stage) => promotedIsCopiedFirst(stage, 1500),
    without: {
      rule: 'a node that waits for its copy leaves a dead-end timeline meanwhile',
      // Here the new master gets that node's vote and stops its stream too. In general it may not reach the
      // node.
      replacements: [
        ...one(
          'core/roles/coming-back.js',
          'its turn comes.\n        if (',
          'its turn comes.\n        if (false && ',
        ),
        ...leftPointed,
        ...leavesLate,
      ],
      shows: /^S5: /,
    },
  },
  {
    name: 'I17 a node follows a lost promotion, and the promoted server is copied within two seconds',
    why: "the new master has freed its votes for the copies, so only the node's own worker can end that stream",
    setting: five,
    script(stage) {
      stage.host('n2').copyMs = 100;
      promotedIsCopiedFirst(stage, 100);
    },
    without: {
      rule: 'a standby of another history leaves its source before it waits for the rejoin',
      replacements: leavesLate,
      shows: /^S5: /,
    },
  },
  {
    name: 'I17 a node that waits for its copy follows a lost promotion, and the new master holds its vote while it waits for a majority',
    why: "without that vote, the node's own worker cannot re-point it",
    setting: five,
    script(stage) {
      // The new master would free its votes at once if the workers of these nodes could start their copies.
      stage.at('n1', 'votes-held', () => {
        for (const name of ['n3', 'n4']) stage.host(name).killWorker();
      });
      stage.host('n2').copyMs = 300;
      promotedIsCopiedFirst(stage, 300);
    },
    without: {
      rule: "a worker that holds the vote of a node on a lost timeline ends that node's stream",
      replacements: leftPointed,
      shows: /^S5: /,
    },
  },
];
