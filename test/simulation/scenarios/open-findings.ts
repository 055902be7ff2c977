/** Schedules of a review that fail, and have no mend yet. Not among the plays. */
import { withPause } from '../planned-work-model.js';
import { crashesForGood, mustServe, writesOn } from './circumstances.js';
import { killWorkerAndGuard } from './guards.js';
import type { Scenario } from './scenario.js';

export const openFindings: readonly Scenario[] = [
  {
    name: 'I4 a pause gets to nobody, worker and guard of that master are started anew, and its checkpointer is busy',
    why: 'its claim goes on without an end and without a guard, under a hold that only shows',
    setting: { nodes: 3, names: '' },
    play(stage) {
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
  },
  {
    name: 'I21 the server of the master is dead, and its worker reaches one of the two others only',
    why: 'it is never silent, and its resignation is on no majority',
    setting: { nodes: 3, names: '' },
    play(stage) {
      stage.run(20_000);
      stage.cut('n1', 'n3');
      stage.run(20_000);
      crashesForGood(stage, 'n1');
      mustServe(stage, 120_000);
      stage.server('n1').startFails = false;
    },
  },
];
