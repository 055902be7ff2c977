/** Zones: every commit leaves the master's zone, and the master stays in its zone when it can. */

import { one, type Scenario } from '../scenario.js';
import type { Setting } from '../setting.js';
import type { Stage } from '../stage.js';
import { changeNodes, removeNode, writeOften } from '../steps/cluster.js';
import type { Commit } from '../steps/streams.js';

/** n1 is the first master. The node in its zone is registered last, so that no other rule prefers it. */
const twoAndOne: Setting = { nodes: 3, zones: ['a', 'b', 'a'], names: '', settings: { autoSync: true } };
const twoAndTwo: Setting = { ...twoAndOne, nodes: 4, witnesses: 1, zones: ['a', 'b', 'a', 'b'] };
const strict = (setting: Setting): Setting => ({
  ...setting,
  settings: { autoSync: true, zoneMode: 'strict' },
});

function waitingCommit(stage: Stage, master: string): Commit {
  const commit = stage.write(master);
  stage.never('the commit is acknowledged', 60_000, () => commit.acknowledged);
  stage.expectDecided('zone-wait', master);
  return commit;
}

export const zones: readonly Scenario[] = [
  {
    name: 'S7 in 2+1 a commit waits for the standby in the other zone',
    why: 'the standby beside the master answers first',
    setting: twoAndOne,
    script(stage) {
      stage.stallStream('n2');
      const commit = stage.write('n1');
      stage.never('the commit is acknowledged', 3000, () => commit.acknowledged);
      stage.letStreamGo('n2');
      stage.until('the commit is acknowledged', () => commit.acknowledged);
    },
    without: {
      rule: "auto_sync raises k above the standbys in the master's zone",
      replacements: one('core/replication/sync-plan.js', 'neededForTwoZones(registry, master))', '0)'),
      shows: /^S7: /,
    },
  },
  {
    name: "S7 the standby in the master's zone leaves R in one step",
    why: 'with k lowered first, it could confirm a commit alone when it comes back',
    setting: twoAndOne,
    script(stage) {
      stage.stallStream('n3');
      writeOften(stage, 'n1', 30_000);
      stage.expectDecided('sync-changed');
      stage.expectNotDecided('one-zone');
    },
    without: {
      rule: 'across zones, k is lowered together with the removal of a member',
      replacements: one('core/replication/sync-plan.js', ' && !isOneStep', ''),
      shows: /one-zone/,
    },
  },
  {
    name: "S7 k rises before a new node in the master's zone joins R",
    why: 'without a notification, the value of auto_sync is otherwise read only every 5 s',
    setting: twoAndOne,
    script(stage) {
      const entry = stage.cluster.nodeEntry('n3', 60);
      removeNode(stage, 'n3');
      stage.untilDecision('n1', 'voter-removed');
      stage.run(6000);
      stage.cluster.notify = () => undefined;
      stage.at('n1', 'sync-changed', () => stage.stallStream('n2'));
      changeNodes(stage, (nodes) => [...nodes, entry]);
      writeOften(stage, 'n1', 8000);
      stage.expectDecided('voter-added');
      stage.expectNotDecided('one-zone');
    },
    without: {
      rule: 'a change of the zones makes the master read its desired configuration at once',
      replacements: one(
        'core/replication/master-sync.js',
        'isDesiredSyncStale = m.neededByZones !==',
        'isDesiredSyncStale = -1 ===',
      ),
      shows: /^S7: /,
    },
  },
  {
    name: 'S7 commits go on in one zone when the other is lost, and the master says so',
    why: 'nothing else shows that a loss of this zone would now lose commits',
    setting: twoAndTwo,
    script(stage) {
      stage.powerOff('n2');
      stage.run(1200);
      stage.powerOff('n4');
      const commit = stage.write('n1');
      stage.until('the commit is acknowledged', () => commit.acknowledged, 18_000);
      stage.untilDecided('n1', 'one-zone');
      stage.boot('n2');
      stage.untilDecision('n1', 'two-zones');
    },
  },
  {
    name: 'S7 in strict mode commits wait for the other zone, until the operator ends that mode',
    why: 'the standby beside the master could confirm them',
    setting: strict(twoAndOne),
    script(stage) {
      stage.stallStream('n2');
      const commit = waitingCommit(stage, 'n1');
      stage.cluster.endStrictMode();
      stage.until('the commit is acknowledged', () => commit.acknowledged, 5000);
      stage.untilDecided('n1', 'one-zone');
    },
    without: {
      rule: 'with zone_mode = strict, a set within one zone holds commits',
      replacements: one('core/replication/sync-plan.js', 'if (waitsForOtherZone(k, row))', 'if (false)'),
      shows: /^S7: /,
    },
  },
  {
    name: 'S7 in strict mode a zone that was cut off takes over when the other one is lost',
    why: 'it has every commit, but could not be elected if it had left R',
    setting: strict(twoAndTwo),
    script(stage) {
      // The master keeps its majority, because the witness's vote stays with it.
      stage.cut(['n1', 'n3'], ['n2', 'n4']);
      waitingCommit(stage, 'n1');
      stage.powerOff('n1', 'n3');
      stage.untilAnyMaster(['n2', 'n4']);
    },
    without: {
      rule: 'strict mode keeps the members that are merely away',
      replacements: one('core/replication/strict-mode.js', '? kept : desired', '? desired : desired'),
      shows: /master/,
    },
  },
  {
    name: "S2 the other zone takes over with every commit when the master's zone loses power",
    why: 'two of the three members of R are left',
    setting: twoAndTwo,
    script(stage) {
      const commit = stage.writeThrough('n1');
      stage.powerOff('n1', 'n3');
      const master = stage.untilAnyMaster(['n2', 'n4']);
      stage.expect('the new master has the commit', stage.has(master, commit));
      stage.untilDecided(master, 'one-zone');
    },
  },
  {
    name: "S2 after the loss of the master's host, its neighbour leads although it is behind",
    why: 'the applications are in that zone',
    setting: twoAndTwo,
    script(stage) {
      stage.stallStream('n3');
      const commit = stage.writeThrough('n1');
      stage.powerOff('n1');
      stage.resetStream('n3');
      stage.letStreamGo('n3');
      stage.expect('n3 is master', stage.untilAnyMaster(['n2', 'n3', 'n4']) === 'n3');
      stage.expect('it has the commit', stage.has('n3', commit));
    },
    without: {
      rule: "a candidate in the last master's zone ranks first",
      replacements: one('core/history/ranking.js', 'candidate.isInHomeZone &&', 'false &&'),
      shows: /n3 is master/,
    },
  },
  {
    name: 'S2 across zones, the last standby stays in R while it restarts',
    why: 'a degraded master could not be replaced',
    setting: { ...twoAndOne, nodes: 2, witnesses: 1, zones: ['a', 'b'] },
    script(stage) {
      const server = stage.server('n2');
      server.stop(() => undefined);
      stage.until('n2 is down', () => server.life === 'down');
      stage.run(2000);
      stage.powerOff('n1');
      server.start();
      stage.untilMaster('n2');
    },
  },
  {
    name: 'L1 across zones, commits do not wait for a standby that was shut down',
    why: 'in 2+1 each commit needs both standbys, so every restart would stall commits',
    setting: twoAndOne,
    script(stage) {
      for (const name of ['n2', 'n3']) {
        const server = stage.server(name);
        server.stop(() => undefined);
        stage.until(`${name} is down`, () => server.life === 'down');
        const commit = stage.write('n1');
        stage.until('the commit is acknowledged', () => commit.acknowledged, 500);
        server.start();
        stage.until(`${name} is back in R`, () => stage.row('n1').syncNeeded === 2);
        stage.run(15_000);
      }
    },
    without: {
      rule: 'across zones, a standby that was shut down cleanly leaves R at once',
      replacements: one('core/replication/taken-down.js', "!== 'planned-stop'", "!== 'never'"),
      shows: /acknowledged/,
    },
  },
];
