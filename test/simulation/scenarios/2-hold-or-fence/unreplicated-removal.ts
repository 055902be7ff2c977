/**
 * A candidate's worker has read a cluster state on the master that no standby received. The new epoch builds
 * on the previous one (I8).
 */

import { one, type Scenario } from '../scenario.js';
import { onWrite, removeNode, seemsDead, writesOn } from '../steps/cluster.js';

export const unreplicatedRemoval: readonly Scenario[] = [
  {
    name: "I8 a candidate's standby names include a node whose removal only its worker has read",
    why: 'after that removal no standby is named and no commit is held, but the new epoch says that sync is on',
    setting: { nodes: 5, names: '', neverMaster: ['n4', 'n5'] },
    script(stage) {
      const others = ['n3', 'n4', 'n5'];
      const n2 = stage.host('n2');
      // As on a former master that switched sync off, or on a copy of one.
      n2.server.alterSystem({ userNames: 'n3', autoNames: '' });
      n2.server.reload();
      stage.cut('n1', ['n3']);
      for (const name of ['n2', 'n4', 'n5']) stage.stallStream(name);
      removeNode(stage, 'n3');
      stage.run(5000);
      stage.powerOff('n1');
      onWrite(
        stage,
        'n2',
        ({ master }) => master === 'n2',
        () => stage.cluster.world.after(0, () => n2.killWorker()),
      );
      stage.until('the cluster state of n2 is on the others', () =>
        others.every((name) => stage.row(name).master === 'n2'),
      );
      seemsDead(stage, 'n2', others);
      for (const name of others) stage.endSessionOn('n2', name);
      writesOn(stage, ['n2', 'n3'], 30_000);
    },
    without: {
      rule: 'a promotion holds commits if its standby names include a node of the cluster state in force',
      replacements: one('core/election/new-epoch.js', '[registry, basis].some(', '[registry].some('),
      shows: /^S[124]: /,
    },
  },
];
