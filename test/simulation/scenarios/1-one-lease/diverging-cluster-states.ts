/**
 * The master is lost while a cluster state is not established, so two candidates use different cluster states
 * (I8, I21 to I23, I29).
 */

import { withPause } from '../../model/planned-work.js';
import { forkUnknown } from '../6-no-lost-commit/manual-promotions.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import {
  changeNodes,
  removeNode,
  seemsDead,
  waitsToPromote,
  workerStartsServer,
  writesOn,
} from '../steps/cluster.js';
import { rivalsByOwnTtl } from '../steps/removed-lease-waits.js';

/** Only n1 has the cluster state that switches sync on. It is cut off, and restarts as a standby. */
function switchesOnAlone(stage: Stage): void {
  const server = stage.server('n1');
  server.writeRow = (row, basis) => {
    Reflect.deleteProperty(server, 'writeRow');
    stage.isolate('n1');
    return server.writeRow(row, basis);
  };
  server.alterSystem({ userNames: 'ANY 1 (n2, n3)' });
  server.reload();
  stage.until('n1 has the cluster state', () => stage.row('n1').syncWished > 0);
  stage.powerOff('n1');
  workerStartsServer(stage, 'n1');
}

/** n2 loses the vote of n3 unnoticed as it is promoted, and n1 can take that vote. */
function electsTwo(stage: Stage): void {
  stage.at('n2', 'promoting', () => {
    seemsDead(stage, 'n2', ['n3']);
    stage.heal('n1', 'n3');
  });
  stage.untilDecision('n2', 'promoted');
  writesOn(stage, ['n1', 'n2'], 15_000);
}

const standbys = ['n2', 'n3'];

/**
 * n4 is added with the highest priority. No standby receives the cluster state that makes it a voter, but its
 * worker reads it on n1. Then n1 is lost.
 */
function votesByUnreplicatedState(stage: Stage): void {
  const added = stage.row('n1').nodes.filter(({ name }) => name === 'n4');
  removeNode(stage, 'n4');
  stage.run(30_000);
  stage.at('n1', 'voter-added', () => {
    stage.cut('n1', standbys);
    stage.stallStream('n4');
  });
  changeNodes(stage, (nodes) => [...nodes, ...added.map((node) => ({ ...node, priority: 200 }))]);
  stage.untilDecided('n1', 'voter-added');
  stage.run(5000);
  stage.powerOff('n1');
}

