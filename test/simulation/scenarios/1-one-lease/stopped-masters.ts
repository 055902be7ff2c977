/**
 * Sync off: the master's server is stopped, and its worker neither resigns nor falls silent. No guard is left
 * to fence the server (I21, I25).
 */

import { one, type Scenario } from '../scenario.js';
import { mustServe, waitsToPromote } from '../steps/cluster.js';
import { killWorkerAndGuard } from '../steps/guards.js';

const without = {
  rule: 'a stopped server that was last seen writable, or was asked to promote, is fenced after T',
  replacements: one('core/own-server/own-server.js', ' || mayHaveLed(k)', ''),
  shows: /^L1: /,
};

export const stoppedMasters: readonly Scenario[] = [
  {
    name: "I21 an operator stops the master's server right after the first poll of its new worker",
    why: 'that worker knows the cluster and has seen a writable server, and has not begun to claim',
    setting: { nodes: 3, names: '' },
    script(stage) {
      const n1 = stage.host('n1');
      stage.run(20_000);
      killWorkerAndGuard(n1);
      stage.run(200);
      const { server } = n1;
      const accept = server.accept.bind(server);
      let sessions = 0;
      server.accept = (connection, kind, database, answer) => {
        if (kind === 'worker' && connection.ends[0].name === 'n1' && ++sessions === 2)
          server.stop(() => undefined);
        accept(connection, kind, database, answer);
      };
      n1.startWorker();
      stage.until('it is down', () => server.life === 'down');
      mustServe(stage, 180_000);
    },
    without,
  },
  {
    name: 'I21 the former master is asked to promote, its worker restarts, and an operator stops the server',
    why: 'the last poll keeps showing the promotion request',
    setting: { nodes: 3, names: '' },
    script(stage) {
      const n1 = stage.host('n1');
      stage.run(20_000);
      for (const name of ['n2', 'n3']) stage.host(name).stallWorker();
      const goesOn = waitsToPromote(n1.server.recovery);
      n1.server.crash('kill -9');
      stage.untilDecision('n1', 'promoting');
      stage.run(50);
      killWorkerAndGuard(n1);
      stage.run(200);
      n1.startWorker();
      stage.run(300);
      // Like a standby that an operator has set up. The worker would restart a server that is marked as
      // fenced.
      n1.server.alterSystem({ fenced: false });
      n1.server.stop(() => undefined);
      stage.until('it is down', () => n1.server.life === 'down');
      for (const name of ['n2', 'n3']) stage.host(name).resumeWorker();
      goesOn();
      mustServe(stage, 180_000);
    },
    without,
  },
];
