/**
 * Sync off: a claim releases its votes, or goes on without a deadline, while its server still acknowledges
 * (I4, I21).
 */

import { withPause } from '../../model/planned-work.js';
import { one, type Scenario } from '../scenario.js';
import { acceptsNoSessions, restartWorker, writesOn } from '../steps/cluster.js';
import { killWorkerAndGuard } from '../steps/guards.js';
import { takesNoStandby } from '../steps/streams.js';

export const claimsWithoutHold: readonly Scenario[] = [
  {
    name: 'I4 the claim of a restarted worker starts over while its local vote is still locked and its checkpointer is busy',
    why: 'the claim releases the other votes, and its commit hold is not in force',
    setting: { nodes: 3, names: '', neverMaster: ['n3'] },
    script(stage) {
      const server = stage.server('n1');
      stage.run(20_000);
      acceptsNoSessions(stage, 'n1');
      const takesStandbys = takesNoStandby(server);
      try {
        // Without one vote the claim needs a new epoch, which no standby receives.
        stage.cut('n1', 'n3');
        stage.endSessionOn('n3', 'n1');
        restartWorker(stage);
        stage.run(3000);
        stage.heal('n1', 'n3');
        server.checkpointerBusyUntil = stage.now + 40_000;
        writesOn(stage, ['n1'], 20_000);
        // The local session ends, and its backend is slow to release the lock.
        const [database, holder] = [...server.locks][0] ?? [];
        stage.endSessionOn('n1', 'n1');
        if (database !== undefined && holder !== undefined) server.locks.set(database, holder);
        stage.cluster.world.after(3000, () => {
          if (database !== undefined && server.locks.get(database) === holder) server.locks.delete(database);
        });
        writesOn(stage, ['n1', 'n2'], 20_000);
      } finally {
        takesStandbys();
        Reflect.deleteProperty(server, 'accept');
      }
    },
    without: {
      rule: 'a worker does not resign while its claim has a deadline',
      replacements: one('core/resignation.js', 'role.giveUpAt === null && isUnderHold(k, role)', 'true'),
      shows: /^S1: /,
    },
  },
  {
    name: "I4 a pause reaches no standby, and the master's worker and guard restart while its checkpointer is busy",
    why: 'the claim would go on without a deadline or a guard, under a commit hold that shows but is not in force',
    setting: { nodes: 3, names: '' },
    script(stage) {
      const n1 = stage.host('n1');
      stage.run(20_000);
      stage.isolate('n1');
      const row = stage.row('n1');
      n1.server.writeRow(withPause({ ...row, version: row.version + 1 }, 'on'));
      n1.server.checkpointerBusyUntil = stage.now + 40_000;
      killWorkerAndGuard(n1);
      stage.run(200);
      n1.startWorker();
      stage.run(20_000);
      writesOn(stage, ['n1', 'n2', 'n3'], 30_000);
    },
    without: {
      rule: 'the claim of a paused master goes on without a deadline only under a proven commit hold',
      replacements: one('core/election/election.js', 'e.holdProven || !needsProof(k)', 'true'),
      shows: /^S[13]: /,
    },
  },
];
