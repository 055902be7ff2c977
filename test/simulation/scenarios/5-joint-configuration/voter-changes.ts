/** Changes of the voters in force (I23). */
import { streamConninfo, voterOf } from '../../model/cluster.js';
import { unconfirmed } from '../../mutations/mutation.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { changeNodes, mustServe, removeNode, removeNodes } from '../steps/cluster.js';
import { killWorkerAndGuard } from '../steps/guards.js';

/** n4 is removed, and then streams as n3, like a server that is prepared to replace n3 (pgkeeper clone). */
function takesNameOfN3(stage: Stage): void {
  removeNodes(stage, 'n4');
  stage.until('three voters', () => stage.row('n1').voters.length === 3);
  killWorkerAndGuard(stage.host('n4'));
  const spare = stage.server('n4');
  spare.nodeName = 'n3';
  spare.alterSystem({ primaryConninfo: streamConninfo('n3', 'n1') });
  spare.reload();
  stage.run(20_000);
}

/** Registers n3 under the address of another server. */
function readdress(stage: Stage, address: string, master = 'n1'): void {
  const { conninfo } = voterOf(address, 'node', 3);
  changeNodes(
    stage,
    (nodes) => nodes.map((node) => (node.name === 'n3' ? { ...node, conninfo } : node)),
    master,
  );
}

/** Delays remote connections to each server by `handshakeMs`. null makes them fail. */
function connectingTakes(stage: Stage, handshakeMs: (server: string) => number | null): void {
  for (const { server } of stage.cluster.hosts) {
    const accept = server.accept.bind(server);
    server.accept = (connection, kind, database, answer) => {
      if (connection.ends[0].name === server.name) return accept(connection, kind, database, answer);
      const ms = handshakeMs(server.name);
      if (ms === null) return answer('unreachable');
      stage.cluster.world.after(ms, () => accept(connection, kind, database, answer));
    };
  }
}

/**
 * No cluster state is confirmed behind the cut, which would hide the mistake. A slightly later cut would not
 * hide it.
 */
const anyAddress = [
  ...one(
    'core/history/same-voter.js',
    'return addressKeywords.every(',
    'return true || addressKeywords.every(',
  ),
  ...unconfirmed,
];
const atOnce = one('core/replication/membership.js', 'canWait && !canSpare(k, changed)', 'false');

/**
 * The host of n3 is being moved: it is down, and its new address is already registered. The returned function
 * undoes that.
 */
function moveN3(stage: Stage): () => void {
  const tell = (address: string, master: string) => readdress(stage, address, master);
  stage.powerOff('n3');
  stage.run(100);
  tell('n9', 'n1');
  stage.run(20_000);
  return () => tell('n3', stage.untilAnyMaster(['n1', 'n2']));
}

const cutWhileN3Moves: Pick<Scenario, 'script' | 'without'> = {
  script(stage) {
    stage.writeAll();
    const back = moveN3(stage);
    stage.cut('n1', 'n2');
    stage.run(60_000);
    stage.heal('n1', 'n2');
    stage.run(5000);
    back();
  },
  without: {
    rule: 'only a cluster that has two nodes is a pair',
    replacements: one(
      'core/lease/lease.js',
      "'survivor' && isPair(registry)",
      "'survivor' && areTwoNodes(registry.voters)",
    ),
    shows: /S1|S4/,
  },
};

