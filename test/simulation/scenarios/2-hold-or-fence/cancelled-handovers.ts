/** A handover is cancelled after another node was promoted (I8, I28). */
import { targetOf } from '../../model/configuration.js';
import { withOpenRequest } from '../../model/planned-work.js';
import { mistakenly } from '../../mutations/mutation.js';
import type { Scenario, Without } from '../scenario.js';
import type { Stage } from '../stage.js';
import { insistOnSwitchover, seemsDead, writesOn } from '../steps/cluster.js';

const three = ['n2', 'n3', 'n4'];
/** T is long enough for the restarted server of n1 to vote before its handover is cancelled. */
const setting = {
  nodes: 5,
  names: 'ANY 1 (n2, n3)',
  neverMaster: ['n4', 'n5'],
  settings: { keepaliveCount: 12 },
};

/**
 * Breaks the stream of `name`. Its wal_retrieve_retry_interval is long, so it does not reconnect until it is
 * re-pointed.
 */
export function losesStream(stage: Stage, name: string): void {
  const { recovery } = stage.server(name);
  const startupStep = recovery.startupStep.bind(recovery);
  const { primaryConninfo } = recovery.configuration;
  recovery.startupStep = () => {
    if (recovery.configuration.primaryConninfo !== primaryConninfo) startupStep();
  };
  stage.resetStream(name);
}

/** A faulty worker that restarts its server as master after something else has started it as a standby. */
export const makesStandbyMaster = (shows: RegExp): Without => ({
  rule: 'a server that was started since its stop for a handover never resumes as master',
  replacements: [],
  inModel: (cluster) => mistakenly(cluster, 'standby-made-master'),
  shows,
});

/**
 * Waits until the worker of n1 cancels its handover and stops the standby that it finds. Returns false if the
 * server is fenced, as it must be.
 */
export function isStartedAsMaster(stage: Stage): boolean {
  stage.untilDecided('n1', 'handover-broken-off');
  stage.until('it is ended', () => stage.server('n1').life !== 'up');
  return stage.decisions('handover-not-resumed', 'n1').length === 0;
}

function catchesUpWithIt(stage: Stage, atStop: () => void): void {
  const server = stage.server('n1');
  stage.at('n1', 'handing-over', () => {
    for (const name of three) losesStream(stage, name);
    atStop();
  });
  // A supervisor restarts the server.
  stage.at('n1', 'handover-stopped', () => server.start());
  insistOnSwitchover(stage, 'n2');
  stage.untilDecided('n1', 'handover-stopped');
  stage.cut('n5', three);
  stage.run(stage.expectDecided('handover-stopped').at + 14_000 - stage.now);
  stage.at('n2', 'promoting', () => {
    stage.isolate('n2');
    for (const voter of ['n1', 'n3', 'n4']) stage.endSessionOn(voter, 'n2');
    // n3 learns that n2 is gone, and stops waiting for its election, once it reaches n1 again.
    stage.cluster.world.after(300, () => stage.setPaths(['n3'], ['n2'], 'reject'));
    stage.heal('n1', 'n3');
  });
  stage.setPaths(three, ['n1'], 'reject');
  stage.endSessionOn('n1', 'n3');
  stage.run(3);
  seemsDead(stage, 'n1', three);
  stage.untilDecision('n2', 'promoting');
  const pointed = () => targetOf(stage.server('n3').configuration.primaryConninfo).host === 'n1';
  stage.until('n3 is pointed at n1', pointed, 4000);
  stage.host('n3').killWorker();
  if (!isStartedAsMaster(stage)) return;
  stage.host('n1').stallWorker();
  stage.until('n1 is writable', () => server.writable);
  writesOn(stage, ['n1'], 1000);
  stage.powerOff('n1', 'n3');
  stage.heal(['n2', 'n4', 'n5'], ['n2', 'n4', 'n5']);
  stage.untilMaster('n2', 200_000);
}

export const cancelledHandovers: readonly Scenario[] = [
  {
    name: 'I8 a candidate catches up from a master in a handover, which is then restarted as master',
    why: 'that server was re-pointed for a promotion, and would acknowledge commits of the previous epoch',
    setting,
    script: (stage) => catchesUpWithIt(stage, () => undefined),
    without: makesStandbyMaster(/S1|S2/),
  },
  {
    name: 'I8 an operator ends the switchover request as the master stops, and a candidate catches up from that master',
    why: 'the local cluster state shows no handover, but the worker still cancels one',
    setting,
    script(stage) {
      catchesUpWithIt(stage, () => {
        stage.setPaths(['n2'], ['n1', 'n5'], 'reject');
        const row = stage.row('n1');
        stage.server('n1').writeRow(withOpenRequest({ ...row, version: row.version + 1 }, null));
      });
    },
    without: makesStandbyMaster(/S1|S2/),
  },
];
