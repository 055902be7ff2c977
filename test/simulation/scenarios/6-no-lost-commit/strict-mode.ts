/** sync_mode = strict: commits wait wherever the master would otherwise go on alone. */

import { withMaintenance } from '../../model/planned-work.js';
import { one, type Scenario, type Without } from '../scenario.js';
import type { Setting } from '../setting.js';
import type { Stage } from '../stage.js';
import { insistOnSwitchover, removeNode, restartWorker } from '../steps/cluster.js';
import type { Commit } from '../steps/streams.js';

const pair: Setting = { nodes: 2, witnesses: 1, names: 'ANY 1 (n1, n2)', settings: { syncMode: 'strict' } };

const noHold: Without = {
  rule: 'a degraded master holds its commits in strict mode',
  replacements: one(
    'core/replication/sync-plan.js',
    "row.wished > 0 && holdsWhenAlone(k) ? holdNames : ''",
    "''",
  ),
  shows: /^S6: /,
};

/** Writes a commit, and expects it to wait for four times T. */
function waitingCommit(stage: Stage, master: string): Commit {
  const commit = stage.write(master);
  stage.never('the commit is acknowledged', 60_000, () => commit.acknowledged);
  stage.expectDecided('commits-wait', master);
  stage.expectNotDecided('went-async');
  return commit;
}