export const voterChanges: readonly Scenario[] = [
  {
    name: "I23 a node is added again at another address before the master's worker has acted on its removal",
    why: 'its old server still votes, so one step would create two disjoint majorities',
    setting: { nodes: 4, names: '', neverMaster: ['n3', 'n4'] },
    script(stage) {
      takesNameOfN3(stage);
      stage.cut(['n1', 'n4'], ['n2', 'n3']);
      removeNode(stage, 'n3');
      stage.run(2000);
      changeNodes(stage, (nodes) => [...nodes, { ...voterOf('n4', 'node', 5), name: 'n3' }]);
      stage.writeAll();
      stage.run(90_000);
    },
    without: { rule: 'a node at another address is another voter', replacements: anyAddress, shows: /S1/ },
  },
  {
    name: 'I23 the conninfo of a node is changed to lead to another server',
    why: 'its old server still votes, so one statement would create two disjoint majorities',
    setting: { nodes: 4, names: '', neverMaster: ['n3', 'n4'] },
    script(stage) {
      takesNameOfN3(stage);
      stage.cut(['n1', 'n4'], ['n2', 'n3']);
      readdress(stage, 'n4');
      stage.writeAll();
      stage.run(90_000);
    },
    without: { rule: 'a node at another address is another voter', replacements: anyAddress, shows: /S1/ },
  },
  {
    name: 'I25 one statement changes every conninfo, and none of the new ones works',
    why: 'a new conninfo restarts the session, and a master that loses all sessions is fenced before anybody can correct them',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      const isWrong = (name: string) =>
        stage.row('n1').voters.some((voter) => voter.name === name && voter.conninfo.includes('/missing'));
      connectingTakes(stage, (name) => (isWrong(name) ? null : 0));
      changeNodes(stage, (nodes) =>
        nodes.map((node) => ({ ...node, conninfo: `${node.conninfo} sslrootcert=/missing` })),
      );
      stage.run(30_000);
      mustServe(stage, 90_000);
      // The operator corrects them.
      changeNodes(stage, (nodes) =>
        nodes.map((node) => ({ ...node, conninfo: node.conninfo.replace(' sslrootcert=/missing', '') })),
      );
    },
    without: {
      rule: 'a conninfo changes only where the vote behind it can be spared',
      replacements: atOnce,
      shows: /L1/,
    },
  },
  {
    name: 'I26 one statement changes every conninfo, and connections take 50 ms',
    why: 'two votes that are away at once are a majority',
    setting: { nodes: 3, names: '' },
    script(stage) {
      const { epoch } = stage.row('n1');
      connectingTakes(stage, () => 50);
      changeNodes(stage, (nodes) =>
        nodes.map((node) => ({ ...node, conninfo: `${node.conninfo} sslmode=require` })),
      );
      stage.run(30_000);
      stage.expectNotDecided('lease-lapsed');
      stage.expect('no failover', stage.isMaster('n1') && stage.row('n1').epoch === epoch);
    },
    without: {
      rule: 'a conninfo changes only where the vote behind it can be spared',
      replacements: atOnce,
      shows: /lease-lapsed|no failover/,
    },
  },
  {
    name: 'I23 a member of R is removed and added again in one transaction, and others are added later',
    why: 'a voter that could not leave R would keep every later node from voting',
    setting: { nodes: 5, names: 'ANY 1 (n1, n3)' },
    script(stage) {
      const added = stage.row('n1').nodes.filter(({ name }) => /n[45]/.test(name));
      removeNodes(stage, 'n4', 'n5');
      stage.until('three voters', () => stage.row('n1').voters.length === 3);
      changeNodes(stage, (nodes) => nodes.map((node) => (node.name === 'n3' ? { ...node, seqno: 9 } : node)));
      stage.run(20_000);
      changeNodes(stage, (nodes) => [
        ...nodes,
        ...added.map((node) => ({ ...node, seqno: node.seqno + 10 })),
      ]);
      stage.until('five voters', () => stage.row('n1').voters.length === 5, 120_000);
    },
  },
  {
    name: 'I1 one of three nodes gets a new address before it is there, and the other two are cut off from each other',
    why: 'a cluster that briefly has two voters must not act as a pair with quorum = survivor',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)', settings: { quorum: 'survivor' } },
    ...cutWhileN3Moves,
  },
  {
    name: 'I1 sync off: one of three nodes gets a new address before it is there, and the other two are cut off from each other',
    why: 'a cluster that briefly has two voters must not act as a pair with quorum = survivor',
    setting: { nodes: 3, names: '', settings: { quorum: 'survivor' } },
    ...cutWhileN3Moves,
  },
  {
    name: 'I39 one of three nodes gets a new address before it is there, and the other two are cut off from each other',
    why: 'the cluster briefly has two voters',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    script: cutWhileN3Moves.script,
  },
  {
    name: 'I16 one standby is down, and the conninfo of the other one gets a hostaddr',
    why: 'that standby streams all the time, so commits must keep waiting for it',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      stage.powerOff('n3');
      stage.run(20_000);
      stage.forgetDecisions();
      changeNodes(stage, (nodes) =>
        nodes.map((node) =>
          node.name === 'n2' ? { ...node, conninfo: `${node.conninfo} hostaddr=10.0.0.2` } : node,
        ),
      );
      stage.run(20_000);
      const commit = stage.writeThrough('n1');
      stage.run(100);
      stage.powerOff('n1');
      stage.boot('n3');
      stage.run(100);
      stage.expect('n2 has it', stage.has('n2', commit));
      stage.untilAnyMaster(['n2', 'n3'], 120_000);
    },
    without: {
      rule: 'a node that is to be replaced stays in R while it streams and cannot leave the voters',
      replacements: one(
        'core/replication/master-sync.js',
        '(canLeave(k, m, name) || !isStillHere(k, observation, name))',
        'true',
      ),
      shows: /one of n2, n3 is master|L1/,
    },
  },
];
