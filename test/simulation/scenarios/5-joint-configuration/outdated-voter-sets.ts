/**
 * A node lacks cluster states that the witnesses have, and must not lead with the former voters (I14, I23).
 * That also holds if an operator's changes raise its own version to theirs, or if it loses those witnesses
 * before it records its epoch.
 */
import type { Voter } from '../../../../src/core/model/types.js';
import { awaitsItsRow } from '../../model/promotion.js';
import { one, type Scenario, type Without } from '../scenario.js';
import type { Stage } from '../stage.js';
import { changeNodes, onWrite, removeNode, removeNodes, waitsToPromote, writesOn } from '../steps/cluster.js';
import { killWorkerAndGuard } from '../steps/guards.js';

const names = 'ANY 1 (n1, n2)';

/** Leaves two nodes and w1. Returns the other witnesses, to be added later. */
function withOneWitness(stage: Stage): readonly Voter[] {
  const spare = stage.row('n1').nodes.filter(({ kind, name }) => kind === 'witness' && name !== 'w1');
  removeNodes(stage, ...spare.map(({ name }) => name));
  stage.host('n1').hint();
  stage.run(20_000);
  return spare;
}

/**
 * Removes `next`, and later adds it in place of `former`. The voters in `lag` get none of the later cluster
 * states.
 */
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

/** Calls set_priority on n2. */
function setPriority(stage: Stage, priority: number): void {
  const { server, mistakes } = stage.host('n2');
  if (awaitsItsRow(server) && !mistakes.has('rowless-takes-changes'))
    return stage.say('set_priority is refused');
  stage.say('an operator sets a priority on n2');
  changeNodes(stage, (nodes) => nodes.map((one) => (one.name === 'n2' ? { ...one, priority } : one)), 'n2');
}

/**
 * n2 gets neither of the two cluster states that make w2 and w3 voters. Only n1 has the second one, and is
 * lost.
 */
function twoWitnessesAreAdded(stage: Stage): void {
  const spare = withOneWitness(stage);
  const votes = (count: number) => (row: { voters: readonly Voter[] }) => row.voters.length === count;
  // WAL that is already in transit still arrives.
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
  rule: 'a promoted server accepts no operator change before it has recorded its epoch',
  replacements: [],
  inModel: ({ hosts }) => {
    for (const host of hosts) host.mistakes.add('rowless-takes-changes');
  },
  shows: /^S[123]: /,
};

export const outdatedVoterSets: readonly Scenario[] = [
  {
    name: 'I23 witnesses are added, a node that lacks those changes is promoted, and the network splits',
    why: "its new epoch takes the voters from the witnesses' cluster state",
    setting: { nodes: 2, witnesses: 3, names },
    script: addedAndPromoted(false),
  },
  {
    name: 'I23 a node that missed the addition of witnesses is promoted, and an operator changes the registry before its epoch is recorded',
    why: 'after that change, the cluster state that elected it no longer seems newer than its own',
    setting: { nodes: 2, witnesses: 3, names },
    script: addedAndPromoted(true),
    without: takesChanges,
  },
  {
    name: 'I23 a node that missed the replacement of a witness is promoted, its worker dies, and an operator changes the registry there',
    why: 'at the next election its own cluster state passes for the newest, and the former witness makes a majority',
    setting: { nodes: 2, witnesses: 2, names },
    script(stage) {
      replaceWitness(stage, 'w1', 'w2', ['n2']);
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
  {
    name: 'I23 a node that missed the replacement of a witness is promoted in psql beside a live master, and its registry is changed',
    why: 'no ballot records that promotion',
    setting: { nodes: 2, witnesses: 2, names },
    script(stage) {
      const { server } = stage.host('n2');
      replaceWitness(stage, 'w1', 'w2', ['n2']);
      killWorkerAndGuard(stage.host('n2'));
      stage.cut(['n2', 'w1'], ['n1', 'w2']);
      server.recovery.requestPromotion();
      stage.until('n2 is writable', () => server.writable);
      for (const priority of [50, 60, 70, 80]) setPriority(stage, priority);
      stage.host('n2').startWorker();
      writesOn(stage, ['n1', 'n2'], 90_000, undefined, 500);
    },
    without: takesChanges,
  },
  {
    name: 'I14 the witness whose cluster state elected a node is lost during the promotion, and a late vote keeps the lease',
    why: 'the new epoch must build on the cluster state that the election used, whichever voters are held by then',
    setting: { nodes: 3, witnesses: 3, names, neverMaster: ['n3'] },
    script(stage) {
      const n2 = stage.server('n2');
      replaceWitness(stage, 'w2', 'w3', ['n2', 'w1']);
      stage.powerOff('n1');
      // The vote of n3, which has those cluster states, comes after the election is decided.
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
    without: {
      rule: 'a new epoch builds on no older cluster state than its election used',
      replacements: one('core/election/repoint.js', 'e.judgedBy = registry;', ''),
      shows: /^S[123]: /,
    },
  },
];