export const strictMode: readonly Scenario[] = [
  {
    name: 'S6 the only standby is promoted, and commits wait for the old master',
    why: 'a new epoch without a standby begins degraded',
    setting: pair,
    script(stage) {
      stage.powerOff('n1');
      stage.untilDecision('n2', 'master-ready');
      const commit = waitingCommit(stage, 'n2');
      stage.boot('n1');
      stage.until('the commit is acknowledged', () => commit.acknowledged);
      stage.untilDecided('n2', 'commits-resumed');
    },
    without: noHold,
  },
  {
    name: 'S6 one of two nodes with quorum = auto does not commit alone',
    why: 'each node is a majority by itself, so both become master in a partition',
    setting: { ...pair, witnesses: 0, settings: { syncMode: 'strict', quorum: 'survivor' } },
    script(stage) {
      stage.cut('n1', 'n2');
      stage.untilDecision('n2', 'master-ready');
      const old = stage.write('n1');
      waitingCommit(stage, 'n2');
      stage.expect('the old master acknowledges nothing either', !old.acknowledged);
    },
    without: noHold,
  },
  {
    name: 'S6 a switchover between two nodes completes in strict mode',
    why: 'the new master has no standby until the old one is back',
    setting: pair,
    script(stage) {
      stage.writeAll();
      insistOnSwitchover(stage, 'n2');
      stage.untilMaster('n2');
      const commit = stage.write('n2');
      stage.until('the commit is acknowledged', () => commit.acknowledged, 30_000);
    },
  },
  {
    name: 'S2 after a switchover between two nodes, commits wait for the former master for at most T',
    why: 'the former master is the only possible standby, and it is still starting',
    setting: { ...pair, settings: {} },
    script(stage) {
      stage.at('n2', 'promoting', () => stage.powerOff('n1'));
      insistOnSwitchover(stage, 'n2');
      stage.untilDecided('n2', 'master-ready');
      const commit = stage.write('n2');
      stage.never('the commit is acknowledged at once', 5000, () => commit.acknowledged);
      stage.until('the commit is acknowledged', () => commit.acknowledged, 11_000);
    },
  },
  {
    name: 'S6 auto_sync is switched on in strict mode while no standby streams',
    why: 'the witnesses establish the degraded cluster state without any standby',
    setting: { nodes: 3, witnesses: 2, names: '', latencyMs: 2, settings: { syncMode: 'strict' } },
    script(stage) {
      stage.powerOff('n2', 'n3');
      stage.run(30_000);
      stage.host('n1').changeSettings({ autoSync: true });
      stage.until('n1 has written that sync is desired', () => stage.row('n1').syncWished > 0);
      for (let ms = 0; ms < 30; ms++) {
        stage.write('n1');
        stage.run(1);
      }
      waitingCommit(stage, 'n1');
    },
    without: {
      rule: 'strict mode begins under the commit hold',
      replacements: one('core/replication/master-sync.js', 'beginsStrictly ?', 'false ?'),
      shows: /^S6: /,
    },
  },
  {
    name: 'S6 the last standby is removed, and the operator ends strict mode',
    why: 'a list that names no registered node otherwise switches sync off',
    setting: pair,
    script(stage) {
      removeNode(stage, 'n2');
      stage.untilDecision('n1', 'voter-removed');
      const commit = stage.write('n1');
      stage.run(20_000);
      restartWorker(stage);
      stage.never('the commit is acknowledged', 60_000, () => commit.acknowledged);
      stage.cluster.endStrictMode();
      stage.until('the commit is acknowledged', () => commit.acknowledged, 10_000);
      const row = stage.row('n1');
      const n2 = { name: 'n2', kind: 'node', conninfo: 'host=n2', database: 'app', seqno: 9 } as const;
      stage.server('n1').writeRow({ ...row, nodes: [...row.nodes, n2], version: row.version + 1 });
    },
    without: {
      rule: 'strict mode keeps sync desired when every listed node was removed',
      replacements: one(
        'core/replication/master-sync.js',
        'neverCommitsAlone(k) ? desiredSync :',
        'false ? desiredSync :',
      ),
      shows: /the commit is acknowledged/,
    },
  },
  {
    name: 'S6 the only standby is stopped for maintenance, and the operator ends strict mode',
    why: 'a node in maintenance otherwise leaves R at once',
    setting: pair,
    script(stage) {
      const row = stage.row('n1');
      stage.server('n1').writeRow(withMaintenance({ ...row, version: row.version + 1 }, 'n2', true));
      stage.run(5000);
      stage.server('n2').stop(() => undefined);
      stage.run(5000);
      const commit = waitingCommit(stage, 'n1');
      stage.cluster.endStrictMode();
      stage.until('the commit is acknowledged', () => commit.acknowledged, 10_000);
      stage.untilDecided('n1', 'went-async');
      stage.server('n2').start();
    },
  },
  {
    name: 'S6 the master is lost while commits wait, and the standby that returns replaces it',
    why: 'with k = 0 only the old master could be elected, although the standby has every acknowledged commit',
    setting: pair,
    script(stage) {
      const acknowledged = stage.writeThrough('n1');
      stage.powerOff('n2');
      waitingCommit(stage, 'n1');
      stage.powerOff('n1');
      stage.boot('n2');
      stage.untilDecision('n2', 'master-ready');
      stage.expect('n2 has the commit', stage.has('n2', acknowledged));
    },
    without: {
      rule: 'in strict mode the last members stay in R while they are away',
      replacements: one('core/replication/strict-mode.js', ' || isAway(name)', ''),
      shows: /n2 decides master-ready/,
    },
  },
  {
    name: 'S6 a standby that answers but flushes nothing leaves R, and commits still wait',
    why: 'the master establishes k = 0 with the witness',
    setting: pair,
    script(stage) {
      stage.stallStream('n2');
      const commit = waitingCommit(stage, 'n1');
      stage.expect('k is 0', stage.row('n1').syncNeeded === 0);
      stage.letStreamGo('n2');
      stage.until('the commit is acknowledged', () => commit.acknowledged, 15_000);
    },
    without: noHold,
  },
  {
    name: 'S6 commits wait for a listed client that is no node',
    why: 'such a list is otherwise emptied after T',
    setting: { nodes: 3, names: '', settings: { syncMode: 'strict' } },
    script(stage) {
      stage.configureStandbyNames('barman');
      stage.run(6000);
      const commit = stage.write('n1');
      stage.never('the commit is acknowledged', 60_000, () => commit.acknowledged);
      stage.configureStandbyNames('');
    },
    without: {
      rule: 'strict mode keeps a list that names no node in force',
      replacements: one('core/replication/foreign-names.js', 'isStrict(k.settings) || ', ''),
      shows: /the commit is acknowledged/,
    },
  },
];
