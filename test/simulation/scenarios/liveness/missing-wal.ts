/** Standbys that need WAL which the master has removed, and standbys that only seem to (I25). */
import { ballotText } from '../../../../src/core/history/ballot.js';
import { possibleMajority } from '../../checks/possible-master.js';
import { removeWal } from '../../faults/process-faults.js';
import type { Server } from '../../model/server.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { mustServe } from '../steps/cluster.js';
import { killWorkerAndGuard } from '../steps/guards.js';

const notOvertaken = one(
  'core/election/overtaken.js',
  'return hasUnrecordedPromotion(theirs) && isSettled(theirs)',
  'return false && isSettled(theirs)',
);

export const missingWal: readonly Scenario[] = [
  {
    name: 'I25 a standby is away until the WAL that it needs has been removed',
    why: 'no server can send that WAL, so the standby would ask for it for ever',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      stage.powerOff('n3');
      stage.writeThrough('n1');
      stage.run(1000);
      for (const name of ['n1', 'n2']) removeWal(stage.server(name));
      stage.boot('n3');
      stage.untilDecision('n3', 'rejoined');
      stage.expectNotDecided('election-started');
    },
    without: {
      rule: 'a node is copied afresh when the master has removed the WAL that it needs',
      replacements: one('core/roles/coming-back.js', "if (wal === 'gone')", 'if (false)'),
      shows: /n3 decides rejoined/,
    },
  },
  {
    name: 'I25 a standby needs removed WAL, and still has the ballot of a failed election of its master',
    why: 'it would wait for the outcome of that election, and it already points at the right server',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      const { server } = stage.host('n3');
      stage.powerOff('n3');
      stage.writeThrough('n1');
      stage.run(1000);
      for (const name of ['n1', 'n2']) removeWal(stage.server(name));
      server.alterSystem({
        primaryConninfo: `host=n1 port=5432 application_name=n3 fallback_application_name=${ballotText(9)}`,
      });
      stage.boot('n3');
      stage.untilDecision('n3', 'rejoined');
    },
    without: {
      rule: 'the master clears the ballot of a failed election even on a node that points at it',
      replacements: one('core/roles/reconcile-standbys.js', 'self) || isOutvoted(k, observation)', 'self)'),
      shows: /n3 decides rejoined/,
    },
  },
  {
    name: 'I25 the master fails while a standby that needs removed WAL waits for its copy',
    why: "the next master needs that standby's vote, and the standby can follow nobody until it is copied",
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)', neverMaster: ['n3'] },
    script(stage) {
      stage.powerOff('n3');
      stage.writeThrough('n1');
      stage.untilDecision('n1', 'sync-changed');
      for (const name of ['n1', 'n2']) removeWal(stage.server(name));
      stage.boot('n3');
      stage.until('n3 is there', () => stage.host('n3').state === 'standby:connected');
      stage.run(stage.cluster.topology.settings.leaseTtlMs);
      stage.powerOff('n1');
      stage.untilDecision('n3', 'rejoined', 180_000);
      stage.untilMaster('n2');
      stage.writeThrough('n2');
    },
  },
  {
    name: 'I13 the master is lost, and the only candidate needs WAL that a node with priority 0 has removed',
    why: 'the candidate lacks acknowledged commits, and its elections must leave the votes to a failover request',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)', neverMaster: ['n3'] },
    script(stage) {
      stage.powerOff('n2');
      stage.writeThrough('n1');
      stage.untilDecision('n1', 'sync-changed');
      const commit = stage.writeThrough('n1');
      stage.powerOff('n1');
      stage.boot('n2');
      stage.until('n2 could catch up', () => possibleMajority(stage.cluster) !== null);
      removeWal(stage.server('n3'));
      stage.untilDecision('n2', 'peer-ahead', 180_000);
      stage.neverMaster(['n2', 'n3'], 30_000);
      stage.server('n3').failoverRequest = false;
      stage.untilMaster('n3');
      stage.server('n3').failoverRequest = null;
      stage.expect('n3 has the commit', stage.has('n3', commit));
      mustServe(stage, 120_000);
    },
  },
  {
    name: 'I25 the only remaining standby needs a copy, and the master needs its vote',
    why: 'the degraded cluster state reaches no majority, and a server that is being copied has no vote',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      stage.powerOff('n3');
      stage.writeThrough('n1');
      stage.untilDecision('n1', 'sync-changed');
      stage.resetStream('n2');
      for (let i = 0; i < 20; i++) stage.write('n1');
      removeWal(stage.server('n1'));
      stage.untilDecision('n2', 'rejoined', 180_000);
      stage.untilMaster('n1');
      stage.writeThrough('n1');
    },
    without: {
      rule: 'a master that no standby can follow lets the standbys leave for their copy',
      replacements: one('core/roles/master.js', 'if (isStuck(k, turn, m))', 'if (false)'),
      shows: /n2 decides rejoined/,
    },
  },
  {
    name: 'I25 the master of two voters restarts, and its standby needs WAL that was removed since',
    why: 'the master must establish its cluster state again before any change, and commits wait for that standby meanwhile',
    setting: { nodes: 2, names: 'ANY 1 (n1, n2)', settings: { quorum: 'strict' } },
    script(stage) {
      const { server } = stage.host('n1');
      stage.resetStream('n2');
      server.crash('a backend');
      server.start();
      stage.until('n1 is up', () => server.life === 'up');
      for (let i = 0; i < 20; i++) stage.write('n1');
      removeWal(server);
      stage.untilDecision('n2', 'rejoined', 180_000);
      stage.untilMaster('n1');
      stage.writeThrough('n1');
    },
    without: {
      rule: 'a master whose commits wait only for a standby that needs a copy lets that standby leave',
      replacements: one('core/replication/sync-change.js', '&& isServed(k)', ''),
      shows: /n2 decides rejoined/,
    },
  },
  {
    name: 'I17 a standby replays with a delay, and the master has removed that WAL long ago',
    why: 'the standby has all that WAL, and a copy would destroy data that an operator may have delayed replay to recover',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2)', neverMaster: ['n3'] },
    script(stage) {
      const { server } = stage.host('n3');
      for (let i = 0; i < 20; i++) stage.writeThrough('n1');
      server.stop(() => undefined);
      stage.until('n3 is down', () => server.life === 'down');
      stage.writeThrough('n1');
      for (const name of ['n1', 'n2']) removeWal(stage.server(name));
      server.readsWalMs = 150_000;
      server.start();
      stage.until('n3 is up', () => server.life === 'up');
      stage.run(140_000);
      stage.expectNotDecided('rejoin-started', 'n3');
      server.readsWalMs = null;
    },
    without: {
      rule: 'only a node that has replayed all its WAL can lack WAL',
      replacements: [
        ...one('core/roles/coming-back.js', '(!isSettled(ours) && !mayNeverSettle(ours))', 'false'),
        ...one('core/roles/coming-back.js', '!isSettled(ours) && !ours.waitsForWal', 'false'),
        ...one('core/roles/missing-wal.js', 'if (ours.replayHeldUp)', 'if (false)'),
        ...one('core/roles/missing-wal.js', 'if (!ours.waitsForWal)', 'if (false)'),
        ...one('core/roles/master.js', '!observation.fenced &&\n        !isSettled(observation)', 'false'),
      ],
      shows: /n3 decided rejoin-started/,
    },
  },
  {
    name: 'I26 one standby takes long to replay its WAL while the other one restarts',
    why: 'both standbys vote, so the master has a majority all the time',
    setting: { nodes: 3, names: '', neverMaster: ['n3'] },
    script(stage) {
      for (let i = 0; i < 20; i++) stage.writeThrough('n1');
      const [busy, other] = ['n3', 'n2'].map((name) => stage.host(name).server) as [Server, Server];
      for (const server of [busy, other]) {
        stage.run(stage.cluster.topology.settings.leaseTtlMs * 2);
        server.stop(() => undefined);
        stage.until(`${server.name} is down`, () => server.life === 'down');
        if (server === busy) server.readsWalMs = 150_000;
        server.start();
        stage.until(`${server.name} is up`, () => server.life === 'up');
      }
      stage.run(10_000);
      stage.expectNotDecided('lease-lapsed');
      busy.readsWalMs = null;
    },
    without: {
      rule: 'a node votes for its master unless it is about to be copied',
      replacements: [
        ...one('core/roles/master.js', '!observation.fenced &&\n        !isSettled(observation)', 'false'),
        ...one('core/roles/master.js', 'return !due(k, turn, round + leaveMs)', 'return true'),
      ],
      shows: /n1 decided lease-lapsed/,
    },
  },
  {
    name: 'I25 an unfinished promotion cannot lead, and the former master has WAL beyond its fork',
    why: 'the promoted node waits for a standby that needs WAL it has removed, and the former master waits for WAL that nobody can send',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      stage.cut('n1', ['n2', 'n3']);
      for (let i = 0; i < 20; i++) stage.write('n1');
      stage.powerOff('n1');
      stage.at('n2', 'promoting', () => {
        stage.powerOff('n3');
        stage.cluster.world.after(2, () => killWorkerAndGuard(stage.host('n2')));
      });
      stage.until('n2 is promoted', () => stage.server('n2').writable);
      for (let i = 0; i < 5; i++) stage.write('n2');
      stage.run(100);
      stage.powerOff('n2');
      removeWal(stage.server('n2'));
      stage.heal('n1');
      stage.boot('n2');
      stage.until('n2 is fenced', () => stage.host('n2').state === 'fenced');
      // Its server keeps giving its vote to any node.
      killWorkerAndGuard(stage.host('n2'));
      stage.boot('n1', 'n3');
      stage.untilMaster('n1', 60_000);
    },
    without: {
      rule: 'a node that followed an unfinished promotion is not ahead of the former master',
      replacements: notOvertaken,
      shows: /n1 is master/,
    },
  },
  {
    name: 'I25 a candidate is behind two nodes, and one of them forked off before the end of the other',
    why: "with the former master's extra WAL the candidate could no longer follow the unfinished promotion, and R needs both",
    setting: { nodes: 4, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      promoteWithoutRecord(stage);
      killWorkerAndGuard(stage.host('n1'));
      stage.host('n2').startWorker();
      stage.run(60_000);
    },
  },
  {
    name: 'I25 the former master stands first, and an unfinished promotion forked off before the end of its WAL',
    why: 'a node that followed the former master even briefly could no longer follow that promotion',
    setting: { nodes: 4, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      promoteWithoutRecord(stage);
      stage.host('n2').startWorker();
      stage.run(60_000);
    },
  },
];

/**
 * n4 is promoted and dies before it records its epoch. Only n3 has followed it. n1, the former master, has
 * unacknowledged WAL beyond the fork. n2 has neither.
 */
function promoteWithoutRecord(stage: Stage): void {
  stage.cut('n1', ['n2', 'n3', 'n4']);
  for (let i = 0; i < 20; i++) stage.write('n1');
  stage.powerOff('n1');
  for (const name of ['n2', 'n3']) killWorkerAndGuard(stage.host(name));
  stage.at('n4', 'promoting', () => {
    stage.cut('n2', 'n4');
    stage.cluster.world.after(2, () => killWorkerAndGuard(stage.host('n4')));
  });
  stage.until('n4 is promoted', () => stage.server('n4').writable);
  for (let i = 0; i < 5; i++) stage.write('n4');
  stage.run(100);
  stage.powerOff('n4');
  stage.heal('n1');
  stage.heal('n2');
  stage.boot('n1');
}
