/**
 * A standby's replay lags by whole WAL files, and its WAL receiver reaches the end of its timeline meanwhile
 * (I12, I13, P45).
 */
import { parseBallotEpoch } from '../../../../src/core/history/ballot.js';
import { targetOf } from '../../model/configuration.js';
import { WalReceiver } from '../../model/replication.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { crashesForGood, isFull, stallsAsPromoted } from '../steps/cluster.js';
import { pausesReplay } from '../steps/streams.js';

/**
 * For `forMs` the standby does not replay all its WAL, and receives nothing of a later timeline. Just after
 * it is re-pointed, replay reaches the next file and starts a new receiver. If the previous receiver reached
 * the end of the timeline, only the WAL of the new receiver shows as received.
 */
function lagsByFiles(stage: Stage, name: string, forMs: number): void {
  const server = stage.server(name);
  const { recovery } = server;
  const [received, reload] = [recovery.received.bind(recovery), recovery.reload.bind(recovery)];
  let hasMetEnd = false;
  recovery.scheduleReplay = () => undefined;
  recovery.received = (branch, lsn) => {
    if (branch.tli <= server.branch.tli || branch.parent === null) return received(branch, lsn);
    hasMetEnd = true;
    received(branch.parent, branch.forkLsn);
  };
  recovery.reload = () => {
    const before = recovery.configuration.primaryConninfo;
    reload();
    const { primaryConninfo } = recovery.configuration;
    const source = stage.cluster.serverNamed(targetOf(primaryConninfo).host);
    if (primaryConninfo === before || source === undefined) return;
    recovery.endReceiver('re-pointed');
    recovery.receiver = new WalReceiver(server, primaryConninfo);
    recovery.receiver.connect();
    if (!hasMetEnd) return;
    recovery.replayed = Math.min(server.end, source.end);
    Object.defineProperty(recovery, 'receiverRan', { get: () => false, set: () => undefined });
  };
  stage.cluster.world.after(forMs, () => {
    for (const own of ['scheduleReplay', 'received', 'reload']) Reflect.deleteProperty(recovery, own);
    Object.defineProperty(recovery, 'receiverRan', { value: true, writable: true });
    stage.resetStream(name);
    recovery.scheduleReplay();
  });
}

/** A core that re-points a standby with an open ballot, however much it has left to replay. */
export const pointsBeforeReplay = one(
  'core/election/repoint-node.js',
  'mayUnderreportWal(link, link.observation, e.epoch)',
  'false',
);

const pointsWhoHasMore = one(
  'core/election/repoint-node.js',
  'hasMoreUnreplayed(link.observation, own)',
  'false',
);

/**
 * n4 is cut off with a commit left to replay. When it stands, it re-points the others during that replay and
 * compares afterwards.
 */
function nextCandidateHasLess(stage: Stage): void {
  const next = stage.server('n4');
  next.recovery.paused = true;
  stage.at('n4', 'votes-held', () => {
    next.replayDelayMs = 3000;
    stage.cluster.world.after(1000, () => Object.assign(next, { replayDelayMs: 0 }));
  });
  stage.writeThrough('n1');
  stage.run(100);
  stage.isolate('n4');
}

