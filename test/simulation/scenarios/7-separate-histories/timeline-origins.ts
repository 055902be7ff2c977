/**
 * Which election made a timeline? A new ballot is written on a node that has, or is about to create, an
 * unrecorded timeline (I17).
 */

import { stillPromised } from '../liveness/expired-promotion-requests.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { mustServe, promotedWithoutRecord, waitsToPromote } from '../steps/cluster.js';
import { killWorkerAndGuard } from '../steps/guards.js';
import { stallDisk } from '../steps/streams.js';

/** WAL sent to `name` from now on arrives just when the node is re-pointed. */
function receivesAsItIsPointed(stage: Stage, name: string): void {
  stage.stallStream(name);
  const server = stage.server(name);
  const alterSystem = server.alterSystem.bind(server);
  server.alterSystem = (change) => {
    if (change.primaryConninfo !== undefined) stage.letStreamGo(name);
    alterSystem(change);
  };
}

/** The promotion request arrives, and `end` runs instead of the promotion. */
function endsAsItIsAsked(stage: Stage, name: string, end: () => void): void {
  const { recovery } = stage.server(name);
  const requestPromotion = recovery.requestPromotion.bind(recovery);
  recovery.requestPromotion = () => {
    recovery.requestPromotion = requestPromotion;
    stage.cluster.world.after(0, end);
  };
}

/** `name` is promoted, and crashes when `follower` has its timeline but before it records its epoch. */
function endsBeforeRecord(stage: Stage, name: string, follower: string): void {
  stage.untilDecision(name, 'promoting');
  stage.run(1);
  stage.host(name).stallWorker();
  stage.until(`${follower} has its timeline`, () => stage.server(follower).branch.tli === 2);
  stage.server(name).crash('kill -9');
  stage.host(name).resumeWorker();
}

/** n2 hangs as it is promoted. Another node becomes master, and n2 then creates its timeline. */
function leavesRecoveryLate(stage: Stage): void {
  const { server } = stage.host('n2');
  const goOn = waitsToPromote(server.recovery);
  stage.at('n2', 'promoting', () => {
    stage.cluster.world.after(20, () => {
      server.freeze();
      killWorkerAndGuard(stage.host('n2'));
    });
  });
  stage.powerOff('n1');
  stage.untilDecision('n2', 'promoting');
  stage.run(5000);
  stage.boot('n1');
  const master = stage.untilAnyMaster(['n1', 'n3']);
  for (let i = 0; i < 20; i++) stage.write(master);
  stage.run(1000);
  server.thaw();
  stage.run(30);
  goOn();
  stage.run(5000);
  stage.host('n2').startWorker();
  stage.run(20_000);
}

