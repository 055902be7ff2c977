/**
 * Sync off: a node gets a lease between two polls of the next candidate, and leaves no session that shows it
 * (I21).
 */
import { openRequest } from '../../../../src/core/model/plan.js';
import { makesStandbyMaster } from '../2-hold-or-fence/cancelled-handovers.js';
import { one, type Scenario, type Without } from '../scenario.js';
import type { Stage } from '../stage.js';
import { insistOnSwitchover, resetVotes, seemsDead, writesOn } from '../steps/cluster.js';
import { noNotice, remembersLetGo, rivalsUnawaited, silenceProves } from '../steps/removed-lease-waits.js';

/**
 * n1 crashes and is cut off. While n2 waits for the lease to end, n1 reaches `voter` again just after n2 has
 * polled it.
 */
function isBackAfterPoll(stage: Stage, voter: string): void {
  stage.run(20_000);
  seemsDead(stage, 'n1', ['n2', voter]);
  stage.server('n1').crash('kill -9');
  stage.run(8000);
  const { sessions } = stage.server(voter);
  stage.until(`n2 polls ${voter}`, () =>
    [...sessions].some(({ owner, idleSince }) => owner === 'n2' && idleSince > stage.now - 1.5),
  );
  stage.run(20);
  stage.heal('n1', voter);
}

/** The guard of n1 stops the server when the lease ends. */
function workerDiesAsPromoted(stage: Stage): void {
  stage.untilDecision('n1', 'promoting', 4000);
  stage.run(5);
  stage.host('n1').killWorker();
}

const ballotTellsNothing: Without = {
  ...rivalsUnawaited,
  replacements: [...rivalsUnawaited.replacements, ...noNotice],
};

export const leasesBetweenPolls: readonly Scenario[] = [
  {
    name: 'I21 the former master is promoted again between two polls of the witness, and its worker dies',
    why: 'only the ballot shows that its worker was there',
    setting: { nodes: 2, witnesses: 1, names: '' },
    script(stage) {
      isBackAfterPoll(stage, 'w1');
      workerDiesAsPromoted(stage);
      writesOn(stage, ['n1', 'n2'], 30_000, undefined, 100);
    },
    without: ballotTellsNothing,
  },
  {
    name: 'I21 the former master is promoted again between two polls of a node, loses its worker, and is cut off again',
    why: 'on a node, the ballot shows which candidate wrote it',
    setting: { nodes: 3, names: '', neverMaster: ['n3'] },
    script(stage) {
      isBackAfterPoll(stage, 'n3');
      workerDiesAsPromoted(stage);
      stage.run(2);
      seemsDead(stage, 'n1', ['n3']);
      writesOn(stage, ['n1', 'n2'], 30_000, undefined, 100);
    },
    without: ballotTellsNothing,
  },
  {
    name: 'I21 the former master starts a new epoch between two polls of its voter, loses its worker, and is cut off again',
    why: 'only the cluster state of that epoch shows that its worker was there',
    setting: { nodes: 3, names: '', neverMaster: ['n3'] },
    script(stage) {
      isBackAfterPoll(stage, 'n3');
      stage.untilDecision('n1', 'master-ready', 4000);
      stage.host('n1').killWorker();
      stage.run(2);
      seemsDead(stage, 'n1', ['n3']);
      writesOn(stage, ['n1', 'n2'], 30_000, undefined, 100);
    },
    without: {
      ...silenceProves,
      // The new cluster state alone would make n2 wait.
      replacements: [
        ...silenceProves.replacements,
        ...one('core/links/signs-of-life.js', 'k.seenByPeerAt = k.now;', ';'),
      ],
    },
  },
  {
    name: 'I21 a switchover target sees the old master as a standby, and hangs until the handover is cancelled',
    why: 'the newest cluster state shows no handover any more, and the poll dates from the handover',
    setting: { nodes: 5, names: '' },
    script(stage) {
      stage.writeAll();
      const { server } = stage.host('n1');
      stage.at('n1', 'handing-over', () => stage.resetStream('n2'));
      stage.at('n1', 'handover-stopped', () => server.start());
      insistOnSwitchover(stage, 'n2');
      stage.untilDecided('n1', 'handover-stopped');
      stage.until('n1 is up as a standby', () => server.life === 'up' && server.inRecovery);
      stage.untilDecision('n2', 'votes-refused');
      // In its next round n2 has seen n1, and waits for the answer of n5.
      stage.cut('n2', 'n5');
      stage.untilDecision('n2', 'handover-received');
      stage.run(50);
      stage.host('n2').stallWorker();
      stage.cut('n1', 'n2');
      stage.until('the handover is over', () => openRequest(stage.row('n3')) === null);
      stage.run(100);
      const others = ['n2', 'n3', 'n4', 'n5'];
      stage.cut('n1', others);
      resetVotes(stage, 'n1', others);
      stage.host('n2').resumeWorker();
      stage.run(30_000);
    },
    // The core checks again while re-pointing, and in this scenario the session has ended by then.
    without: { ...makesStandbyMaster(/S1/), replacements: remembersLetGo },
  },
];
