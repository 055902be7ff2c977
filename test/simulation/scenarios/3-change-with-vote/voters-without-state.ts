/** Former voters have no cluster state any more, and an old master still counts on them (I14). */

import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { changeNodes, onWrite, removeNode, removeNodes, writesOn } from '../steps/cluster.js';
import { killWorkerAndGuard } from '../steps/guards.js';

const votes = (stage: Stage, master: string, name: string) =>
  stage.row(master).voters.some((voter) => voter.name === name);

/** The operator keeps `name` as a standalone server, without pgkeeper. */
function leavesForGood(stage: Stage, name: string): void {
  const host = stage.host(name);
  const { server } = host;
  stage.say(`${name} is promoted, and its registry dropped`);
  killWorkerAndGuard(host);
  server.recovery.requestPromotion();
  stage.until(`${name} is writable`, () => server.writable);
  server.alterSystem({ primaryConninfo: '' });
  server.reload();
  Object.defineProperty(server, 'row', { configurable: true, get: () => null });
}

export const votersWithoutState: readonly Scenario[] = [
  {
    name: 'I14 an old master comes back after all its voters were replaced and have dropped the cluster state',
    why: 'it gets all votes and sees nothing newer, so it would keep its epoch',
    setting: { nodes: 4, witnesses: 2, names: 'ANY 1 (n1, n2, n3, n4)' },
    script(stage) {
      const spare = stage.row('n1').nodes.filter(({ name }) => ['n3', 'n4', 'w2'].includes(name));
      removeNodes(stage, 'n3', 'n4', 'w2');
      stage.host('n1').hint();
      stage.run(20_000);
      // The last cluster state of n1 is degraded and reaches nobody, so n1 has no promise to verify.
      onWrite(
        stage,
        'n1',
        ({ syncNeeded }) => syncNeeded === 0,
        () => stage.isolate('n1'),
      );
      stage.cut('n1', 'n2');
      stage.until('n1 degrades', () => stage.row('n1').syncNeeded === 0);
      stage.run(100);
      stage.powerOff('n1');
      stage.untilMaster('n2');
      changeNodes(stage, (nodes) => [...nodes, ...spare], 'n2');
      stage.until('they vote', () => spare.every(({ name }) => votes(stage, 'n2', name)));
      stage.run(20_000);
      stage.powerOff('n2');
      stage.untilMaster('n3');
      stage.boot('n2');
      stage.run(60_000);
      for (const name of ['n1', 'w1', 'n2']) {
        removeNode(stage, name, 'n3');
        stage.until(`${name} votes no more`, () => !votes(stage, 'n3', name));
        stage.run(20_000);
      }
      stage.server('w1').kept.clear();
      leavesForGood(stage, 'n2');
      stage.writeThrough('n3');
      stage.heal('n1');
      stage.run(15_000);
      stage.bootServerFirst('n1');
      writesOn(stage, ['n1', 'n3'], 90_000, undefined, 500);
      // The final check allows only one writable server.
      const n2 = stage.server('n2');
      n2.crash('kill -9');
      Reflect.deleteProperty(n2, 'row');
      n2.standbySignal = true;
    },
    without: {
      rule: 'an epoch is kept only where every voter has a cluster state',
      replacements: one(
        'core/election/repoint.js',
        'held.every((voter) => wouldShowLaterEpoch(k, voter))',
        'true',
      ),
      shows: /^S[123]: /,
    },
  },
];
