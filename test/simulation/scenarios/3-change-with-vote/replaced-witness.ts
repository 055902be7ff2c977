/**
 * A witness is replaced while a node is away, and its cluster state is deleted as `del-witness` advises. That
 * node still takes it for a voter (I14, I23).
 */
import type { Voter } from '../../../../src/core/model/types.js';
import { one, type Scenario, type Without } from '../scenario.js';
import type { Stage } from '../stage.js';
import { changeNodes, removeNode, writesOn } from '../steps/cluster.js';

const setting = { nodes: 2, witnesses: 2, names: 'ANY 1 (n1, n2)' };

const without: Without = {
  rule: 'a witness without a cluster state counts towards no majority',
  replacements: one('core/election/repoint.js', 'e.lossAccepted || hasStoredState(k, voter)', 'true'),
  shows: /^S[123]: /,
};

/** Leaves two nodes and w1. Returns w2, to be added later. */
function withOneWitness(stage: Stage): readonly Voter[] {
  const spare = stage.row('n1').nodes.filter(({ name }) => name === 'w2');
  removeNode(stage, 'w2');
  stage.run(5000);
  return spare;
}

function replaceWitness(stage: Stage, master: string, spare: readonly Voter[]): void {
  const votes = (name: string) => stage.row(master).voters.some((voter) => voter.name === name);
  changeNodes(stage, (nodes) => [...nodes, ...spare], master);
  stage.until('w2 votes', () => votes('w2'));
  removeNode(stage, 'w1', master);
  stage.until('w1 votes no more', () => !votes('w1'));
  stage.run(20_000);
  stage.say('the cluster state on w1 is deleted');
  stage.server('w1').kept.clear();
  stage.writeThrough(master);
}

export const replacedWitness: readonly Scenario[] = [
  {
    name: 'I14 a standby comes back after the master is lost, and finds the former witness without a cluster state',
    why: 'only that cluster state could tell it of the new voters, and that the master went on alone',
    setting,
    script(stage) {
      const spare = withOneWitness(stage);
      stage.powerOff('n2');
      stage.untilDecision('n1', 'went-async');
      replaceWitness(stage, 'n1', spare);
      stage.powerOff('n1');
      stage.boot('n2');
      writesOn(stage, ['n2'], 90_000, undefined, 500);
      stage.expectNotDecided('promoting');
    },
    without,
  },
  {
    name: 'I14 the old master comes back and reaches only the former witness, which has no cluster state',
    why: 'only that cluster state could tell it of the next master',
    setting,
    script(stage) {
      const spare = withOneWitness(stage);
      stage.powerOff('n1');
      stage.untilMaster('n2');
      replaceWitness(stage, 'n2', spare);
      stage.cut('n1', 'n2');
      stage.boot('n1');
      writesOn(stage, ['n1', 'n2'], 90_000, undefined, 500);
    },
    without,
  },
  {
    name: 'I14 a master loses its standby, and finds its witness without a cluster state',
    why: 'so it looks to a master that was suspended while it and that witness were replaced',
    setting: { ...setting, witnesses: 1 },
    script(stage) {
      stage.powerOff('n2');
      stage.server('w1').kept.clear();
      const commit = stage.write('n1');
      stage.never('n1 acknowledges a commit', 40_000, () => commit.acknowledged);
    },
    without: {
      rule: 'a witness without a cluster state counts for no lease, and only a majority of the others refills it',
      replacements: one('core/lease/lease.js', 'link.observation?.registry !== null', 'true'),
      shows: /n1 acknowledges a commit/,
    },
  },
  {
    name: 'I14 the cluster state on a witness is deleted while both nodes run',
    why: 'the witness must count again before a node is lost',
    setting: { ...setting, witnesses: 1 },
    script(stage) {
      stage.server('w1').kept.clear();
      stage.run(15_000);
      stage.powerOff('n1');
      stage.run(30_000);
      stage.expect('n2 is master', stage.isMaster('n2'));
    },
  },
];
