/**
 * What an old decision or a lost epoch can still do: late statements (I5, I9), ballots (I7), cluster states
 * that reach nobody (I10), and lost timelines (I17).
 */
import { parseBallotEpoch } from '../../../../src/core/history/ballot.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import {
  mustServe,
  promotedToSameNumber,
  promotedWithOneFollower,
  promotedWithoutRecord,
} from '../steps/cluster.js';
import { killWorkerAndGuard } from '../steps/guards.js';

/** `name` is cut off as it is promoted, and crashes before it records its epoch. */
function dies(stage: Stage, name: string, others: readonly string[]): void {
  stage.at(name, 'promoting', () => stage.cut(name, others));
  stage.at(name, 'promoted', () => stage.server(name).crash('kill -9'));
}

export const lostEpochs: readonly Scenario[] = [
  {
    name: 'I5 a master pointed a node at itself, and the statement arrives while another node is being promoted',
    why: "a message may be in transit for longer than its sender's lease",
    setting: { nodes: 5, names: 'ANY 1 (n2, n3)', neverMaster: ['n3', 'n4', 'n5'] },
    script(stage) {
      const { server } = stage.host('n3');
      stage.at('n1', 'node-following', () => {
        stage.isolate('n1');
        stage.cluster.world.after(5, () => killWorkerAndGuard(stage.host('n1')));
      });
      // An operator points n3 elsewhere, and the master points it back.
      server.alterSystem({ primaryConninfo: 'host=n2 port=5432 user=keeper application_name=n3' });
      server.reload();
      stage.untilDecision('n1', 'node-following');
      stage.at('n2', 'promoting', () => stage.cluster.world.after(1, () => stage.heal('n1', 'n3')));
      stage.untilDecision('n2', 'promoting');
      stage.run(8);
      stage.write('n1');
      stage.untilMaster('n2');
      stage.writeThrough('n2');
      stage.run(5000);
    },
  },
  {
    name: 'I9 the cluster state of an old epoch arrives at the witness after that of a new epoch',
    why: "a candidate that takes the witness's vote trusts the cluster state there",
    setting: { nodes: 2, witnesses: 1, names: '' },
    script(stage) {
      stage.cut('n1', 'w1');
      // A change of the registry is on its way to the witness, and its sender then dies.
      const row = stage.row('n1');
      stage.server('n1').writeRow({ ...row, version: row.version + 1 });
      stage.run(2000);
      killWorkerAndGuard(stage.host('n1'));
      stage.server('n1').crash('kill -9');
      stage.untilDecided('n2', 'master-ready');
      stage.run(5000);
      stage.heal('n1', 'w1');
      stage.run(3);
      stage.powerOff('n2');
      stage.server('n1').start();
      stage.host('n1').startWorker();
      // What n1 acknowledges until its worker has polled the voters is a documented limit.
      stage.run(2000);
      stage.writeAll();
      stage.run(30_000);
      stage.expect('n1 is not master', !stage.server('n1').writable);
      stage.boot('n2');
      stage.untilMaster('n2');
    },
  },
  {
    name: 'I7 a node is rejoined to the old master after it took part in an election',
    why: 'only its ballot tells the next election of that epoch',
    setting: { nodes: 5, names: '' },
    script(stage) {
      stage.host('n3').killWorker();
      const { server } = stage.host('n3');
      server.alterSystem({ fenced: true, primaryConninfo: '' });
      server.reload();
      stage.run(5000);
      stage.powerOff('n1');
      stage.cut('n5', ['n2', 'n3', 'n4']);
      stage.at('n2', 'promoting', () => stage.cut(['n2', 'n4'], ['n1', 'n3', 'n5']));
      stage.untilDecision('n2', 'promoted');
      stage.run(30_000);
      stage.heal('n3', 'n5');
      stage.host('n1').powerOn();
      stage.server('n1').start();
      stage.until('the server of n1 is up', () => stage.server('n1').life === 'up');
      stage.host('n3').startWorker();
      // n3 is needed for a majority, and leaves anyway.
      stage.run(45_000);
      stage.host('n1').startWorker();
      stage.untilMaster('n1');
      stage.expect('in an epoch above the one of n2', stage.row('n1').epoch > stage.row('n2').epoch);
      stage.writeThrough('n1');
      stage.run(2000);
      stage.powerOff('n1');
      stage.heal(['n2', 'n4'], ['n3', 'n5']);
      stage.writeAll();
      const master = stage.untilAnyMaster(['n3', 'n4', 'n5']);
      stage.expect('of the newest epoch', stage.row(master).epoch > 2);
    },
  },
  {
    name: 'I10 the degraded cluster state reaches no other voter',
    why: 'a candidate that has not seen it assumes that one member of the old R is enough',
    setting: { nodes: 5, names: 'ANY 1 (n2, n3)' },
    script(stage) {
      stage.writeAll();
      stage.at('n1', 'sync-change', () => stage.cut('n1', ['n4', 'n5']));
      for (const name of ['n2', 'n3']) stage.server(name).stop(() => undefined);
      stage.untilDecision('n1', 'sync-change');
      stage.run(3000);
      stage.expectNotDecided('sync-changed');
    },
  },
  {
    name: 'I17 two nodes are promoted one after the other, and neither records its epoch',
    why: 'both have the same timeline number and the same promotion id, so the registry cannot tell their logs apart',
    setting: { nodes: 5, names: '', neverMaster: ['n4', 'n5'] },
    script(stage) {
      stage.powerOff('n1');
      const others = ['n2', 'n3', 'n4', 'n5'];
      for (const name of ['n2', 'n3']) dies(stage, name, others);
      stage.untilDecision('n2', 'promoted');
      stage.untilDecision('n3', 'promoted');
      stage.run(1000);
      stage.heal(others, others);
      const master = stage.untilAnyMaster(others, 300_000);
      stage.expect('one of the promoted', ['n2', 'n3'].includes(master));
      stage.writeThrough(master);
      stage.run(30_000);
    },
  },
  {
    name: 'I17 the worker dies as its node is promoted, and other nodes have followed that node',
    why: 'those nodes are needed for earlier commits, and only the ballots show which election made their timeline',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      stage.writeAll();
      stage.run(1000);
      stage.at('n2', 'promoting', () =>
        stage.cluster.world.after(2, () => killWorkerAndGuard(stage.host('n2'))),
      );
      stage.powerOff('n1');
      stage.untilDecision('n2', 'promoting');
      stage.run(5000);
      stage.server('n2').crash('kill -9');
      // Long enough for its followers to be pointed at nobody.
      stage.run(5000);
      stage.host('n2').startWorker();
      mustServe(stage, 60_000);
      stage.untilAnyMaster(['n2', 'n3', 'n4', 'n5']);
    },
  },
  {
    name: 'I17 a node followed a promotion that was never recorded, and the promoted server is copied from another master',
    why: 'that master may have the same timeline number, and the node would stream on through the server it points at',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3)', neverMaster: ['n3', 'n4', 'n5'] },
    script(stage) {
      promotedWithOneFollower(stage);
      stage.powerOff('n2');
      promotedToSameNumber(stage);
      stage.cut('n2', 'n3');
      stage.heal('n2', ['n1', 'n4', 'n5']);
      stage.boot('n2');
      // Either its worker or whatever starts the server first has pointed it at n1.
      stage.until('n2 streams from n1', () => stage.server('n2').recovery.receiver?.host === 'n1');
      stage.heal('n2', 'n3');
      stage.run(20_000);
      stage.heal('n3', ['n1', 'n4', 'n5']);
    },
  },
  {
    name: 'I17 a node followed a master that was overtaken, and that master is copied from its successor',
    why: 'both masters have the same timeline number, and the node knows of the new one only through other voters',
    setting: { nodes: 5, witnesses: 2, names: '', neverMaster: ['n3', 'n5'] },
    script(stage) {
      const others = ['n3', 'n4', 'w1', 'w2'];
      stage.at('n2', 'promoted', () => stage.cut(['n2', 'n5'], others));
      stage.powerOff('n1');
      stage.untilDecision('n2', 'promoted');
      stage.until('n5 has the cluster state of n2', () => stage.row('n5').master === 'n2');
      stage.untilMaster('n4');
      // More WAL than n5 has, so that n5 would keep streaming from there.
      for (let i = 0; i < 20; i++) stage.write('n4');
      stage.heal('n2', others);
      stage.heal('n5', ['w1', 'w2']);
      stage.until('n2 is a copy of n4', () => stage.server('n2').branch === stage.server('n4').branch);
      stage.run(20_000);
    },
    without: {
      rule: 'a node stops following a lost timeline even while the new master is unreachable',
      replacements: one('core/roles/leaving.js', 'isLostBranch(ours, k.registry)', 'false'),
      shows: /^S5: n5/,
    },
  },
  {
    name: 'I7 nodes leave an unfinished promotion right after they took part in the next election',
    why: 'the ballot is the only trace of that election',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3, n4, n5)' },
    script(stage) {
      const others = ['n3', 'n4', 'n5'];
      promotedWithoutRecord(stage, others);
      const ballot = (name: string) => parseBallotEpoch(stage.server(name).configuration.primaryConninfo);
      const highest = new Map(others.map((name) => [name, ballot(name)]));
      stage.never('a ballot is overwritten by an older one', 20_000, () =>
        others.some((name) => {
          const before = highest.get(name) ?? 0;
          highest.set(name, Math.max(before, ballot(name)));
          return ballot(name) < before;
        }),
      );
      stage.expectDecided('election-blocked');
      stage.heal('n2', others);
    },
    without: {
      rule: 'a node reads its ballot again once it holds its own vote',
      // In this scenario, though not in general, the wait for a stream to come to rest hides the mistake.
      replacements: [
        ...one('core/roles/leaving.js', 'return isSeenWithVote(k, turn)', 'return true'),
        ...one('core/election/stopping.js', 'restMs = 100', 'restMs = 0'),
      ],
      shows: /overwritten by an older one/,
    },
  },
  {
    name: 'I17 two of three nodes need a rejoin, and the source dies meanwhile',
    why: "a half-rewound server cannot start, and the source's cluster state is not yet established",
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)', neverMaster: ['n1'] },
    script(stage) {
      stage.isolate('n1');
      stage.write('n1');
      stage.untilMaster('n2');
      stage.run(2000);
      stage.isolate('n2');
      stage.write('n2');
      stage.heal('n1', 'n3');
      stage.untilDecision('n3', 'promoted');
      // The epoch of n3 reaches no majority, and after a while the votes are free.
      const halfDone = new Set<string>();
      const breakOff = (forMs: number) => {
        for (const until = stage.now + forMs; stage.now < until; stage.run(1))
          for (const name of ['n1', 'n2'])
            if (stage.server(name).broken && !halfDone.has(name)) {
              halfDone.add(name);
              stage.cut(name, 'n3');
            }
      };
      breakOff(14_000);
      stage.server('n2').crash('kill -9');
      stage.heal('n2');
      breakOff(20_000);
      stage.expect('n1 was on its way, and n2 stayed', [...halfDone].join() === 'n1');
      stage.powerOff('n3');
      stage.heal('n3');
      stage.boot('n3');
      stage.untilMaster('n3');
    },
    without: {
      rule: 'a node leaves for a rejoin only where the others are a majority, and one after the other',
      replacements: one(
        'core/roles/coming-back.js',
        'if (mustPostponeRejoin(',
        'if (false && mustPostponeRejoin(',
      ),
      shows: /^L1: |n2 stayed/,
    },
  },
];
