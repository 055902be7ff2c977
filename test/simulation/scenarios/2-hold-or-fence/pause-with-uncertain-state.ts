/**
 * A paused master has a cluster state that no majority knows, or that its standbys cannot show (I29, I25).
 */

import { type Scenario, seeds } from '../scenario.js';
import type { Stage } from '../stage.js';
import { paused } from '../steps/pauses.js';
import { isReplaced, isReplacedUnseen, startsAndRefusesWorker } from './unnoticed-restarts-in-pause.js';

/** Only n3 receives the cluster state that switches sync on. */
function isCutAsSyncBegins(stage: Stage): void {
  paused(stage);
  const n1 = stage.server('n1');
  const writeRow = n1.writeRow.bind(n1);
  n1.writeRow = (row, basis) => {
    if (row.syncNeeded > 0) {
      n1.writeRow = writeRow;
      stage.cut(['n1', 'n3'], ['n2', 'n4', 'n5']);
    }
    return writeRow(row, basis);
  };
  stage.server('n1').alterSystem({ userNames: 'ANY 1 (n2, n3)' });
  stage.server('n1').reload();
  stage.until('n1 has that cluster state', () => stage.row('n1').syncNeeded > 0);
  stage.run(40_000);
}

const setting = { nodes: 5, names: '', neverMaster: ['n3', 'n4', 'n5'] };

/** The master reaches n2 again `apartMs` after n3. */
function isCutWhileLocked(stage: Stage, apartMs: number): void {
  const lock = (isLocked: boolean) => {
    for (const { server } of stage.cluster.hosts) server.recovery.registryIsLocked = isLocked;
  };
  paused(stage);
  lock(true);
  stage.run(5000);
  stage.isolate('n1');
  stage.run(15_000);
  stage.heal('n1', ['n3']);
  if (apartMs > 0) stage.run(apartMs);
  stage.heal('n1');
  stage.run(40_000);
  lock(false);
  stage.expectNotDecided('server-retired', 'n1');
}

export const pauseWithUncertainState: readonly Scenario[] = [
  {
    name: 'I29 a paused master is cut off as it switches sync on, crashes, is replaced, restarts, and refuses its worker',
    why: 'its own cluster state has sync on, but its successor was elected by the previous one',
    setting,
    script(stage) {
      isCutAsSyncBegins(stage);
      stage.server('n1').crash('kill -9');
      isReplaced(stage);
      startsAndRefusesWorker(stage);
    },
  },
  {
    name: 'I29 a paused master is cut off as it switches sync on, and is stopped, replaced and restarted while its worker hangs',
    why: 'with k_r > 0 the worker would go on as master in any session',
    setting,
    script(stage) {
      isCutAsSyncBegins(stage);
      isReplacedUnseen(stage);
    },
  },
  {
    name: 'I25 a paused master is cut off for a while, and the registry is locked',
    why: 'its standbys show no cluster state, and it cannot record a new epoch',
    setting: { nodes: 3, names: '' },
    script: (stage) => isCutWhileLocked(stage, 0),
  },
  {
    name: 'I25 the registry is locked, and a paused master gets its votes back one by one',
    why: 'a claim without all votes needs a new epoch',
    setting: { nodes: 3, names: '' },
    script: (stage) => isCutWhileLocked(stage, 1000),
    knownGap: {
      heading: 'A lapsed lease while the cluster state is locked',
      seeds,
      shows: /n1 decided server-retired/,
    },
  },
];
