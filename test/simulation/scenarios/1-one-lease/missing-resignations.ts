/** Sync off: a former master's worker that lives, and has no look by which it would resign (I21). */

import { one, type Scenario } from '../scenario.js';
import { insistOnSwitchover, mustServe } from '../steps/cluster.js';

export const missingResignations: readonly Scenario[] = [
  {
    name: 'I21 the host of the master boots as a standby, and people stop that server while its worker is young',
    why: 'that worker is never silent, and has not seen a standby for T',
    setting: { nodes: 3, names: '' },
    play(stage) {
      const server = stage.server('n1');
      stage.run(20_000);
      stage.powerOff('n1');
      stage.run(5000);
      // By people's hand: a server that is marked as fenced would be started again.
      server.standbySignal = true;
      server.alterSystem({ primaryConninfo: '' });
      stage.bootServerFirst('n1');
      stage.run(3000);
      server.stop(() => undefined);
      stage.until('it is down', () => server.life === 'down');
      mustServe(stage, 120_000);
      server.start();
    },
    without: {
      rule: 'a worker that is T old resigns for a standby that is down',
      replacements: one('core/resignation.js', 'false : isPlainStandby(k)', 'false : null'),
      shows: /^L1: /,
    },
  },
  {
    name: 'I21 the worker of a master with priority 0 dies in a handover, and a supervisor starts both again',
    why: 'that standby is not fenced, does not stand, and its worker is never silent',
    setting: { nodes: 3, names: '' },
    play(stage) {
      const n1 = stage.host('n1');
      stage.run(20_000);
      n1.settings = { ...n1.settings, priority: 0 };
      n1.server.alterSystem({ priority: 0 });
      stage.at('n1', 'handover-stopped', () => stage.cluster.world.after(0, () => n1.killWorker()));
      insistOnSwitchover(stage, 'n2');
      stage.untilDecided('n1', 'handover-stopped');
      stage.run(200);
      n1.server.start();
      n1.startWorker();
      mustServe(stage, 120_000);
    },
  },
];
