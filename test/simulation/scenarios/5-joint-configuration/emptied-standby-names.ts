/**
 * synchronous_standby_names becomes empty on the master. Other nodes may still be elected by a cluster state
 * with sync on, and then wait for no lease (I10, I16).
 */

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

/** Clients write on n1 after the next master has begun to acknowledge. */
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

/**
 * No standby streams, so the degraded cluster state reaches nobody. n1 is lost a minute after the operator
 * acts.
 */
function whileDegrading(stage: Stage, operatorActs: () => void): void {
  stage.writeThrough('n1');
  const takesStandbys = takesNoStandby(stage.server('n1'));
  stage.until('n1 has the cluster state', () => stage.row('n1').syncNeeded === 0);
  operatorActs();
  stage.run(60_000);
  writesOn(stage, ['n1'], 100);
  stage.powerOff('n1');
  stage.writeThrough(stage.untilAnyMaster(['n2', 'n3']));
  takesStandbys();
}

/** n3 receives no more WAL, so it never learns that sync is configured. */
function syncIsOnWithoutN3(stage: Stage): void {
  stage.stallStream('n3');
  stage.configureStandbyNames('FIRST 1 (n2)');
  stage.untilDecision('n1', 'sync-changed');
  stage.run(2000);
}

/**
 * Commits hang, and an operator empties the standby names to switch sync off. The operator repeats that while
 * the new cluster state reaches nobody.
 */
function emptiesTwice(stage: Stage, again = () => alterStandbyNames(stage, '')): void {
  alterStandbyNames(stage, '');
  stage.until('n1 has the cluster state', () => stage.row('n1').syncWished === 0);
  stage.run(10_000);
  again();
  stage.run(60_000);
}

/** Sync is switched on while no standby replays. Then no standby streams. */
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
  rule: 'while a cluster state is not established, the standby names may not require less than before',
  replacements: one('core/replication/altered-names.js', '!asksLess(k, observation)', 'true'),
  shows: /^S[124]: /,
};

const byVisibleStates = {
  rule: 'standby names that include a voter may keep a promise, whatever the visible cluster states say',
  replacements: one(
    'core/replication/altered-names.js',
    '!mayKeepPromise(k, before.value.names)',
    '!meetsSync(k)',
  ),
  shows: /^S1: /,
};

/** A core that does not restore the commit hold while a cluster state is not established. */
export const withoutHoldAgain = one(
  'core/replication/master-sync.js',
  '|| holdAgain(k, turn, m, observation, registry)',
  '',
);

