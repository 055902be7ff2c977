/**
 * Sync off: a node that was asked to promote learns of its removal from a cluster state that no majority has
 * (I4, I22).
 */

import { one, type Scenario, type Without } from '../scenario.js';
import type { Stage } from '../stage.js';
import {
  changeNodes,
  crashesForGood,
  isFull,
  mustServe,
  removeNode,
  waitsToPromote,
  writesOn,
} from '../steps/cluster.js';
import { killWorkerAndGuard } from '../steps/guards.js';
import { pausesReplay, takesNoStandby } from '../steps/streams.js';
import { trustsAtOnce } from './slow-promotion-requests.js';

const others = ['n3', 'n4', 'n5'];

/**
 * n2 gets a new address. n1 is cut off as it takes n2 out of the voters for that, and an operator then
 * removes n2 on n1.
 */
export function removedUnseen(stage: Stage): void {
  stage.run(20_000);
  stage.at('n1', 'voter-removed', () => stage.isolate('n1'));
  changeNodes(stage, (nodes) =>
    nodes.map((node) =>
      node.name === 'n2' ? { ...node, conninfo: `${node.conninfo} hostaddr=10.0.0.2` } : node,
    ),
  );
  stage.until('n2 is no voter on n1', () => stage.row('n1').voters.every(({ name }) => name !== 'n2'));
  stage.run(1000);
  removeNode(stage, 'n2');
}

/** n2 is cut off from now on, and the others elect a master. */
function othersGoOn(stage: Stage): void {
  stage.isolate('n2');
  stage.heal('n1', others);
  writesOn(stage, ['n1', 'n2', ...others], 60_000);
}

/** fencing_command takes 900 ms. Meanwhile n2 can reach n1 again. */
function meetsWhileFencing(stage: Stage, then: () => void): void {
  const { random } = stage.cluster.world;
  stage.at('n2', 'nodes-frozen', () => {
    const { tail } = random;
    random.tail = (...range) => (range[1] === 3000 ? 900 : tail.apply(random, range));
    then();
    stage.heal('n1', 'n2');
  });
}

/**
 * The old stream of n2 delivers the last cluster states of n1, which no node replays before the promotion
 * request. The returned function lets the worker of n2 connect to n1.
 */
export function removalIsOnItsWay(stage: Stage, followers = others): () => void {
  // The worker of n2 gets no session on n1 yet.
  const n1 = stage.server('n1');
  const accept = n1.accept.bind(n1);
  n1.accept = (connection, kind, ...rest) => {
    if (kind !== 'worker' || connection.ends[0].name !== 'n2') accept(connection, kind, ...rest);
  };
  meetsWhileFencing(stage, () => {
    for (const name of ['n2', ...followers]) stage.at('n2', 'promoting', pausesReplay(stage.server(name)));
  });
  return () => Reflect.deleteProperty(n1, 'accept');
}

/** Like `removalIsOnItsWay`, and runs until just after the promotion request. */
export function isPromotedWithItsRemoval(stage: Stage, followers = others): () => void {
  const letsIn = removalIsOnItsWay(stage, followers);
  stage.untilDecision('n2', 'promoting');
  stage.run(3);
  return letsIn;
}

const withFencing = { nodes: 5, names: '', neverMaster: others, settings: { fencingCommand: true } };

const mustEnd: Without = {
  rule: 'a server that was asked to promote is ended when its node is removed',
  replacements: one('core/roles/removal.js', ') || isBeingPromoted(k)', ')'),
  shows: /^S1: /,
};

const letsGoAtStart = one('core/roles/removal.js', ' && !isBeingPromoted(k)', '');
const staysDown = one('core/roles/removal.js', 'if (!mayWrite && mayBeMissed(k))', 'if (false)');

const onlyInRecovery = one(
  'core/roles/removal.js',
  'promised(observation).length',
  'observation.inRecovery && promised(observation).length',
);

