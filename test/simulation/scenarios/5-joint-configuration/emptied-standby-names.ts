/** The names of a master become empty while others may still be elected by a row with sync in effect, and so wait for no lease (I10, I16). */

import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import {
  acceptsNoSessions,
  alterStandbyNames,
  removeNode,
  restartWorker,
  seemsDead,
  writesOn,
} from '../steps/cluster.js';
import { pausesReplay, takesNoStandby } from '../steps/streams.js';

const standbys = ['n2', 'n3', 'n4', 'n5'];

/** Clients of n1 write when the next master has begun to acknowledge. */
function writesBesideNext(stage: Stage): void {
  const next = stage.untilAnyMaster(standbys);
  stage.writeThrough(next);
  writesOn(stage, ['n1', next], 15_000);
}

function emptyWithoutWorker(stage: Stage, master = 'n1'): void {
  stage.host(master).killWorker();
  alterStandbyNames(stage, '', master);
  stage.run(500);
  stage.host(master).startWorker();
}

/** No standby streams, and the degraded row gets to nobody. A minute after what people do then, n1 is lost. */
function whileDegrading(stage: Stage, operatorActs: () => void): void {
  stage.writeThrough('n1');
  const takesStandbys = takesNoStandby(stage.server('n1'));
  stage.until('n1 has the row', () => stage.row('n1').syncNeeded === 0);
  operatorActs();
  stage.run(60_000);
  writesOn(stage, ['n1'], 100);
  stage.powerOff('n1');
  stage.writeThrough(stage.untilAnyMaster(['n2', 'n3']));
  takesStandbys();
}

/** n3 gets nothing any more, so it knows no row that wishes sync. */
function syncIsOnWithoutN3(stage: Stage): void {
  stage.stallStream('n3');
  stage.configureStandbyNames('FIRST 1 (n2)');
  stage.untilDecision('n1', 'sync-changed');
  stage.run(2000);
}

/** Commits hang, and people empty the names: that is their wish. They do so again while the row that ends sync gets to nobody. */
function emptiesTwice(stage: Stage, again = () => alterStandbyNames(stage, '')): void {
  alterStandbyNames(stage, '');
  stage.until('n1 has the row', () => stage.row('n1').syncWished === 0);
  stage.run(10_000);
  again();
  stage.run(60_000);
}

/** Sync is switched on while no standby replays; then none streams. */
function endsUnreplayedSync(stage: Stage, again?: () => void): void {
  const replays = standbys.map((name) => pausesReplay(stage.server(name)));
  stage.configureStandbyNames('ANY 1 (n2, n3)');
  stage.untilDecision('n1', 'sync-changed');
  stage.run(2000);
  stage.writeThrough('n1');
  const takesStandbys = takesNoStandby(stage.server('n1'));
  acceptsNoSessions(stage, 'n1');
  emptiesTwice(stage, again);
  for (const goOn of replays) goOn();
  stage.host('n1').killWorker();
  writesBesideNext(stage);
  Reflect.deleteProperty(stage.server('n1'), 'accept');
  takesStandbys();
}

const byNewestStateAlone = {
  rule: 'while a row is on its way no names ask for less than those before',
  replacements: one('core/replication/altered-names.js', '!asksLess(k, obs)', 'true'),
  shows: /^S[124]: /,
};

const byVisibleStates = {
  rule: 'names that mean a voter may keep a promise, whatever rows show',
  replacements: one(
    'core/replication/altered-names.js',
    '!mayKeepPromise(k, before.value.names)',
    '!meetsSync(k)',
  ),
  shows: /^S1: /,
};

/** The core that leaves the names alone while a row is on its way. */
export const withoutHoldAgain = one(
  'core/replication/master-sync.js',
  '|| holdAgain(k, turn, m, obs, registry)',
  '',
);

