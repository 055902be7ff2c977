/**
 * Sync off: a master that was once fenced still has pg_keeper.fenced set, because its worker's role may not
 * reset it (I21).
 */

import { makesStandbyMaster } from '../2-hold-or-fence/cancelled-handovers.js';
import type { Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import {
  acceptsNoSessions,
  insistOnSwitchover,
  resetVotes,
  restartWorker,
  writesOn,
} from '../steps/cluster.js';

const others = ['n3', 'n4', 'n5'];

/**
 * n1 crashes and is elected again. Its worker may not reset pg_keeper.fenced, which the adapter tolerates.
 */
function leadsAgainWithFenceSet(stage: Stage): void {
  const server = stage.server('n1');
  const alterSystem = server.alterSystem.bind(server);
  server.alterSystem = (change) => {
    if (change.fenced !== false || server.life !== 'up') alterSystem(change);
  };
  stage.host('n2').stallWorker();
  server.crash('kill -9');
  stage.untilDecision('n1', 'master-ready');
  stage.host('n2').resumeWorker();
  stage.run(40_000);
  stage.expect('n1 is master, and marked', stage.isMaster('n1') && server.configuration.fenced);
}

export const leftoverFence: readonly Scenario[] = [
  {
    name: 'I21 a master with pg_keeper.fenced still set hands over, a supervisor starts its server, and the handover is cancelled',
    why: 'the setting does not tell other nodes whether this standby will stay one',
    setting: { nodes: 5, names: '', neverMaster: others },
    script(stage) {
      const server = stage.server('n1');
      leadsAgainWithFenceSet(stage);
      stage.at('n1', 'handing-over', () => acceptsNoSessions(stage, 'n2', others));
      stage.at('n1', 'handover-stopped', () => {
        server.start();
        // This falls into the second round of n2, shortly before n1 gives up on it.
        stage.cluster.world.after(3500, () => {
          stage.cut('n1', others);
          resetVotes(stage, 'n1', others);
          stage.at('n2', 'promoting', () => stage.cut('n1', 'n2'));
        });
      });
      insistOnSwitchover(stage, 'n2');
      try {
        writesOn(stage, ['n1', 'n2'], 20_000);
      } finally {
        Reflect.deleteProperty(stage.server('n2'), 'accept');
        Reflect.deleteProperty(server, 'alterSystem');
        // The privilege is granted, and the worker restarts.
        restartWorker(stage);
      }
    },
    without: makesStandbyMaster(/^S[13]: /),
  },
];
