/** Nodes that are registered but have no vote: new nodes, and nodes whose address has changed (I23). */
import type { Voter } from '../../../../src/core/model/types.js';
import { streamConninfo, voterOf } from '../../model/cluster.js';
import { one, type Scenario, type Without } from '../scenario.js';
import type { Stage } from '../stage.js';
import {
  changeNodes,
  promotedToSameNumber,
  promotedWithOneFollower,
  removeNodes,
  workerStartsServer,
} from '../steps/cluster.js';
import { killWorkerAndGuard } from '../steps/guards.js';
import { stopsStreaming } from '../steps/streams.js';

function register(stage: Stage, nodes: readonly Voter[], master = 'n1'): void {
  const isOther = ({ name }: Voter) => !nodes.some((node) => node.name === name);
  changeNodes(stage, (known) => [...known.filter(isOther), ...nodes], master);
}

/** Registers the same server under another address. */
function move(stage: Stage, name: string, master: string): void {
  const known = stage.row(master).nodes.find((node) => node.name === name);
  stage.expect(`${name} is registered`, known !== undefined);
  if (known === undefined) return;
  const address = `new-${name}`;
  stage.cluster.addresses.set(address, name);
  register(stage, [{ ...known, conninfo: voterOf(address, 'node', known.seqno).conninfo }], master);
}

/** Removes n4, which keeps running and streaming. Returns its former registration. */
function withoutN4(stage: Stage): Voter[] {
  const known = stage.row('n1').nodes.filter(({ name }) => name === 'n4');
  removeNodes(stage, 'n4');
  stage.host('n1').hint();
  stage.until('three voters', () => stage.row('n1').voters.length === 3);
  stage.run(20_000);
  return known;
}

const isVoter = (stage: Stage, name: string) => stage.row('n1').voters.some((voter) => voter.name === name);

/** The stream of n3 is faulty. n2 gets a new address, sync is switched on, and n1 is lost. */
function losesMasterAfterMove(stage: Stage, desiredSync = 'ANY 1 (n1, n2, n3)'): void {
  stage.run(20_000);
  move(stage, 'n2', 'n1');
  stage.run(20_000);
  stage.configureStandbyNames(desiredSync);
  stage.run(60_000);
  stage.writeThrough('n1');
  stage.run(1000);
  stage.powerOff('n1');
  stage.letStreamGo('n3');
  stage.untilAnyMaster(['n2', 'n3'], 120_000);
}

const noReplicasNeeded = one(
  'core/replication/master-sync.js',
  'getRows.length < majorityOf(others)',
  'false',
);

const anybodyJoins: Without = {
  rule: 'only a voter is a member of R',
  replacements: one(
    'core/replication/master-sync.js',
    'if (voter === undefined || !isReplaced(registry, name))',
    'if (true) return true; if (false)',
  ),
  shows: /one of n2, n3, n4 is master/,
};

