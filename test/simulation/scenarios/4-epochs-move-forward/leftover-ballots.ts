/** Ballots left over from earlier elections can hide newer ballots, or be hidden by them (I1, I7, I17). */
import { ballotText, parseBallotEpoch } from '../../../../src/core/history/ballot.js';
import { rowBelowBallot } from '../../mutations/mutation.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import {
  acceptsNoSessions,
  restartWorker,
  seemsDead,
  workerStartsServer,
  writesOn,
} from '../steps/cluster.js';
import { killWorkerAndGuard } from '../steps/guards.js';

/** Points `name` at `source` with that ballot, as an unfinished election leaves it. */
function leftBehind(stage: Stage, name: string, source: string, ballot: number): void {
  const server = stage.server(name);
  server.alterSystem({
    primaryConninfo: `host=${source} port=5432 application_name=${name} fallback_application_name=${ballotText(ballot)}`,
  });
  server.reload();
}

export const leftoverBallots: readonly Scenario[] = [
  {
    name: 'I1 the master has dismissed one leftover ballot when it meets the ballot of a real promotion',
    why: 'the polls that cleared the first ballot are older than the second ballot',
    setting: { nodes: 5, names: 'ANY 1 (n1, n3, n4, n5)', neverMaster: ['n2', 'n4', 'n5'] },
    script(stage) {
      leftBehind(stage, 'n2', 'n1', 2);
      stage.run(6000);
      stage.isolate('n2');
      stage.at('n3', 'promoting', () => {
        stage.isolate('n3');
        stage.endSessionOn('n4', 'n3');
      });
      seemsDead(stage, 'n1', ['n3', 'n4', 'n5']);
      stage.untilDecision('n3', 'promoted', 5000);
      stage.heal('n1', 'n4');
      writesOn(stage, ['n1'], 5000);
      stage.powerOff('n1');
      stage.heal(['n2', 'n3']);
      stage.untilMaster('n3', 200_000);
    },
    without: {
      rule: 'the master assesses the ballot that it saw last',
      replacements: one('core/lease/outvoted.js', 'link.observationDoneAt > last.observationDoneAt', 'false'),
      shows: /S2/,
    },
  },
  {
    name: 'I7 a slow node with a higher ballot gives its vote after the epoch was chosen',
    why: 'the node counts towards the majority, and its ballot may be the only trace of a promotion',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3)', neverMaster: ['n3', 'n4', 'n5'] },
    script(stage) {
      const slow = stage.server('n5');
      // The candidate waits in vain for n4 to be re-pointed.
      stage.server('n4').filesAreBroken = true;
      stage.cluster.network.setSlow(slow.machine, stage.server('n2').machine, 150);
      stage.powerOff('n1');
      leftBehind(stage, 'n5', 'n1', 9);
      stage.untilDecision('n2', 'promoting');
      stage.expect(
        'no lower ballot has taken its place',
        parseBallotEpoch(slow.configuration.primaryConninfo) >= 9,
      );
      stage.server('n4').filesAreBroken = false;
    },
    without: {
      rule: 'the epoch is chosen again',
      replacements: one('core/election/repoint.js', 'meetsLateBallot(k, e)', 'false'),
      shows: /no lower ballot/,
    },
  },
  {
    name: 'I7 a promoted server gets the vote of a witness that took part in a later election',
    why: 'the witness would put its cluster state on a majority, although the later election bypassed it',
    setting: { nodes: 4, witnesses: 1, names: 'ANY 1 (n1, n2, n3)', neverMaster: ['n3', 'n4'] },
    script(stage) {
      stage.at('n2', 'promoting', () => {
        stage.cut(['n2', 'n3'], ['n4', 'w1']);
        stage.endSessionOn('n4', 'n2');
      });
      seemsDead(stage, 'n1', ['n2', 'n3', 'n4']);
      stage.untilDecision('n2', 'promoted');
      stage.heal('n1', 'n4');
      stage.at('n1', 'nodes-frozen', () => {
        stage.isolate('n1');
        stage.endSessionOn('w1', 'n1');
      });
      restartWorker(stage);
      stage.untilDecision('n1', 'nodes-frozen');
      stage.heal('n2', 'w1');
      const { epoch } = stage.row('n2');
      stage.never(
        'the cluster state of n2 is on a majority',
        3000,
        () => stage.cluster.watcher.established?.row.epoch === epoch,
      );
    },
    without: {
      rule: 'a witness gets no cluster state below its ballot',
      replacements: rowBelowBallot,
      shows: /is on a majority/,
    },
  },
  {
    name: 'I17 a node follows a promotion under an old ballot, and then sees the former master',
    why: 'until its server stops for the copy, the node may flush the new cluster state and be counted for it',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3)', neverMaster: ['n3', 'n4', 'n5'] },
    script(stage) {
      stage.host('n1').killWorker();
      acceptsNoSessions(stage, 'n5');
      leftBehind(stage, 'n5', 'n2', 1);
      seemsDead(stage, 'n1', ['n2', 'n3', 'n4']);
      stage.untilDecision('n2', 'promoting');
      stage.run(1);
      stage.host('n2').stallWorker();
      stage.at('n5', 'rejoin-started', () =>
        stage.expect('n5 gets nothing any more', stage.server('n5').recovery.receiver?.host !== 'n2'),
      );
      stage.untilDecision('n5', 'rejoin-started');
    },
    without: {
      rule: 'the stream ends before the data are given up',
      replacements: one(
        'core/roles/coming-back.js',
        "mode !== 'copy-other-history' && isPointedAt(ours, masterVoter)",
        'true',
      ),
      shows: /gets nothing any more/,
    },
  },
  {
    name: 'I17 a fenced node receives WAL of a failed promotion just as it finds the master',
    why: 'the last poll suggests a rewind, and pg_rewind cannot tell two timelines with one number apart',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3, n4, n5)', neverMaster: ['n3', 'n4', 'n5'] },
    script(stage) {
      stage.at('n2', 'promoting', () => {
        stage.isolate('n2');
        stage.isolate('n3');
        stage.cluster.world.after(2, () => killWorkerAndGuard(stage.host('n2')));
      });
      stage.powerOff('n1');
      stage.untilDecision('n2', 'promoting');
      stage.server('n3').alterSystem({ fenced: true });
      stage.server('n3').reload();
      workerStartsServer(stage, 'n1');
      stage.untilMaster('n1');
      acceptsNoSessions(stage, 'n3');
      stage.at('n3', 'rejoin-started', () => stage.heal('n3', 'n2'));
      stage.heal('n3', 'n1');
      stage.untilDecision('n3', 'rejoined');
    },
    without: {
      rule: 'a node also stops streaming from any server but the master before a rewind',
      replacements: one(
        'core/roles/coming-back.js',
        "'copy-other-history' && isPointedAt(ours, masterVoter)",
        "'copy-other-history'",
      ),
      shows: /S5/,
    },
  },
];
