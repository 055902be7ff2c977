/** Nodes that were removed: no commit waits for them, and when they are added again their workers hear of it (I25). */

import { removeWal } from '../../faults/process-faults.js';
import { voterOf } from '../../model/cluster.js';
import { one, type Scenario, type Without } from '../scenario.js';
import { changeNodes, crashesForGood, mustServe, removeNode } from '../steps/cluster.js';

const mustAsk: Without = {
  rule: 'the worker of a removed node looks at the others, unless its server lives on by itself',
  replacements: one('core/step.js', 'if (!livesAlone(k))', 'if (false)'),
  shows: /L1|rejoined/,
};

export const removedNodes: readonly Scenario[] = [
  {
    name: 'I25 a lost master is removed, comes back, and is added again',
    why: 'what it has does not fit any more, so the row that registers it does not reach it',
    setting: { nodes: 4, names: 'ANY 1 (n1, n2, n3, n4)' },
    play(stage) {
      stage.isolate('n1');
      stage.run(10);
      stage.powerOff('n1');
      const master = stage.untilAnyMaster(['n2', 'n3', 'n4']);
      stage.run(20_000);
      removeNode(stage, 'n1', master);
      stage.until('n1 is no voter', () => !stage.row(master).voters.some(({ name }) => name === 'n1'));
      stage.run(5000);
      stage.heal('n1');
      stage.boot('n1');
      stage.run(30_000);
      changeNodes(stage, (nodes) => [...nodes, voterOf('n1', 'node', 61)], master);
      stage.run(120_000);
    },
    without: mustAsk,
  },
  {
    name: 'I25 a removed node is added again, is cut off before it has that row, and the WAL is gone when it is back',
    why: 'it follows the master all the while, and its own row does not name it',
    setting: { nodes: 4, names: '' },
    play(stage) {
      removeNode(stage, 'n4');
      stage.until('three voters', () => stage.row('n1').voters.length === 3);
      stage.run(20_000);
      stage.cut('n4', ['n1', 'n2', 'n3']);
      changeNodes(stage, (nodes) => [...nodes, voterOf('n4', 'node', 54)]);
      stage.run(60_000);
      stage.writeThrough('n1');
      stage.run(1000);
      for (const name of ['n1', 'n2', 'n3']) removeWal(stage.server(name));
      stage.heal('n4');
      stage.untilDecision('n4', 'rejoined', 300_000);
    },
    without: mustAsk,
  },
  {
    name: 'I25 a lost master whose server does not start is removed, mended and added again',
    why: 'nothing else starts that server, and its worker has not seen it answer',
    setting: { nodes: 4, names: 'ANY 1 (n1, n2, n3, n4)' },
    play(stage) {
      crashesForGood(stage, 'n1');
      const master = stage.untilAnyMaster(['n2', 'n3', 'n4']);
      stage.run(20_000);
      removeNode(stage, 'n1', master);
      stage.untilDecided('n1', 'removed');
      stage.run(5000);
      stage.server('n1').startFails = false;
      changeNodes(stage, (nodes) => [...nodes, voterOf('n1', 'node', 61)], master);
      stage.until('n1 is up', () => stage.server('n1').life === 'up', 300_000);
    },
    without: {
      rule: 'who is added again is started where it is down',
      replacements: one('core/step.js', 'obs !== null || failure !== null', 'obs !== null'),
      shows: /n1 is up/,
    },
  },
  {
    name: 'I25 the only standby that the names mean is removed and gone, and then the master is lost',
    why: 'the files of the next one have that wish in another spelling than the registry, and its commits wait for the removed node',
    setting: { nodes: 4, names: 'n4' },
    play(stage) {
      stage.powerOff('n4');
      stage.run(30_000);
      removeNode(stage, 'n4');
      stage.until('sync is off', () => stage.row('n1').syncWished === 0);
      stage.run(30_000);
      stage.powerOff('n1');
      mustServe(stage, 90_000);
    },
    without: {
      rule: 'where sync is off, names that are in force are the wish, whatever the registry remembers',
      replacements: one(
        'core/replication/master-sync.js',
        "effective !== '' || registry.syncWish === ''",
        "registry.syncWish === ''",
      ),
      shows: /^L1/,
    },
  },
];