export const divergingClusterStates: readonly Scenario[] = [
  {
    name: 'I21 one node is elected by a cluster state with sync off, and the next by the one that switches sync on',
    why: 'the first node was promoted without the commit hold',
    setting: { nodes: 3, names: '', neverMaster: ['n3'] },
    script(stage) {
      switchesOnAlone(stage);
      electsTwo(stage);
    },
    without: {
      rule: "a rival's lease is waited for unless the rival has seen a cluster state with sync on",
      replacements: one('core/election/rivals.js', 'foughtOver(k).every(showedSyncToRival)', 'true'),
      shows: /S1|S2/,
    },
  },
  {
    name: 'I8 the cluster state that switches sync on reaches a candidate after it has decided',
    why: 'the next candidate finds sync configured on the only voter that both have held',
    setting: { nodes: 7, names: '', neverMaster: ['n3', 'n4', 'n5', 'n6', 'n7'] },
    script(stage) {
      const first = ['n2', 'n4', 'n5'];
      stage.cut(['n6', 'n7'], first);
      stage.at('n2', 'promoting', () => {
        // The WAL receiver of n2 gets this WAL at the last moment, and n2 passes it on to one follower.
        stage.cut('n2', first);
        const { branch, end } = stage.server('n1');
        for (const name of ['n2', 'n3']) stage.server(name).recovery.received(branch, end);
        seemsDead(stage, 'n2', ['n3']);
        stage.heal('n1', ['n3', 'n6', 'n7']);
      });
      switchesOnAlone(stage);
      stage.untilDecision('n2', 'promoted');
      // Until its processes are gone, n2 acknowledges as with sync off (docs/internals/gaps.md).
      stage.run(1000);
      writesOn(stage, ['n1', 'n2'], 15_000);
    },
    without: {
      rule: 'a server that leaves recovery with sync configured and without the commit hold is fenced',
      replacements: one('core/election/promotion.js', "e.sent.has('without hold')", 'false'),
      shows: /S1|S2|S3|S4/,
    },
  },
  {
    name: 'I29 a standby that was promoted in psql meets one that has not replayed the pause',
    why: 'the promoted standby has the later timeline, and its own cluster state has no pause',
    setting: { nodes: 3, names: '' },
    script(stage) {
      stage.isolate('n2');
      stage.server('n2').recovery.requestPromotion();
      stage.run(40_000);
      stage.server('n3').recovery.paused = true;
      const row = stage.row('n1');
      stage.server('n1').writeRow(withPause({ ...row, version: row.version + 1 }, 'on'));
      stage.run(5000);
      stage.isolate('n1');
      stage.heal('n2', 'n3');
      writesOn(stage, ['n1', 'n2'], 90_000, undefined, 200);
    },
    without: {
      rule: 'a pause in the newest cluster state that was seen forbids a promotion, too',
      replacements: [
        ...one('core/election/repoint.js', '[registry, k.registry ?? registry]', '[registry]'),
        ...forkUnknown,
      ],
      shows: /S1|S3/,
    },
  },
  {
    name: 'I21 a node with a changed address is elected, and the next one by a cluster state in which the first has no vote',
    why: 'that cluster state was on no majority',
    setting: { nodes: 3, names: '', neverMaster: ['n3'] },
    script(stage) {
      stage.at('n1', 'voter-removed', () => stage.isolate('n1'));
      changeNodes(stage, (nodes) =>
        nodes.map((node) =>
          node.name === 'n2' ? { ...node, conninfo: `${node.conninfo} hostaddr=10.0.0.2` } : node,
        ),
      );
      stage.until('n1 has the cluster state', () => stage.row('n1').voters.length === 2);
      stage.powerOff('n1');
      workerStartsServer(stage, 'n1');
      electsTwo(stage);
    },
    without: {
      rule: 'a voter in the cluster state beside a ballot may be a rival',
      replacements: one('core/election/rivals.js', '...before, ', ''),
      shows: /S1/,
    },
  },
  {
    name: 'I21 a new node is elected by the cluster state that makes it a voter, which only its worker has read',
    why: 'it is a voter in no cluster state that the next candidate sees',
    setting: {
      nodes: 4,
      names: '',
      neverMaster: ['n3'],
      settings: { fencingCommand: true },
    },
    script(stage) {
      votesByUnreplicatedState(stage);
      // Wait until n1 has been silent for so long that no node takes it for a rival.
      for (const name of ['n2', 'n4']) stage.host(name).hookWorks = false;
      stage.run(30_000);
      stage.host('n4').hookWorks = true;
      stage.at('n4', 'promoting', () => {
        seemsDead(stage, 'n4', standbys);
        stage.host('n2').hookWorks = true;
      });
      stage.untilDecision('n4', 'promoted');
      writesOn(stage, ['n2', 'n4'], 15_000);
    },
    without: {
      rule: 'a node that is registered in the cluster state beside a ballot may be a rival',
      replacements: one(
        'core/election/rivals.js',
        '[\n        ...allServers(observation?.registry ?? null).values(),\n    ]',
        'observation?.registry?.voters ?? []',
      ),
      shows: /S1/,
    },
  },
  {
    name: 'I23 a new node is elected and stays master, by a cluster state in which it has no vote',
    why: 'its epoch takes the voters from the cluster state in force',
    setting: { nodes: 4, names: '', neverMaster: standbys },
    script(stage) {
      votesByUnreplicatedState(stage);
      stage.untilMaster('n4');
      stage.until('n4 votes', () => stage.row('n4').voters.length === 4);
    },
  },
  {
    name: 'I22 a worker requests a promotion, then reads the cluster state that switches sync on, and dies',
    why: 'its guard would wait until T, and the next candidate waits for lease_ttl',
    setting: {
      nodes: 3,
      names: '',
      neverMaster: ['n3'],
      settings: { fencingCommand: true },
    },
    script(stage) {
      const { world } = stage.cluster;
      const n2 = stage.host('n2');
      switchesOnAlone(stage);
      stage.at('n2', 'nodes-frozen', () => {
        // fencing_command takes 900 ms. n1 comes back meanwhile, and the first poll of it is slow.
        const { tail } = world.random;
        world.random.tail = (...range) => (range[1] === 3000 ? 900 : tail.apply(world.random, range));
        stage.heal('n1', 'n2');
        stage.at('n2', 'node-back', () => stage.cut('n1', 'n2'));
      });
      const goesOn = waitsToPromote(n2.server.recovery);
      stage.untilDecision('n2', 'promoting');
      stage.heal('n1', 'n2');
      stage.run(50);
      n2.killWorker();
      stage.run(5);
      stage.isolate('n2');
      goesOn();
      stage.heal('n1', 'n3');
      writesOn(stage, ['n1', 'n2'], 20_000);
    },
    without: {
      rule: 'the guard waits until T only by a cluster state that names this node as the master',
      replacements: [
        ...one(
          'core/guard-deadline.js',
          'registry?.master === k.settings.name && registry.syncNeeded',
          'registry?.syncNeeded',
        ),
        ...rivalsByOwnTtl,
      ],
      shows: /S1|S2|S4/,
    },
  },
];