export const emptiedStandbyNames: readonly Scenario[] = [
  {
    name: 'I16 the only synchronous standby is removed, and the cluster state that ends sync reaches nobody',
    why: 'the next worker takes the old standby names for those of an external receiver, and empties them after T',
    setting: { nodes: 5, names: 'FIRST 1 (n2)' },
    script(stage) {
      const n1 = stage.server('n1');
      let takesStandbys = () => {};
      stage.writeThrough('n1');
      // From now on a firewall blocks connections to n1. Its worker can still connect out.
      stage.at('n1', 'sync-change', () => {
        acceptsNoSessions(stage, 'n1');
        takesStandbys = takesNoStandby(n1);
        for (const name of standbys) stage.resetStream(name);
      });
      removeNode(stage, 'n2');
      stage.until('n1 has the cluster state', () => stage.row('n1').syncWished === 0);
      restartWorker(stage);
      stage.run(20_000);
      stage.host('n1').killWorker();
      writesBesideNext(stage);
      Reflect.deleteProperty(n1, 'accept');
      takesStandbys();
    },
    without: {
      rule: 'standby names that include no node are emptied only by an established cluster state',
      replacements: one(
        'core/replication/foreign-names.js',
        'm.establishedVersion !== k.registry?.version',
        'false',
      ),
      shows: /^S1: /,
    },
  },
  {
    name: 'I10 an operator undoes ALTER SYSTEM while the cluster state that switches sync on reaches no majority',
    why: 'that ends the commit hold, while nodes with the new cluster state assume that the master cannot acknowledge alone',
    setting: { nodes: 5, names: '' },
    script(stage) {
      stage.writeThrough('n1');
      for (const name of ['n3', 'n4', 'n5']) stage.stallStream(name);
      alterStandbyNames(stage, 'ANY 1 (n2, n3)');
      stage.until('n2 has the cluster state', () => stage.row('n2').syncNeeded > 0);
      stage.run(10_000);
      alterStandbyNames(stage, null);
      stage.run(60_000);
      seemsDead(stage, 'n1', standbys);
      writesBesideNext(stage);
    },
    without: {
      rule: 'the commit hold replaces standby names that require less than a pending cluster state',
      replacements: withoutHoldAgain,
      shows: /^S1: /,
    },
  },
  {
    name: 'I10 an operator empties the standby names while no standby streams and the degraded cluster state reaches nobody',
    why: 'the newest cluster state promises nothing, but the standbys are elected by the previous one',
    setting: { nodes: 3, names: 'ANY 1 (n2, n3)' },
    script: (stage) =>
      whileDegrading(stage, () => {
        stage.run(3000);
        alterStandbyNames(stage, '');
      }),
    without: byNewestStateAlone,
  },
  {
    name: 'I10 the standby names are emptied during a worker restart, while the degraded cluster state reaches nobody',
    why: 'the next worker keeps the epoch, and has never seen other standby names',
    setting: { nodes: 3, names: 'ANY 1 (n2, n3)' },
    script: (stage) => whileDegrading(stage, () => emptyWithoutWorker(stage)),
    without: {
      rule: 'a new worker checks the standby names against the cluster states of its voters',
      replacements: one(
        'core/replication/altered-names.js',
        'return breaksRowOfVoter(k, observation)',
        'return false',
      ),
      shows: /^S[24]: /,
    },
  },
  {
    name: 'I10 the standby names are emptied during a worker restart, and no standby has replayed the start of sync',
    why: 'the standbys show a cluster state that promises nothing, but are elected by the last one that they flushed',
    setting: { nodes: 3, names: '' },
    script(stage) {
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
      rule: 'a voter with WAL left to replay may have any promise in it',
      replacements: one('core/replication/altered-names.js', '!isSettled(poll)', 'false'),
      shows: /^S[24]: /,
    },
  },
  {
    name: 'I8 a new master accepts no standby, and an operator empties the standby names during a worker restart',
    why: 'the next worker keeps an epoch that is on no majority, and the others are elected by the previous epoch',
    setting: { nodes: 3, names: 'FIRST 1 (n2)' },
    script(stage) {
      stage.writeThrough('n1');
      const takesStandbys = takesNoStandby(stage.server('n2'));
      stage.server('n1').crash('kill -9');
      stage.untilDecision('n2', 'lease-kept');
      // Otherwise one of them may be away for a rejoin, and the claim would need a new epoch.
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
      rule: 'a new worker replaces the standby names by the commit hold while no majority shows its epoch',
      replacements: one('core/replication/altered-names.js', 'ofEpoch.length < neededVotes(k)', 'false'),
      shows: /^S[24]: /,
    },
  },
  {
    name: 'I10 a firewall blocks the master, and an operator empties the standby names again after the worker restored them',
    why: "the cluster state that ends sync is pending by then, and no candidate waits for the master's lease",
    setting: { nodes: 5, names: 'ANY 1 (n2, n3)' },
    script(stage) {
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
    name: 'I10 an operator resets the standby names while only the new member has the cluster state that adds it to R',
    why: "a node that is not in the majority's R would confirm commits",
    setting: { nodes: 5, names: 'ANY 1 (n2)' },
    script(stage) {
      stage.writeThrough('n1');
      for (const name of ['n2', 'n4', 'n5']) stage.stallStream(name);
      stage.configureStandbyNames('ANY 1 (n2, n3)');
      stage.until('n1 has the cluster state', () => stage.row('n1').syncMembers.length === 2);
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
    name: 'I10 an operator empties the standby names twice, and the only reachable voter never learned that sync is on',
    why: 'a node that is cut off has the established cluster state with sync on, and waits for no lease when it is elected',
    setting: { nodes: 3, names: '' },
    script(stage) {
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
    name: 'I10 an operator empties the standby names twice, and no standby has replayed the start of sync',
    why: 'no visible cluster state has sync on, but the standbys are elected by the last one that they flushed',
    setting: { nodes: 5, names: '' },
    script: (stage) => endsUnreplayedSync(stage),
    without: byVisibleStates,
  },
  {
    name: 'I10 an operator empties the standby names twice, the second time during a worker restart',
    why: 'the next worker finds empty standby names, and no cluster state with sync on',
    setting: { nodes: 5, names: '' },
    script: (stage) => endsUnreplayedSync(stage, () => emptyWithoutWorker(stage)),
    without: {
      rule: 'an unreplayed cluster state may have sync on although no visible one does',
      replacements: one(
        'core/replication/altered-names.js',
        'if (isUnknown ||',
        'if ((isUnknown && meetsSync(k)) ||',
      ),
      shows: /^S1: /,
    },
  },
  {
    name: 'I10 a new worker finds empty standby names, and loses the only standby with the previous cluster state after its claim',
    why: 'the remaining voter shows an older cluster state that promises nothing, although sync is still configured',
    setting: { nodes: 3, names: '' },
    script(stage) {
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
      replacements: one('core/replication/altered-names.js', 'polls.length < votersOf(k).length', 'false'),
      shows: /^S[24]: /,
    },
  },
];
