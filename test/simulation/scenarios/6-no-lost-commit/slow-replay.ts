/** A standby whose replay lags by files, and whose WAL receiver meets the end of its timeline meanwhile (I12, I13, P45). */
import { ballotOf } from '../../../../src/core/history/ballot.js';
import { targetOf } from '../../model/configuration.js';
import { WalReceiver } from '../../model/replication.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { crashesForGood, isFull } from '../steps/cluster.js';
import { pausesReplay } from '../steps/streams.js';

/**
 * For so long it does not replay all it has, and gets nothing of a later timeline. Just after it was pointed at somebody it comes to the next
 * file, and there it starts a receiver. Where the one before has met the end of the timeline, only what the new one brings shows as received.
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

/** The core that points a standby under an open ballot whatever it has left to replay. */
export const pointsBeforeReplay = one(
  'core/election/freeze-node.js',
  'mayShowTooLittle(link, link.obs, e.epoch)',
  'false',
);

const pointsWhoHasMore = one('core/election/freeze-node.js', 'hasMoreUnreplayed(link.obs, own)', 'false');

/** n4 is cut off with a commit yet to replay. When it stands it points the others at itself while it replays that, and compares afterwards. */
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
    name: 'I13 the only synchronous standby lags in its replay, has followed a promotion that is lost, and the next candidate has less',
    why: 'streaming from that candidate it shows no more than that one has, and seems to have replayed everything',
    setting: { nodes: 4, witnesses: 1, names: 'FIRST 1 (n3)', neverMaster: ['n3'] },
    play(stage) {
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
      rule: 'who was counted in an election that no row tells of replays all it has before it is pointed again',
      replacements: [...pointsBeforeReplay, ...pointsWhoHasMore],
      shows: /S2/,
    },
  },
  {
    name: 'I13 the only synchronous standby lags in its replay, and meets the promotion of its own master without any ballot',
    why: 'the master of before is elected again without its vote, at the address that it streams from',
    setting: { nodes: 4, witnesses: 1, names: 'FIRST 1 (n3)', neverMaster: ['n2', 'n3'] },
    play(stage) {
      const slow = stage.server('n3');
      const { recovery } = slow;
      recovery.scheduleReplay = () => undefined;
      nextCandidateHasLess(stage);
      stage.resetStream('n4');
      // As a new password or the name of a slot: the receiver goes on, and is started anew at the next file (P8, P45).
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
      // That next file.
      recovery.endReceiver('re-pointed');
      recovery.receiver = new WalReceiver(slow, recovery.configuration.primaryConninfo);
      recovery.receiver.connect();
      stage.at('n1', 'promoting', () => stage.cut('n1', 'w1'));
      stage.heal('n1', ['n2', 'w1']);
      stage.untilDecision('n1', 'promoted');
      stage.run(300);
      stage.powerOff('n1', 'n2');
      stage.expectOn(commit, ['n1', 'n2', 'n3']);
      stage.expect('n3 has no ballot', ballotOf(slow.configuration.primaryConninfo) <= stage.row('n3').epoch);
      stage.run(30_000);
      stage.heal('n4');
      stage.untilMaster('n4', 120_000);
      stage.writeThrough('n4');
      // Before n1, which its files name: that one may else be copied by the time it starts (docs/internals/gaps.md).
      stage.boot('n2');
      stage.run(20_000);
    },
    without: {
      rule: 'who has more than the candidate, and has not replayed it, is not pointed at that one',
      replacements: pointsWhoHasMore,
      shows: /S2/,
    },
  },
  {
    name: 'I25 the first round of an election is given up, and the replay of a voter that is needed stands still',
    why: 'the next round waits for that replay, and must say so',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)', neverMaster: ['n3'] },
    play(stage) {
      const replays = pausesReplay(stage.server('n3'));
      stage.writeThrough('n1');
      stage.run(100);
      crashesForGood(stage, 'n1');
      stage.until('n3 has a ballot', () => ballotOf(stage.server('n3').configuration.primaryConninfo) > 1);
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
];