export const nodesWithoutVote: readonly Scenario[] = [
  {
    name: 'I23 a node is added, and the master is lost as soon as that node is a voter or a member of R',
    why: 'an election holds only voters, and would wait for a member of R that is not one',
    setting: { nodes: 4, names: 'ANY 1 (n1, n2, n3, n4)' },
    script(stage) {
      register(stage, withoutN4(stage));
      const counts = () => isVoter(stage, 'n4') || stage.row('n2').syncMembers.includes('n4');
      stage.until('n4 counts', counts);
      stage.powerOff('n1');
      stage.untilAnyMaster(['n2', 'n3', 'n4']);
    },
    without: anybodyJoins,
  },
  {
    name: 'I23 a node is added to replace a lost one, the master is lost before it may vote, and the lost node returns',
    why: 'a server that has just started gives no vote, and two of the three voters are present',
    setting: { nodes: 4, names: 'ANY 1 (n1, n2, n3, n4)' },
    script(stage) {
      const n4 = withoutN4(stage);
      stage.powerOff('n3');
      stage.run(30_000);
      const { server } = stage.host('n4');
      server.stop(() => undefined);
      stage.until('the server of n4 is down', () => server.life === 'down');
      server.start();
      const { senders } = stage.server('n1');
      stage.until('n4 streams', () => [...senders].some(({ name }) => name === 'n4'));
      register(stage, n4);
      stage.run(1000);
      stage.powerOff('n1');
      stage.run(1000);
      stage.boot('n3');
      stage.untilAnyMaster(['n2', 'n3', 'n4']);
    },
    without: anybodyJoins,
  },
  {
    name: 'I23 a lost master gets a new address before it comes back',
    why: 'it has no vote by then and gets one only when it streams, so it must rejoin first',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      stage.powerOff('n1');
      const master = stage.untilAnyMaster(['n2', 'n3']);
      stage.run(5000);
      move(stage, 'n1', master);
      stage.run(5000);
      stage.boot('n1');
      const votes = () => stage.row(master).voters.some(({ conninfo }) => conninfo.includes('new-n1'));
      stage.until('n1 votes', votes, 120_000);
    },
    without: {
      rule: 'a registered node rejoins even without a vote',
      replacements: one(
        'core/roles/standby.js',
        'voterNamed(k, k.settings.name) === undefined',
        '!isVoter(k, k.settings.name)',
      ),
      shows: /n1 votes/,
    },
  },
  {
    name: 'I23 the only standby gets a new address, and the witness has a higher latency than the standby',
    why: 'the witness briefly lacks each change of R, and the standby can leave the voters only while the witness is up to date',
    setting: { nodes: 2, witnesses: 1, names: 'ANY 1 (n1, n2)' },
    script(stage) {
      const { hosts, network, witnesses } = stage.cluster;
      const [far] = witnesses;
      if (far === undefined) return;
      for (const host of hosts) {
        network.setSlow(host, far.machine, 40);
        network.setSlow(far.machine, host, 40);
      }
      stage.run(5000);
      stage.forgetDecisions();
      move(stage, 'n2', 'n1');
      stage.run(30_000);
      stage.expect('R changes a few times', stage.decisions('sync-change', 'n1').length < 10);
      stage.expect('n2 votes', isVoter(stage, 'n2'));
    },
    without: {
      rule: 'a node that is to be replaced does not come back into R',
      replacements: one(
        'core/replication/master-sync.js',
        'voter === undefined || !isReplaced(registry, name)',
        'true',
      ),
      shows: /R changes a few times/,
    },
  },
  {
    name: 'I23 the only standby has a new address when sync is switched on, and the witness is away',
    why: 'its vote is needed, so it cannot leave the voters, and commits must still wait for it',
    setting: { nodes: 2, witnesses: 1, names: '' },
    script(stage) {
      stage.cut('w1', ['n1', 'n2']);
      stage.run(30_000);
      move(stage, 'n2', 'n1');
      stage.run(20_000);
      stage.configureStandbyNames('ANY 1 (n1, n2, n3)');
      stage.run(60_000);
      stage.powerOff('n1');
      stage.run(1000);
      stage.heal('w1', ['n1', 'n2']);
      stage.untilMaster('n2');
    },
    without: {
      rule: 'a node whose vote is needed stays in R',
      replacements: noReplicasNeeded,
      shows: /n2 is master/,
    },
  },
  {
    name: 'I23 sync is switched on while one standby has a new address and the other votes but does not stream',
    why: 'its vote is not needed, but it cannot leave the voters unless another standby receives that cluster state',
    setting: { nodes: 3, names: '' },
    script(stage) {
      stopsStreaming(stage, 'n3');
      losesMasterAfterMove(stage);
    },
    without: {
      rule: 'a node whose log is needed stays in R',
      replacements: noReplicasNeeded,
      shows: /one of n2, n3 is master/,
    },
  },
  {
    name: 'I23 sync is switched on while one standby has a new address and the other streams but flushes nothing',
    why: "the other standby's disk hangs, so it receives the cluster state without storing it",
    setting: { nodes: 3, names: '' },
    script(stage) {
      stage.stallStream('n3');
      losesMasterAfterMove(stage, 'ANY 1 (n1, n2)');
    },
    without: {
      rule: 'only a standby that flushes counts as receiving cluster states',
      replacements: one('core/replication/master-sync.js', 'flushed.has(one.name)', 'true'),
      shows: /one of n2, n3 is master/,
    },
  },
  {
    name: 'I23 sync is switched on while one standby has a new address, the other does not stream, and one of two witnesses is away',
    why: 'a witness that is away receives no cluster state either',
    setting: { nodes: 3, witnesses: 2, names: '' },
    script(stage) {
      stage.cut('w1', ['n1', 'n2', 'n3', 'w2']);
      stopsStreaming(stage, 'n3');
      losesMasterAfterMove(stage);
    },
    without: {
      rule: 'only a witness whose vote is held gets cluster states',
      replacements: one('core/replication/master-sync.js', 'held = heldVoters(k)', 'held = votersOf(k)'),
      shows: /one of n2, n3 is master/,
    },
  },
  {
    name: 'I23 a standby whose replay is paused gets a new address, and the master is lost',
    why: 'by the cluster state that it has replayed, another server has its name',
    setting: { nodes: 2, witnesses: 1, names: 'ANY 1 (n1, n2)' },
    script(stage) {
      stage.server('n2').recovery.paused = true;
      stage.run(1000);
      move(stage, 'n2', 'n1');
      const votes = () => stage.row('n1').voters.some(({ conninfo }) => conninfo.includes('new-n2'));
      stage.until('n2 votes', votes, 120_000);
      stage.run(30_000);
      stage.writeThrough('n1');
      stage.powerOff('n1');
      stage.untilMaster('n2', 120_000);
    },
    without: {
      rule: 'a server knows whether it was replaced only when it has replayed all its WAL',
      replacements: one('core/election/candidacy.js', ' || !isSettled(observation)', ''),
      shows: /n2 is master/,
    },
  },
  {
    name: 'I23 a node is registered while its replay is paused, and the master is lost',
    why: 'its worker believes that it is not registered, and no other node could take over',
    setting: { nodes: 2, witnesses: 1, names: 'ANY 1 (n1, n2)' },
    script(stage) {
      const n2 = stage.row('n1').nodes.filter(({ name }) => name === 'n2');
      removeNodes(stage, 'n2');
      stage.host('n1').hint();
      stage.until('n2 is no voter', () => !isVoter(stage, 'n2'));
      stage.run(10_000);
      stage.server('n2').recovery.paused = true;
      stage.run(1000);
      register(stage, n2);
      stage.until('n2 votes', () => isVoter(stage, 'n2'), 120_000);
      stage.run(30_000);
      stage.writeThrough('n1');
      stage.powerOff('n1');
      stage.untilMaster('n2', 120_000);
    },
    without: {
      rule: 'a worker that is not registered asks the others whether it is',
      replacements: one('core/step.js', 'if (!isStandalone(k))', 'if (false)'),
      shows: /n2 is master/,
    },
  },
  {
    name: 'I23 another server gets the name of a node that was given up, and the old host comes back beside one voter',
    why: 'two servers would each count the same vote as their own, so two majorities could be disjoint',
    setting: { nodes: 4, names: '' },
    script(stage) {
      const [spare] = withoutN4(stage);
      if (spare === undefined) return;
      killWorkerAndGuard(stage.host('n4'));
      stage.powerOff('n3');
      stage.run(20_000);
      const old = stage.row('n1').nodes.filter(({ name }) => name === 'n3');
      const goBy = (name: string) => {
        const server = stage.server('n4');
        server.nodeName = name;
        server.alterSystem({ primaryConninfo: streamConninfo(name, 'n1') });
        server.reload();
      };
      goBy('n3');
      stage.run(10_000);
      register(stage, [{ ...spare, name: 'n3' }]);
      const votes = () => stage.row('n1').voters.some(({ conninfo }) => conninfo === spare.conninfo);
      stage.until('the new n3 votes', votes);
      stage.run(20_000);
      stage.cut(['n1', 'n4'], ['n2', 'n3']);
      stage.writeAll();
      stage.boot('n3');
      stage.run(60_000);
      // The operator decides to keep the old host.
      stage.heal(['n1', 'n4'], ['n2', 'n3']);
      goBy('n4');
      register(stage, old);
    },
    without: {
      rule: 'a replaced node does not stand for election',
      replacements: one('core/election/candidacy.js', 'if (!isAnotherByNow(k) &&', 'if (true &&'),
      shows: /S1/,
    },
  },
  {
    name: 'I17 a node that followed an unfinished promotion has a new address, and the promoted server is copied from another master',
    why: 'both have a timeline of that number, and PostgreSQL would let the node stream on',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3)', neverMaster: ['n3', 'n4', 'n5'] },
    script(stage) {
      promotedWithOneFollower(stage);
      stage.powerOff('n3');
      stage.powerOff('n2');
      promotedToSameNumber(stage);
      stage.heal('n2', ['n1', 'n4', 'n5']);
      stage.boot('n2');
      stage.until('n2 streams from n1', () => stage.server('n2').recovery.receiver?.host === 'n1');
      stage.run(20_000);
      move(stage, 'n3', 'n1');
      stage.until('n3 is no voter', () => !isVoter(stage, 'n3'));
      stage.run(2000);
      stage.cut('n3', ['n1', 'n2']);
      stage.heal('n3', ['n4', 'n5']);
      workerStartsServer(stage, 'n3');
      stage.run(20_000);
      stage.heal('n3', ['n2']);
      stage.run(20_000);
      stage.heal('n3', ['n1']);
    },
    without: {
      rule: 'a registered node leaves a dead-end timeline even without a vote',
      replacements: one(
        'core/roles/standby.js',
        'else if (followsDeadEnd(k, turn, role, observation))',
        'else if (votes && followsDeadEnd(k, turn, role, observation))',
      ),
      shows: /S5/,
    },
  },
];