export const timelineOrigins: readonly Scenario[] = [
  {
    name: "I17 the WAL of a hung promotion reaches the next candidate, and passes on to that candidate's followers",
    why: "the followers have that candidate's ballot, but its election created no timeline",
    setting: { nodes: 4, witnesses: 1, names: 'ANY 1 (n1, n2, n3, n4)', neverMaster: ['n4'] },
    script(stage) {
      const { server } = stage.host('n2');
      stage.writeAll();
      stage.run(1000);
      stage.powerOff('n1');
      stage.untilDecision('n2', 'promoting');
      stage.until('n2 has left recovery', () => server.writable);
      server.freeze();
      killWorkerAndGuard(stage.host('n2'));
      stage.untilBlockedOn('n3', 'n2');
      server.thaw();
      server.crash('kill -9');
      stage.host('n2').startWorker();
      mustServe(stage, 60_000);
    },
    without: {
      rule: 'a candidate stops its own stream under another ballot, and those of all held nodes, before it re-points any node',
      replacements: [
        ...one('core/election/repoint.js', 'if (followsUnfinished(k, turn, e, self))', 'if (false)'),
        ...one('core/election/stopping.js', 'return allStopped || ', 'return true || '),
      ],
      shows: /L1/,
    },
  },
  {
    name: 'I17 nodes receive the WAL of a promotion just as the next candidate re-points them',
    why: 'their last poll came before that WAL, and the new ballot attributes it to the new election',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3, n4, n5)', neverMaster: ['n4', 'n5'] },
    script(stage) {
      stage.writeAll();
      stage.run(1000);
      stage.at('n2', 'promoting', () => {
        for (const name of ['n3', 'n4', 'n5']) receivesAsItIsPointed(stage, name);
        stage.cluster.world.after(2, () => killWorkerAndGuard(stage.host('n2')));
      });
      stage.powerOff('n1');
      stage.untilDecision('n2', 'promoting');
      stage.untilDecision('n3', 'votes-held');
      stage.run(1000);
      stage.server('n2').crash('kill -9');
      stage.run(5000);
      stage.host('n2').startWorker();
      stage.untilAnyMaster(['n2', 'n3']);
    },
    without: {
      rule: 'a stream under another ballot ends before a new one is written',
      replacements: [
        ...one(
          'core/election/repoint-node.js',
          'if (mustStopFirst(link.observation, e.epoch))',
          'if (false)',
        ),
        ...one(
          'core/election/repoint-node.js',
          'mayUnderreportWal(link, link.observation, e.epoch)',
          'false',
        ),
        ...one('core/election/stopping.js', 'return allStopped || ', 'return true || '),
        ...one('core/election/stopping.js', 'observation && isUnfinishedAhead(k, observation)', 'false'),
        ...one('core/election/catch-up.js', '!followersStopped(k, turn, e)', 'false'),
        ...one('core/election/repoint.js', 'if (followsUnfinished(k, turn, e, self))', 'if (false)'),
      ],
      shows: /one of n2, n3 is master/,
    },
  },
  {
    name: 'I17 a server hangs as it is promoted, and leaves recovery after another master has re-pointed it',
    why: "it creates a timeline with that master's number, and carries that master's ballot",
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      leavesRecoveryLate(stage);
    },
    without: {
      rule: 'a candidate records before its promotion which election its timeline belongs to, and that record stays',
      replacements: one('core/history/ranking.js', 'told.promisedBy === startedAt', 'false'),
      shows: /S5/,
    },
  },
  {
    name: 'I17 a host is lost as its server is promoted, the server is elected again, and a node follows that promotion',
    why: 'the server still announces the timeline of the earlier election, which it never created',
    setting: { nodes: 3, names: 'ANY 1 (n2, n3)', neverMaster: ['n3'] },
    script(stage) {
      endsAsItIsAsked(stage, 'n2', () => stage.powerOff('n2'));
      stage.powerOff('n1');
      stage.until('n2 is lost', () => !stage.host('n2').powered);
      stage.run(2000);
      stage.boot('n2');
      endsBeforeRecord(stage, 'n2', 'n3');
      stage.untilMaster('n2');
    },
    without: {
      rule: 'followers are told the timeline of the current election, and a promise ends when its server stops',
      replacements: [
        ...one(
          'core/election/repoint-node.js',
          'const unfinished = unfinishedOf(own);',
          'const unfinished = originsToKeep(own)[0] ?? null;',
        ),
        ...stillPromised,
      ],
      shows: /n2 is master/,
    },
  },
  {
    name: 'I17 a server is lost as it is promoted, comes back, and follows the next promoted node',
    why: 'the timeline that it was about to create has the same number as the one that it receives',
    setting: { nodes: 3, names: 'ANY 1 (n2, n3)' },
    script(stage) {
      endsAsItIsAsked(stage, 'n2', () => stage.server('n2').crash('kill -9'));
      stage.powerOff('n1');
      stage.untilDecision('n2', 'promoting');
      endsBeforeRecord(stage, 'n3', 'n2');
      stage.untilMaster('n3');
    },
  },
  {
    name: 'I17 a server on an unrecorded timeline is slow to create the next one, and the next candidate has re-pointed it',
    why: "the ballot must record both timelines, because the second has the same number as the candidate's",
    setting: { nodes: 5, names: 'ANY 3 (n1, n2, n3, n4, n5)', neverMaster: ['n5'] },
    script(stage) {
      promotedWithoutRecord(stage, ['n3', 'n4', 'n5']);
      stage.powerOff('n2');
      stage.heal('n2');
      stage.host('n4').stallWorker();
      const { recovery } = stage.server('n3');
      const goOn = waitsToPromote(recovery);
      stage.until('n3 is asked to promote', () => recovery.promoteRequested);
      killWorkerAndGuard(stage.host('n3'));
      stage.host('n4').resumeWorker();
      stage.untilDecision('n4', 'promoting');
      stage.run(1);
      goOn();
      stage.until('n3 has left recovery', () => stage.server('n3').writable);
      stage.boot('n1');
      stage.untilMaster('n4');
      for (let i = 0; i < 20; i++) stage.write('n4');
      stage.run(3000);
      stage.server('n3').crash('kill -9');
      stage.run(1000);
      stage.host('n3').startWorker();
      stage.run(20_000);
    },
    without: {
      rule: 'a candidate announces its next timeline even if it is already on an unrecorded one',
      replacements: [
        ...one('core/election/promotion.js', '[unfinished, promised]', '[unfinished]'),
        ...one('core/history/ballot.js', 'origin.timeline < timeline && origin.epoch !== epoch', 'false'),
      ],
      shows: /S5/,
    },
  },
  {
    name: 'I17 nodes receive the WAL of a promotion just as the next candidate catches up from one of them',
    why: 'the last poll showed no promotion on that node, so its WAL would pass for that of the new election',
    setting: { nodes: 5, names: 'ANY 2 (n1, n2, n3, n4, n5)', neverMaster: ['n4', 'n5'] },
    script(stage) {
      const goOn = stallDisk(stage.server('n3'));
      stage.writeThrough('n1');
      stage.run(100);
      stage.at('n2', 'promoting', () => {
        for (const name of ['n4', 'n5']) receivesAsItIsPointed(stage, name);
        stage.cluster.world.after(2, () => {
          killWorkerAndGuard(stage.host('n2'));
          stage.cut('n2', 'n3');
        });
      });
      stage.powerOff('n1');
      stage.at('n3', 'peer-ahead', goOn);
      stage.untilDecision('n3', 'peer-ahead');
      stage.run(200);
      stage.powerOff('n2');
      mustServe(stage, 60_000);
    },
    without: {
      rule: "a candidate catches up from a node only after a new poll shows that the node's stream has ended",
      replacements: [
        ...one('core/election/catch-up.js', ' || mustStopFirst(sourceObservation, e.epoch)', ''),
        ...one(
          'core/election/stopping.js',
          'const isNew = seenSince(link, e.phaseAt);',
          'const isNew = true;',
        ),
      ],
      shows: /L1/,
    },
  },
  {
    name: 'I17 a server leaves recovery late, and its timeline skips a number',
    why: 'PostgreSQL skips a number for which it has a history file, so the ballot announces another timeline',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      const { around } = stage.server('n2');
      const newBranch = around.newBranch.bind(around);
      // 00000002.history is in every pg_wal, left by a failed promotion.
      around.newBranch = (tli, ...rest) => newBranch(tli === 2 ? 3 : tli, ...rest);
      leavesRecoveryLate(stage);
    },
    without: {
      rule: 'the election behind an unannounced timeline is unknown if another timeline was promised',
      replacements: one(
        'core/history/ballot.js',
        'origin.timeline < timeline && origin.epoch !== epoch',
        'false',
      ),
      shows: /S5/,
    },
  },
];