export const slowReplay: readonly Scenario[] = [
  {
    name: 'I13 the only synchronous standby lags in replay and has followed a lost promotion, and the next candidate has less WAL',
    why: 'once it streams from that candidate it shows no more WAL than the candidate, and seems to have replayed everything',
    setting: { nodes: 4, witnesses: 1, names: 'FIRST 1 (n3)', neverMaster: ['n3'] },
    script(stage) {
      lagsByFiles(stage, 'n3', 80_000);
      nextCandidateHasLess(stage);
      const commit = stage.writeThrough('n1');
      stage.run(100);
      stage.powerOff('n1');
      stage.untilDecision('n2', 'promoted');
      stage.run(1000);
      stage.powerOff('n2');
      stage.expectOn(commit, ['n1', 'n2', 'n3']);
      stage.heal('n4');
      stage.untilMaster('n4', 120_000);
      stage.writeThrough('n4');
    },
    without: {
      rule: 'a node that took part in an unrecorded election replays all its WAL before it is re-pointed',
      replacements: [...pointsBeforeReplay, ...pointsWhoHasMore],
      shows: /S2/,
    },
  },
  {
    name: 'I13 the only synchronous standby lags in replay, and meets a new promotion of its own master without any ballot',
    why: "the old master is elected again without that standby's vote, at the address from which the standby streams",
    setting: { nodes: 4, witnesses: 1, names: 'FIRST 1 (n3)', neverMaster: ['n2', 'n3'] },
    script(stage) {
      const slow = stage.server('n3');
      const { recovery } = slow;
      recovery.scheduleReplay = () => undefined;
      nextCandidateHasLess(stage);
      stage.resetStream('n4');
      // Like a new password or slot name: the receiver goes on, and restarts at the next file (P8, P45).
      slow.alterSystem({ primaryConninfo: `${slow.configuration.primaryConninfo} connect_timeout=10` });
      slow.reload();
      stage.run(200);
      lagsByFiles(stage, 'n3', 100_000);
      const commit = stage.writeThrough('n1');
      stage.run(100);
      isFull(stage, 'n3', 30_000);
      stage.cut('n1', ['n2', 'w1']);
      const master = stage.server('n1');
      master.crash('kill -9');
      stage.endSessionOn('n3', 'n1');
      stage.until('n1 is a standby', () => master.life === 'up' && master.inRecovery);
      // Replay reaches that next file.
      recovery.endReceiver('re-pointed');
      recovery.receiver = new WalReceiver(slow, recovery.configuration.primaryConninfo);
      recovery.receiver.connect();
      stage.at('n1', 'promoting', () => stage.cut('n1', 'w1'));
      stage.heal('n1', ['n2', 'w1']);
      stage.untilDecision('n1', 'promoted');
      stage.run(300);
      stage.powerOff('n1', 'n2');
      stage.expectOn(commit, ['n1', 'n2', 'n3']);
      stage.expect(
        'n3 has no ballot',
        parseBallotEpoch(slow.configuration.primaryConninfo) <= stage.row('n3').epoch,
      );
      stage.run(30_000);
      stage.heal('n4');
      stage.untilMaster('n4', 120_000);
      stage.writeThrough('n4');
      // n2 boots before n1, which its files name. Otherwise n1 may have been copied by the time n2 starts
      // (docs/internals/gaps.md).
      stage.boot('n2');
      stage.run(20_000);
    },
    without: {
      rule: 'a node with more unreplayed WAL than the candidate is not re-pointed to it',
      replacements: pointsWhoHasMore,
      shows: /S2/,
    },
  },
  {
    name: 'I25 the first round of an election is abandoned, and replay stalls on a voter that is needed',
    why: 'the next round waits for that replay, and must say so',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)', neverMaster: ['n3'] },
    script(stage) {
      const replays = pausesReplay(stage.server('n3'));
      stage.writeThrough('n1');
      stage.run(100);
      crashesForGood(stage, 'n1');
      stage.until(
        'n3 has a ballot',
        () => parseBallotEpoch(stage.server('n3').configuration.primaryConninfo) > 1,
      );
      stage.endSessionOn('n3', 'n2');
      const namesIt = () =>
        stage
          .decisions('election-aborted', 'n2')
          .some(({ details }) => String(details['why']).includes('replay has not ended on n3'));
      stage.until('n2 says whose replay it waits for', namesIt);
      replays();
      stage.untilMaster('n2');
      stage.server('n1').startFails = false;
    },
  },
  {
    name: 'I12 a standby lags in replay, and the candidate is on the timeline of an unrecorded promotion',
    why: 'its replay would turn off at the fork, and drop what the standby has confirmed beyond it',
    setting: { nodes: 5, names: 'ANY 2 (n1, n2, n3, n4, n5)', neverMaster: ['n3', 'n4', 'n5'] },
    script(stage) {
      const slow = stage.server('n5');
      const replays = pausesReplay(slow);
      stage.cut(['n1', 'n5'], ['n2', 'n3', 'n4']);
      stage.write('n1');
      stage.run(100);
      stallsAsPromoted(stage);
      stage.until('n2 is promoted', () => stage.server('n2').writable);
      stage.host('n2').killWorker();
      stage.heal('n5');
      stage.host('n2').startWorker();
      stage.untilDecision('n2', 'nodes-frozen');
      stage.expect('n5 is not pointed at n2', targetOf(slow.configuration.primaryConninfo).host !== 'n2');
      replays();
    },
    without: {
      rule: 'a node replays all its WAL before it is pointed at a later, unrecorded timeline',
      replacements: one('core/election/repoint-node.js', 'mayTurnAtFork(link.observation, own)', 'false'),
      shows: /n5 is not pointed at n2/,
    },
  },
];
