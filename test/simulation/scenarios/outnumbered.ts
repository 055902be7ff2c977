/**
 * A node is elected by a row that only witnesses have, and people change the registry on it before the row of its epoch: its own row gets the
 * version of that one, or a higher one, and has the voters of before (I14, I23).
 */
import type { Voter } from '../../../src/core/types.js';
import { awaitsItsRow } from '../promotion-model.js';
import { changeNodes, onWrite, removeNode, removeNodes, writesOn } from './circumstances.js';
import { killWorkerAndGuard } from './guards.js';
import type { Scenario, Without } from './scenario.js';
import type { Stage } from './stage.js';

const names = 'ANY 1 (n1, n2)';

/** Two nodes and w1. Gives the other witnesses, to be added later. */
function withOneWitness(stage: Stage): readonly Voter[] {
  const spare = stage.row('n1').nodes.filter(({ kind, name }) => kind === 'witness' && name !== 'w1');
  removeNodes(stage, ...spare.map(({ name }) => name));
  stage.host('n1').hint();
  stage.run(20_000);
  return spare;
}

/** set_priority on n2. */
function setPriority(stage: Stage, priority: number): void {
  const { server, mistakes } = stage.host('n2');
  if (awaitsItsRow(server) && !mistakes.has('rowless-takes-changes'))
    return stage.say('set_priority is refused');
  stage.say('people set a priority on n2');
  changeNodes(stage, (nodes) => nodes.map((one) => (one.name === 'n2' ? { ...one, priority } : one)), 'n2');
}

/** n2 gets neither of the two rows by which w2 and w3 vote. Only n1 has the second one, and is lost. */
function twoWitnessesAreAdded(stage: Stage): void {
  const spare = withOneWitness(stage);
  const votes = (count: number) => (row: { voters: readonly Voter[] }) => row.voters.length === count;
  // What is on its way still arrives.
  onWrite(
    stage,
    'n1',
    ({ nodes }) => nodes.length === 5,
    () => stage.cut('n1', 'n2'),
  );
  onWrite(stage, 'n1', votes(5), () => stage.isolate('n1'));
  changeNodes(stage, (nodes) => [...nodes, ...spare]);
  stage.until('five vote', () => stage.row('n1').voters.length === 5);
  stage.run(100);
  stage.powerOff('n1');
}

function bothSidesGoOn(stage: Stage, others: readonly string[]): void {
  stage.run(5000);
  stage.heal('n1', others);
  stage.boot('n1');
  writesOn(stage, ['n1', 'n2'], 90_000, undefined, 500);
}

const addedAndPromoted = (isChanged: boolean) => (stage: Stage) => {
  twoWitnessesAreAdded(stage);
  stage.at('n2', 'promoted', () => {
    if (isChanged) setPriority(stage, 50);
    stage.cut(['n2', 'w1'], ['w2', 'w3']);
  });
  stage.untilDecision('n2', 'promoted');
  bothSidesGoOn(stage, ['w2', 'w3']);
};

const takesChanges: Without = {
  rule: 'a promoted server takes no change of people before the row of its epoch',
  replacements: [],
  inModel: ({ hosts }) => {
    for (const host of hosts) host.mistakes.add('rowless-takes-changes');
  },
  shows: /^S[123]: /,
};

export const outnumbered: readonly Scenario[] = [
  {
    name: 'I23 witnesses are added, a node that lacks those rows is promoted, and the network splits',
    why: 'the row of its epoch takes over the voters that the witnesses tell',
    setting: { nodes: 2, witnesses: 3, names },
    play: addedAndPromoted(false),
  },
  {
    name: 'I23 the same, and people change the registry once between the promotion and its row',
    why: 'by the version that they make it is no newer than the row that it was elected by',
    setting: { nodes: 2, witnesses: 3, names },
    play: addedAndPromoted(true),
    without: takesChanges,
  },
  {
    name: 'I23 a witness is replaced, a node that lacks those rows is promoted, its worker dies, and people change the registry there',
    why: 'at the next election its own row passes for the newest, and the witness of before makes a majority',
    setting: { nodes: 2, witnesses: 2, names },
    play(stage) {
      const spare = withOneWitness(stage);
      const votes = (name: string) => stage.row('n1').voters.some((voter) => voter.name === name);
      stage.cut('n1', 'n2');
      changeNodes(stage, (nodes) => [...nodes, ...spare]);
      stage.until('w2 votes', () => votes('w2'));
      stage.run(1000);
      removeNode(stage, 'w1');
      stage.until('w1 votes no more', () => !votes('w1'));
      stage.run(1000);
      stage.powerOff('n1');
      stage.at('n2', 'promoting', () =>
        stage.cluster.world.after(2, () => killWorkerAndGuard(stage.host('n2'))),
      );
      stage.untilDecision('n2', 'promoting');
      stage.until('n2 is writable', () => stage.server('n2').writable);
      for (const priority of [50, 60, 70, 80]) setPriority(stage, priority);
      stage.cut(['n2', 'w1'], 'w2');
      stage.host('n2').startWorker();
      stage.run(30_000);
      bothSidesGoOn(stage, ['w2']);
    },
    without: takesChanges,
  },
];
