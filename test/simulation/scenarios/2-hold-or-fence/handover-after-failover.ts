/** A master's handover is cancelled after its server has become a standby of the next master (I13, I18). */

import type { Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { insistOnSwitchover, writesOn } from '../steps/cluster.js';
import { isStartedAsMaster, losesStream, makesStandbyMaster } from './cancelled-handovers.js';

/**
 * A firewall has forgotten these sessions: the voter's side is reset, and the worker notices nothing. New
 * connections work.
 */
function sessionsVanish(stage: Stage, worker: string, voters: readonly string[]): void {
  for (const voter of voters) {
    for (const { connection, owner } of stage.server(voter).sessions)
      if (owner === worker) Object.assign(connection, { send: () => undefined, close: () => undefined });
    stage.endSessionOn(voter, worker);
  }
}

/**
 * Without standby.signal, PostgreSQL continues on the timeline that it was following. The model does not do
 * that by itself.
 */
function branchesWhenStartedAsMaster(stage: Stage, name: string): void {
  const server = stage.server(name);
  const start = server.start.bind(server);
  server.start = () => {
    if (server.life === 'down' && !server.standbySignal && server.branch.writer !== name) {
      server.branch = stage.cluster.newBranch(server.branch.tli, server.branch, server.end, name);
      server.recovery.hasOwnWal = true;
    }
    return start();
  };
}

function followsAndIsRestarted(stage: Stage): boolean {
  const server = stage.server('n1');
  branchesWhenStartedAsMaster(stage, 'n1');
  stage.at('n1', 'handing-over', () => losesStream(stage, 'n2'));
  // A supervisor restarts the server.
  stage.at('n1', 'handover-stopped', () => server.start());
  insistOnSwitchover(stage, 'n2');
  stage.untilDecided('n1', 'handover-stopped');
  stage.run(stage.expectDecided('handover-stopped').at + 14_700 - stage.now);
  sessionsVanish(stage, 'n1', ['n2', 'n3']);
  stage.untilMaster('n2', 3000);
  return isStartedAsMaster(stage);
}

export const handoverAfterFailover: readonly Scenario[] = [
  {
    name: 'I18 a handover is cancelled after a supervisor has started the server and it follows the next master',
    why: "restarted as master, it would write its own WAL on the successor's timeline and pass for the longest log",
    setting: { nodes: 5, names: 'ANY 1 (n2, n3)', neverMaster: ['n5'], settings: { keepaliveCount: 12 } },
    script(stage) {
      const server = stage.server('n1');
      if (!followsAndIsRestarted(stage)) return;
      stage.isolate('n1');
      stage.cut(['n2', 'n3'], ['n4', 'n5']);
      stage.writeThrough('n2');
      stage.powerOff('n2');
      stage.until('n1 is writable', () => server.writable, 5000);
      for (let i = 0; i < 20; i++) stage.write('n1');
      stage.untilDecided('n1', 'server-retired');
      stage.host('n3').killWorker();
      stage.until('n1 is a standby', () => server.life === 'up' && server.inRecovery);
      stage.run(11_000);
      stage.heal(['n1', 'n3', 'n4', 'n5'], ['n1', 'n3', 'n4', 'n5']);
      stage.untilAnyMaster(['n1', 'n3', 'n4'], 200_000);
      writesOn(stage, ['n4'], 100);
    },
    without: makesStandbyMaster(/^S5/),
  },
];
