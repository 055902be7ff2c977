/**
 * Sync off: a former master's worker keeps running, but has no poll result that would make it resign (I21).
 */

import { one, type Scenario } from '../scenario.js';
import { insistOnSwitchover, mustServe } from '../steps/cluster.js';

export const missingResignations: readonly Scenario[] = [
  {
    name: "I21 the master's host boots as a standby, and an operator stops that server soon after its worker started",
    why: 'that worker is never silent, and has not seen a standby for T',
    setting: { nodes: 3, names: '' },
    script(stage) {
      const server = stage.server('n1');
      stage.run(20_000);
      stage.powerOff('n1');
      stage.run(5000);
      // An operator makes it a standby. The worker would restart a server that is marked as fenced.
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
      rule: 'a worker that has run for T resigns for a standby that is down',
      replacements: one('core/resignation.js', 'false : isPlainStandby(k)', 'false : null'),
      shows: /^L1: /,
    },
  },
  {
    name: 'I21 the worker of a master with priority 0 dies in a handover, and a supervisor restarts server and worker',
    why: 'that standby is not fenced, does not stand, and its worker is never silent',
    setting: { nodes: 3, names: '' },
    script(stage) {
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
