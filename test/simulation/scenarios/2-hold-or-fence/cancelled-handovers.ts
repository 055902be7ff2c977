/** A handover that is called off after somebody else was promoted (I8, I28). */
import { targetOf } from '../../model/configuration.js';
import { withOpenRequest } from '../../model/planned-work.js';
import { mistakenly } from '../../mutations/mutation.js';
import type { Scenario, Without } from '../scenario.js';
import type { Stage } from '../stage.js';
import { insistOnSwitchover, seemsDead, writesOn } from '../steps/cluster.js';

const three = ['n2', 'n3', 'n4'];
/** T is so long that the restarted server of n1 is old enough to vote before its handover is called off. */
const setting = {
  nodes: 5,
  names: 'ANY 1 (n2, n3)',
  neverMaster: ['n4', 'n5'],
  settings: { keepaliveCount: 12 },
};

/** Its stream breaks, and its wal_retrieve_retry_interval is long: it asks for no other one before it is pointed anew. */
export function losesStream(stage: Stage, name: string): void {
  const { recovery } = stage.server(name);
  const startupStep = recovery.startupStep.bind(recovery);
  const { primaryConninfo } = recovery.configuration;
  recovery.startupStep = () => {
    if (recovery.configuration.primaryConninfo !== primaryConninfo) startupStep();
  };
  stage.resetStream(name);
}

/** The worker that starts as the master again what somebody else has started as a standby. */
export const makesStandbyMaster = (shows: RegExp): Without => ({
  rule: 'a server that was started since its stop for a handover is never started as the master it was',
  replacements: [],
  inModel: (cluster) => mistakenly(cluster, 'standby-made-master'),
  shows,
});

/** The worker of n1 has called its handover off, and ends the standby that it finds. False = that one is fenced, as it must be. */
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
  // A supervisor.
  stage.at('n1', 'handover-stopped', () => server.start());
  insistOnSwitchover(stage, 'n2');
  stage.untilDecided('n1', 'handover-stopped');
  stage.cut('n5', three);
  stage.run(stage.expectDecided('handover-stopped').at + 14_000 - stage.now);
  stage.at('n2', 'promoting', () => {
    stage.isolate('n2');
    for (const voter of ['n1', 'n3', 'n4']) stage.endSessionOn(voter, 'n2');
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
    name: 'I8 a candidate catches up with a master that hands over, which is started as the master again',
    why: 'it was frozen for a promotion, and lets commits of the epoch before go',
    setting,
    play: (stage) => catchesUpWithIt(stage, () => undefined),
    without: makesStandbyMaster(/S1|S2/),
  },
  {
    name: 'I8 the same, and people have ended the request as the master stops',
    why: 'its own row tells of no handover, and its worker calls one off all the same',
    setting,
    play(stage) {
      catchesUpWithIt(stage, () => {
        stage.setPaths(['n2'], ['n1', 'n5'], 'reject');
        const row = stage.row('n1');
        stage.server('n1').writeRow(withOpenRequest({ ...row, version: row.version + 1 }, null));
      });
    },
    without: makesStandbyMaster(/S1|S2/),
  },
];
