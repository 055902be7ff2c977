/**
 * A node is elected by a row that only a witness has, and the row of its epoch has the voters of before all the same: that witness is out of hand
 * by then, or people have changed the registry where the ballot does not show (I14, I23).
 */
import { awaitsItsRow } from '../promotion-model.js';
import { changeNodes, removeNode, waitsToPromote, writesOn } from './circumstances.js';
import { killWorkerAndGuard } from './guards.js';
import type { Scenario } from './scenario.js';
import type { Stage } from './stage.js';

const names = 'ANY 1 (n1, n2)';

/** `next` is taken out, and later takes the place of `former`; those that `lag` get none of these rows. */
function replaceWitness(stage: Stage, former: string, next: string, lag: readonly string[]): void {
  const spare = stage.row('n1').nodes.filter(({ name }) => name === next);
  const votes = (name: string) => stage.row('n1').voters.some((voter) => voter.name === name);
  removeNode(stage, next);
  stage.run(20_000);
  stage.cut('n1', lag);
  changeNodes(stage, (nodes) => [...nodes, ...spare]);
  stage.until(`${next} votes`, () => votes(next));
  stage.run(1000);
  removeNode(stage, former);
  stage.until(`${former} votes no more`, () => !votes(former));
  stage.run(1000);
}

export const forgottenRows: readonly Scenario[] = [
  {
    name: 'I14 the witness whose row a node is elected by is lost during the promotion, and a late vote keeps the lease',
    why: 'the row of its epoch goes by the row that it was judged by, whoever is held by then',
    setting: { nodes: 3, witnesses: 3, names, neverMaster: ['n3'] },
    play(stage) {
      const n2 = stage.server('n2');
      replaceWitness(stage, 'w2', 'w3', ['n2', 'w1']);
      stage.powerOff('n1');
      // The vote of n3, which has those rows, comes when the election is decided.
      const goOn = waitsToPromote(n2.recovery);
      stage.at('n2', 'election-first', () => stage.cut('n2', 'n3'));
      stage.untilDecision('n2', 'promoting');
      stage.heal('n2', 'n3');
      stage.run(300);
      stage.endSessionOn('w3', 'n2');
      stage.run(10);
      goOn();
      stage.untilDecision('n2', 'promoted');
      stage.run(300);
      stage.cut(['n2', 'w1', 'w2'], ['n1', 'n3', 'w3']);
      stage.run(5000);
      stage.boot('n1');
      writesOn(stage, ['n1', 'n2'], 90_000, undefined, 500);
    },
  },
  {
    name: 'I23 a node that lacks the rows of a new witness is promoted without the reload, its worker dies, and people change the registry there',
    why: 'the ballot is in its files alone',
    setting: { nodes: 2, witnesses: 2, names },
    play(stage) {
      const { server } = stage.host('n2');
      replaceWitness(stage, 'w1', 'w2', ['n2']);
      stage.powerOff('n1');
      stage.at('n2', 'promoting', () => {
        server.reload = () => Reflect.deleteProperty(server, 'reload');
        stage.cluster.world.after(2, () => killWorkerAndGuard(stage.host('n2')));
      });
      stage.untilDecision('n2', 'promoting');
      stage.until('n2 is writable', () => server.writable);
      stage.run(1000);
      const isRefused = awaitsItsRow(server);
      stage.say(isRefused ? 'set_priority is refused' : 'people set priorities on n2');
      for (const priority of isRefused ? [] : [50, 60, 70, 80])
        changeNodes(stage, (nodes) => nodes.map((n) => (n.name === 'n2' ? { ...n, priority } : n)), 'n2');
      stage.cut(['n2', 'w1'], 'w2');
      stage.host('n2').startWorker();
      stage.run(35_000);
      stage.heal('n1', 'w2');
      stage.cut('n1', 'w1');
      stage.boot('n1');
      writesOn(stage, ['n1', 'n2'], 90_000, undefined, 500);
    },
  },
];
