/** A backend of the master crashes, and the recovery takes long (I34). */

import { restartAfterBackendCrash } from '../../model/shutdown.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { mustServe } from '../steps/cluster.js';

function recoversSlowly(stage: Stage, forMs: number): void {
  const server = stage.server('n1');
  stage.run(20_000);
  stage.writeThrough('n1');
  server.crashRecoveryMs = forMs;
  restartAfterBackendCrash(server);
  server.crashRecoveryMs = 0;
}

export const slowRecovery: readonly Scenario[] = [
  {
    name: 'I34 the crash recovery of the master outlasts T',
    why: 'a server that is starting up counts as alive for startup_grace',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      recoversSlowly(stage, 70_000);
      mustServe(stage, 28_000);
    },
    without: {
      rule: 'a master that recovers for T is replaced',
      replacements: one('core/own-server/own-server.js', 'givesUpRecovery(k, turn, role)', 'false'),
      shows: /L1/,
    },
  },
  {
    name: 'I34 sync off: the crash recovery of the master outlasts T',
    why: 'a failover could lose commits that the recovery brings back',
    setting: { nodes: 3, names: '' },
    script(stage) {
      recoversSlowly(stage, 22_000);
      mustServe(stage, 45_000);
      stage.expectNotDecided('server-unusable');
      stage.untilMaster('n1');
    },
    without: {
      rule: 'a recovery is given up only while sync is on',
      replacements: one('core/own-server/slow-recovery.js', 'registry.syncNeeded === 0', 'false'),
      shows: /server-unusable/,
    },
  },
];