export const removalDuringPromotion: readonly Scenario[] = [
  {
    name: 'I22 a node that is being promoted reads on the former master that it was removed',
    why: 'its server leaves recovery anyway, and needs the votes and the guard',
    setting: withFencing,
    script(stage) {
      removedUnseen(stage);
      const takesStandbys = takesNoStandby(stage.server('n1'));
      stage.resetStream('n2');
      // The first poll of n1 has to be sent twice.
      meetsWhileFencing(stage, () => stage.at('n2', 'node-back', () => stage.cut('n1', 'n2')));
      stage.untilDecision('n2', 'promoting');
      stage.heal('n1', 'n2');
      stage.untilDecided('n2', 'removed', 1000);
      stage.isolate('n2');
      takesStandbys();
      othersGoOn(stage);
    },
    without: mustEnd,
  },
  {
    name: 'I22 a node that is being promoted receives its own removal through its old stream',
    why: 'it would pass for a removed node that runs on its own',
    setting: withFencing,
    script(stage) {
      removedUnseen(stage);
      const letsIn = removalIsOnItsWay(stage);
      stage.untilDecided('n2', 'removed');
      letsIn();
      othersGoOn(stage);
    },
    without: mustEnd,
  },
  {
    name: 'I22 the next worker of a node that is being promoted reads of its removal while the checkpointer is busy',
    why: 'its hold is not in force, so its guard must not stand down when it leaves recovery',
    setting: { nodes: 5, names: '', neverMaster: others },
    script(stage) {
      const n2 = stage.host('n2');
      removedUnseen(stage);
      const goesOn = waitsToPromote(n2.server.recovery);
      stage.untilDecision('n2', 'promoting');
      n2.server.checkpointerBusyUntil = stage.now + 40_000;
      stage.run(20);
      n2.killWorker();
      stage.run(200);
      n2.startWorker();
      stage.heal('n1', 'n2');
      stage.untilDecision('n2', 'removed');
      goesOn();
      othersGoOn(stage);
    },
    without: { ...mustEnd, replacements: [...mustEnd.replacements, ...trustsAtOnce] },
  },
  {
    name: 'I21 a node that is being promoted has passed its own removal on to the standbys, and its worker dies',
    why: 'no cluster state names it any more, and only its guard ends its lease',
    setting: withFencing,
    script(stage) {
      removedUnseen(stage);
      const letsIn = isPromotedWithItsRemoval(stage);
      stage.host('n2').killWorker();
      stage.run(5);
      letsIn();
      othersGoOn(stage);
    },
    without: {
      rule: 'a ballot that points at an unknown server is waited for',
      replacements: one('core/election/rivals.js', '(link) => followsUnknown(k, link)', '() => false'),
      shows: /^S1: /,
    },
  },
  {
    name: 'I22 a node that is being promoted reads of its removal, and the first attempt to stop its server fails',
    why: 'it needs the votes and the guard until the next attempt',
    setting: withFencing,
    script(stage) {
      removedUnseen(stage);
      const letsIn = removalIsOnItsWay(stage);
      stage.host('n2').failsToRetire = 1;
      const goesOn = waitsToPromote(stage.server('n2').recovery);
      stage.at('n2', 'promoting', () => stage.cluster.world.after(20, goesOn));
      stage.untilDecided('n2', 'server-retire-failed');
      letsIn();
      othersGoOn(stage);
    },
    without: {
      rule: 'a removed node goes on ending its server',
      replacements: [
        ...staysDown,
        ...letsGoAtStart,
        ...one('core/roles/removal.js', " || k.role.server === 'retire-again'", ''),
      ],
      shows: /^S1: /,
    },
  },
  {
    name: 'I22 the next worker sees in one poll that its server has left recovery and that its node was removed',
    why: 'it is no longer asked to promote, and its hold is not in force',
    setting: withFencing,
    script(stage) {
      const n2 = stage.host('n2');
      removedUnseen(stage);
      const letsIn = removalIsOnItsWay(stage);
      const { recovery } = n2.server;
      const goesOn = waitsToPromote(recovery);
      stage.at('n2', 'promoting', () => Object.assign(recovery, { scheduleReplay: () => undefined }));
      stage.untilDecision('n2', 'promoting');
      n2.server.checkpointerBusyUntil = stage.now + 40_000;
      stage.run(20);
      n2.killWorker();
      stage.isolate('n2');
      stage.run(200);
      n2.startWorker();
      stage.untilDecision('n2', 'standby-connected');
      stage.run(100);
      Reflect.deleteProperty(recovery, 'scheduleReplay');
      goesOn();
      stage.untilDecided('n2', 'removed');
      letsIn();
      othersGoOn(stage);
    },
    without: {
      rule: 'a promotion counts until its cluster state is written, in recovery or not',
      replacements: [...onlyInRecovery, ...trustsAtOnce],
      shows: /^S1: /,
    },
  },
  {
    name: 'I22 a promoted server refuses its worker, which reads on the former master that its node was removed',
    why: 'the server is writable, and has not recorded its epoch',
    setting: { nodes: 5, names: '', neverMaster: others },
    script(stage) {
      removedUnseen(stage);
      stage.at('n2', 'promoting', () => stage.cut('n2', others));
      stage.at('n2', 'promoted', () => {
        isFull(stage, 'n2', 30_000);
        stage.endSessionOn('n2', 'n2');
        stage.heal('n1', 'n2');
      });
      stage.untilDecided('n2', 'removed');
      othersGoOn(stage);
    },
    without: {
      rule: 'a server that may be writable and does not answer is ended when its node is removed',
      replacements: [
        ...onlyInRecovery,
        ...staysDown,
        ...one('core/roles/removal.js', "role.kind === 'down' && role.wasMaster", 'false'),
      ],
      shows: /^S1: /,
    },
  },
  {
    name: 'I22 the worker and guard of a promoted server are killed, and the next worker finds its node removed',
    why: 'it would leave that server to a guard that is not there',
    setting: withFencing,
    script(stage) {
      const n2 = stage.host('n2');
      removedUnseen(stage);
      const letsIn = isPromotedWithItsRemoval(stage);
      killWorkerAndGuard(n2);
      stage.isolate('n2');
      stage.run(200);
      n2.startWorker();
      letsIn();
      othersGoOn(stage);
    },
    without: {
      rule: 'a worker that starts without a node ends a server that is being promoted',
      replacements: letsGoAtStart,
      shows: /^S1: /,
    },
  },
  {
    name: 'I21 standbys that have received both the removal and the promotion of a node stop following it',
    why: 'their ballots then point at nobody',
    setting: withFencing,
    script(stage) {
      removedUnseen(stage);
      const letsIn = isPromotedWithItsRemoval(stage);
      stage.host('n2').killWorker();
      for (const name of others) pausesReplay(stage.server(name))();
      stage.until('all have the promotion', () =>
        others.every((name) => stage.server(name).branch.tli === 2),
      );
      stage.isolate('n2');
      stage.until(
        'all have left',
        () => others.every((name) => stage.server(name).configuration.primaryConninfo.includes('no-server')),
        5000,
      );
      letsIn();
      othersGoOn(stage);
    },
    without: {
      rule: 'a ballot that points at nobody, beside a promotion that was received, is waited for',
      replacements: one(
        'core/election/rivals.js',
        'hasUnrecordedPromotion(observation) && observation.inRecovery',
        'false',
      ),
      shows: /^S1: /,
    },
  },
  {
    name: 'I25 one of three nodes is fenced for a removal that only the old master has, and that master is lost',
    why: 'the third node needs its vote',
    setting: { nodes: 3, names: '', settings: { quorum: 'strict', fencingCommand: true } },
    script(stage) {
      stage.host('n3').killWorker();
      removedUnseen(stage);
      const takesStandbys = takesNoStandby(stage.server('n1'));
      stage.resetStream('n2');
      meetsWhileFencing(stage, () => stage.at('n2', 'node-back', () => stage.cut('n1', 'n2')));
      stage.untilDecision('n2', 'promoting');
      stage.heal('n1', 'n2');
      stage.untilDecided('n2', 'removed', 1000);
      stage.powerOff('n1');
      takesStandbys();
      stage.untilDecided('n2', 'server-retired');
      stage.host('n3').startWorker();
      mustServe(stage, 180_000);
    },
    without: {
      rule: 'a server that is fenced for a removal is started as a standby',
      replacements: staysDown,
      shows: /^L1: /,
    },
  },
  {
    name: 'I25 one of three servers crashes, its worker reads of a removal that only the master has, and the master is lost',
    why: 'the third node needs its vote',
    setting: { nodes: 3, names: '', settings: { quorum: 'strict' } },
    script(stage) {
      for (const name of ['n2', 'n3']) stage.at('n1', 'voter-removed', () => stage.host(name).stallWorker());
      removedUnseen(stage);
      crashesForGood(stage, 'n2');
      stage.heal('n1', 'n2');
      stage.host('n2').resumeWorker();
      stage.run(3000);
      stage.powerOff('n1');
      stage.server('n2').startFails = false;
      stage.host('n3').resumeWorker();
      mustServe(stage, 180_000);
    },
    without: {
      rule: 'a server that is down is started until a majority shows its removal',
      replacements: staysDown,
      shows: /^L1: /,
    },
  },
];