export const emptiedStandbyNames: readonly Scenario[] = [
  {
    name: 'I16 the only node that the names mean is removed, and the row that ends sync gets to nobody',
    why: 'the next worker takes the names of before for those of a receiver that is no node, and empties them after T',
    setting: { nodes: 5, names: 'FIRST 1 (n2)' },
    play(stage) {
      const n1 = stage.server('n1');
      let takesStandbys = () => {};
      stage.writeThrough('n1');
      // A firewall lets nobody in from now on; its worker gets out.
      stage.at('n1', 'sync-change', () => {
        acceptsNoSessions(stage, 'n1');
        takesStandbys = takesNoStandby(n1);
        for (const name of standbys) stage.resetStream(name);
      });
      removeNode(stage, 'n2');
      stage.until('n1 has the row', () => stage.row('n1').syncWished === 0);
      restartWorker(stage);
      stage.run(20_000);
      stage.host('n1').killWorker();
      writesBesideNext(stage);
      Reflect.deleteProperty(n1, 'accept');
      takesStandbys();
    },
    without: {
      rule: 'names that mean no node are emptied only by a row that is established',
      replacements: one(
        'core/replication/foreign-names.js',
        'm.establishedVersion !== k.registry?.version',
        'false',
      ),
      shows: /^S1: /,
    },
  },
  {
    name: 'I10 people take their ALTER SYSTEM back while the row that switches sync on gets to no majority',
    why: 'that ends the hold, and whoever has read that row takes the master for one that acknowledges nothing alone',
    setting: { nodes: 5, names: '' },
    play(stage) {
      stage.writeThrough('n1');
      for (const name of ['n3', 'n4', 'n5']) stage.stallStream(name);
      alterStandbyNames(stage, 'ANY 1 (n2, n3)');
      stage.until('n2 has the row', () => stage.row('n2').syncNeeded > 0);
      stage.run(10_000);
      alterStandbyNames(stage, null);
      stage.run(60_000);
      seemsDead(stage, 'n1', standbys);
      writesBesideNext(stage);
    },
    without: {
      rule: 'names that ask for less than a row on its way give way to the hold',
      replacements: withoutHoldAgain,
      shows: /^S1: /,
    },
  },
  {
    name: 'I10 no standby streams, commits hang, and people empty the names while the degraded row gets to nobody',
    why: 'the newest row promises nothing, but the standbys are elected by the one before',
    setting: { nodes: 3, names: 'ANY 1 (n2, n3)' },
    play: (stage) =>
      whileDegrading(stage, () => {
        stage.run(3000);
        alterStandbyNames(stage, '');
      }),
    without: byNewestStateAlone,
  },
  {
    name: 'I10 the same, and they are emptied while its worker is started anew',
    why: 'the next one keeps the epoch, and has never seen other names',
    setting: { nodes: 3, names: 'ANY 1 (n2, n3)' },
    play: (stage) => whileDegrading(stage, () => emptyWithoutWorker(stage)),
    without: {
      rule: 'names that a worker finds are judged by the rows of its voters',
      replacements: one(
        'core/replication/altered-names.js',
        'return breaksRowOfVoter(k, obs)',
        'return false',
      ),
      shows: /^S[24]: /,
    },
  },
  {
    name: 'I10 the same, and no standby has replayed the row that switched sync on',
    why: 'they show a row that promises nothing, and are elected by the last one that they have flushed',
    setting: { nodes: 3, names: '' },
    play(stage) {
      const replays = ['n2', 'n3'].map((name) => pausesReplay(stage.server(name)));
      stage.configureStandbyNames('ANY 1 (n2, n3)');
      stage.untilDecision('n1', 'sync-changed');
      stage.run(2000);
      whileDegrading(stage, () => {
        emptyWithoutWorker(stage);
        stage.run(3000);
        for (const goOn of replays) goOn();
      });
    },
    without: {
      rule: 'a voter that has rows yet to replay may have any promise among them',
      replacements: one('core/replication/altered-names.js', '!isSettled(look)', 'false'),
      shows: /^S[24]: /,
    },
  },
  {
    name: 'I8 a new master takes no standby, commits hang, and people empty the names while its worker is started anew',
    why: 'the next one keeps an epoch that is on no majority, and the others are elected by the one before',
    setting: { nodes: 3, names: 'FIRST 1 (n2)' },
    play(stage) {
      stage.writeThrough('n1');
      const takesStandbys = takesNoStandby(stage.server('n2'));
      stage.server('n1').crash('kill -9');
      stage.untilDecision('n2', 'lease-kept');
      // Else one of them may just be away for a rejoin, and the claim is for a new epoch.
      for (const name of ['n1', 'n3']) stage.host(name).killWorker();
      emptyWithoutWorker(stage, 'n2');
      stage.run(1000);
      for (const name of ['n1', 'n3']) stage.host(name).startWorker();
      stage.run(60_000);
      writesOn(stage, ['n2'], 100);
      stage.powerOff('n2');
      stage.writeThrough(stage.untilAnyMaster(['n1', 'n3']));
      takesStandbys();
    },
    without: {
      rule: 'names that a worker finds give way to the hold while no majority shows its epoch',
      replacements: one('core/replication/altered-names.js', 'ofEpoch.length < neededVotes(k)', 'false'),
      shows: /^S[24]: /,
    },
  },
  {
    name: 'I10 a firewall lets nobody in, people empty the names, and once more when they have come back',
    why: 'the row that ends sync is on its way by then, and nobody waits for the lease of that master',
    setting: { nodes: 5, names: 'ANY 1 (n2, n3)' },
    play(stage) {
      const n1 = stage.server('n1');
      stage.writeThrough('n1');
      acceptsNoSessions(stage, 'n1');
      const takesStandbys = takesNoStandby(n1);
      emptiesTwice(stage);
      stage.host('n1').killWorker();
      writesBesideNext(stage);
      Reflect.deleteProperty(n1, 'accept');
      takesStandbys();
    },
    without: byNewestStateAlone,
  },
  {
    name: 'I10 people reset the names to those of their file while the row that adds a member is on that member alone',
    why: 'commits would go by a node that the R of the majority does not have',
    setting: { nodes: 5, names: 'ANY 1 (n2)' },
    play(stage) {
      stage.writeThrough('n1');
      for (const name of ['n2', 'n4', 'n5']) stage.stallStream(name);
      stage.configureStandbyNames('ANY 1 (n2, n3)');
      stage.until('n1 has the row', () => stage.row('n1').syncMembers.length === 2);
      stage.run(3000);
      alterStandbyNames(stage, null);
      stage.run(60_000);
      writesOn(stage, ['n1'], 100);
      stage.powerOff('n1', 'n3');
      stage.writeThrough(stage.untilAnyMaster(['n2', 'n4', 'n5']));
    },
    without: byNewestStateAlone,
  },
  {
    name: 'I10 people empty the names twice, and the only other voter in hand never got the row that switched sync on',
    why: 'that row is established on the master and on a node that is cut off, which is elected by it and waits for no lease',
    setting: { nodes: 3, names: '' },
    play(stage) {
      syncIsOnWithoutN3(stage);
      stage.writeThrough('n1');
      const takesStandbys = takesNoStandby(stage.server('n1'));
      stage.cut('n1', 'n2');
      emptiesTwice(stage);
      seemsDead(stage, 'n1', ['n2', 'n3']);
      stage.writeThrough(stage.untilAnyMaster(['n2', 'n3']));
      writesOn(stage, ['n1', 'n2'], 15_000);
      takesStandbys();
    },
    without: byVisibleStates,
  },
  {
    name: 'I10 people empty the names twice, and no standby has replayed the row that switched sync on',
    why: 'no row that shows wishes sync, and the standbys are elected by the last one that they have flushed',
    setting: { nodes: 5, names: '' },
    play: (stage) => endsUnreplayedSync(stage),
    without: byVisibleStates,
  },
  {
    name: 'I10 people empty the names twice, the second time while the worker is started anew',
    why: 'the next one finds empty names, and no row that wishes sync',
    setting: { nodes: 5, names: '' },
    play: (stage) => endsUnreplayedSync(stage, () => emptyWithoutWorker(stage)),
    without: {
      rule: 'rows that are not replayed may wish sync though none that shows does',
      replacements: one(
        'core/replication/altered-names.js',
        'if (isUnknown ||',
        'if ((isUnknown && meetsSync(k)) ||',
      ),
      shows: /^S1: /,
    },
  },
  {
    name: 'I10 a worker finds emptied names, and the only standby with the row before is lost right after its claim',
    why: 'the voter that is left shows an older row, which promises nothing; sync is wished all the while',
    setting: { nodes: 3, names: '' },
    play(stage) {
      syncIsOnWithoutN3(stage);
      whileDegrading(stage, () => {
        stage.at('n1', 'lease-kept', () => {
          stage.endSessionOn('n2', 'n1');
          stage.cluster.world.after(0.01, () => stage.host('n1').stallWorker());
          stage.cluster.world.after(5, () => stage.cut('n1', 'n2'));
          stage.cluster.world.after(50, () => stage.host('n1').resumeWorker());
        });
        emptyWithoutWorker(stage);
      });
    },
    without: {
      rule: 'a voter that is out of sight may have any promise',
      replacements: one('core/replication/altered-names.js', 'looks.length < votersOf(k).length', 'false'),
      shows: /^S[24]: /,
    },
  },
];
