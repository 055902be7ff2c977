/**
 * Scenarios with witnesses, which store a cluster state without the WAL before it (A1), and may be replaced
 * by another server (A13).
 */

import { addWitness } from '../../faults/operators.js';
import { startWitness } from '../../faults/witness-faults.js';
import type { Replacement } from '../../mutations/mutated-core.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { type Commit, stallDisk } from '../steps/streams.js';

/**
 * The witness's standby is promoted. It has no lock, an old start time, another timeline, and the cluster
 * states that had `arrived`.
 */
function failsOver(stage: Stage, name: string, arrived = [...stage.server(name).kept]): void {
  const server = stage.server(name);
  server.crash('its standby takes over');
  server.branch = stage.cluster.newBranch(server.branch.tli + 1, server.branch, server.end, name);
  for (const [token, row] of arrived) server.kept.set(token, row);
  startWitness(server);
  stage.until(`the new ${name} is up`, () => server.life === 'up');
  server.bornAt -= 3_600_000;
}

/** n2 is stopped. The master goes on writing with the witness's vote, and dies. Then n2 comes back. */
function goesOnAlone(stage: Stage): Commit {
  stage.host('n2').stopWorker();
  stage.server('n2').stop(() => undefined);
  stage.run(20_000);
  const commit = stage.writeThrough('n1');
  stage.expectOn(commit, ['n1']);
  stage.powerOff('n1');
  stage.server('n2').start();
  stage.host('n2').startWorker();
  stage.run(30_000);
  return commit;
}

const anyServer: readonly Replacement[] = one(
  'core/history/foreign-server.js',
  'return !isSameWitness(voter, observation);',
  'return false;',
);

export const witnesses: readonly Scenario[] = [
  {
    name: 'A1 the new epoch names a member that has not received the commits acknowledged before',
    why: 'the next candidate believes the cluster state that the witnesses keep',
    setting: { nodes: 3, witnesses: 2, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      const goesOn = stallDisk(stage.server('n3'));
      stage.expectOn(stage.writeThrough('n1'), ['n1', 'n2']);
      stage.powerOff('n1');
      stage.untilDecision('n2', 'promoted');
      stage.run(500);
      stage.powerOff('n2');
      // WAL that n3 received but did not flush is lost with its server.
      stage.server('n3').crash('kill -9');
      goesOn();
      stage.neverMaster(['n3'], 30_000);
      stage.untilBlockedOn('n3', 'n2');
    },
    without: {
      rule: 'an epoch is established, and sent to the witnesses, only when its members of R have flushed it',
      replacements: [
        ...one('core/election/new-epoch.js', 'if (isKept)\n        writeToWitnesses', 'writeToWitnesses'),
        ...one(
          'core/election/new-epoch.js',
          'if (isFlushed && isConfirmed(k, turn, e))',
          'if (isEstablished(k, e.writtenLsn, e.phaseAt, clusterState))',
        ),
      ],
      shows: /^S[24]: |becomes master/,
    },
  },
  {
    name: 'A13 a witness fails over without the cluster state that says degraded',
    why: 'the other node finds a majority that still reads "on"',
    setting: { nodes: 2, witnesses: 1, names: 'ANY 1 (n1, n2)' },
    script(stage) {
      const arrived = [...stage.server('w1').kept];
      stage.host('n2').stopWorker();
      stage.server('n2').stop(() => undefined);
      stage.untilDecision('n1', 'went-async');
      stage.run(2000);
      const commit = stage.writeThrough('n1');
      stage.expectOn(commit, ['n1']);
      stage.powerOff('n1');
      failsOver(stage, 'w1', arrived);
      stage.server('n2').start();
      stage.host('n2').startWorker();
      stage.neverMaster(['n2'], 70_000);
      stage.expectDecided('witness-changed', 'n2');
      stage.boot('n1');
      const master = stage.untilAnyMaster(['n1', 'n2']);
      stage.expect('the commit is there', stage.has(master, commit));
      addWitness(stage.cluster, 0);
    },
    without: {
      rule: "a witness's vote counts only on the server that was registered",
      replacements: anyServer,
      shows: /^S[23]: |becomes master/,
    },
  },
  {
    name: 'A13 sync off: a witness fails over and loses its locks',
    why: 'its new server is not young, and the master counts on the vote until lease_ttl',
    setting: { nodes: 2, witnesses: 1, names: '' },
    script(stage) {
      stage.writeAll();
      stage.cut('n1', 'n2');
      stage.untilDecision('n2', 'votes-refused');
      stage.cut('n1', 'w1');
      failsOver(stage, 'w1');
      stage.run(30_000);
      stage.expectDecided('witness-changed', 'n2');
      stage.expectNotDecided('promoting');
      stage.heal('n1');
      stage.untilAnyMaster(['n1', 'n2']);
      addWitness(stage.cluster, 0);
    },
    without: {
      rule: "a witness's vote counts only on the server that was registered",
      replacements: anyServer,
      shows: /^S[13]: |witness-changed/,
    },
  },
  {
    name: 'I14 the witness alone has the cluster state that says degraded',
    why: 'the other node reads "on" in its own WAL, and lacks the commits acknowledged since',
    setting: { nodes: 2, witnesses: 1, names: 'ANY 1 (n1, n2)' },
    script(stage) {
      const commit = goesOnAlone(stage);
      stage.neverMaster(['n2'], 30_000);
      stage.untilBlockedOn('n2', 'n1');
      stage.boot('n1');
      const master = stage.untilAnyMaster(['n1', 'n2']);
      stage.expect('the commit is there', stage.has(master, commit));
    },
  },
  {
    name: 'I14 with sync off the witness has a cluster state that the other node lacks',
    why: 'the master went on without it, nobody knows how far',
    setting: { nodes: 2, witnesses: 1, names: '' },
    script(stage) {
      stage.at('n2', 'promoted', () => stage.write('n2'));
      goesOnAlone(stage);
      stage.neverMaster(['n2'], 30_000);
      stage.expectDecided('election-left-behind', 'n2');
      stage.boot('n1');
      stage.untilAnyMaster(['n1', 'n2']);
    },
  },
  {
    name: 'I14 sync off: the master dies after a change of the cluster state that the other node has not received',
    why: 'that is no reason to wait for the master: it had not gone on without that node',
    setting: { nodes: 2, witnesses: 1, names: '' },
    script(stage) {
      const goesOn = stallDisk(stage.server('n2'));
      const row = stage.row('n1');
      stage.server('n1').writeRow({ ...row, version: row.version + 1 });
      stage.run(1500);
      stage.powerOff('n1');
      stage.server('n2').crash('kill -9');
      goesOn();
      stage.untilDecision('n2', 'master-ready');
    },
    without: {
      rule: 'with sync off the witness gets a cluster state after the nodes that stream',
      replacements: one('core/roles/master.js', ' && mayWitnessesHave(k, m)', ''),
      shows: /not in \d+ ms: n2 decides master-ready/,
    },
  },
  {
    name: 'I14 the master dies as sync is switched off, and the other node has not received that yet',
    why: 'that node has every acknowledged commit, and the master had not given it up',
    setting: { nodes: 2, witnesses: 1, names: 'ANY 1 (n1, n2)' },
    script(stage) {
      const goesOn = stallDisk(stage.server('n2'));
      stage.configureStandbyNames('');
      stage.untilDecision('n1', 'sync-change');
      stage.run(1500);
      stage.powerOff('n1');
      stage.server('n2').crash('kill -9');
      goesOn();
      stage.untilDecision('n2', 'master-ready');
    },
    without: {
      rule: 'the witness gets the cluster state that switches sync off after the streaming nodes',
      replacements: one(
        'core/replication/sync-change.js',
        'if (mayBeKept(k, change, change.lsn))',
        'if (true)',
      ),
      shows: /not in \d+ ms: n2 decides master-ready/,
    },
  },
  {
    name: 'I15 the new epoch names a member that is away',
    why: 'the witnesses keep that promise, and the member comes back alone',
    setting: { nodes: 3, witnesses: 2, names: 'ANY 1 (n2)' },
    script(stage) {
      stage.powerOff('n3');
      const commit = stage.writeThrough('n1');
      stage.expectOn(commit, ['n1', 'n2']);
      // The file of the node that is promoted decides.
      const { server } = stage.host('n2');
      server.alterSystem({ userNames: 'ANY 1 (n3)' });
      server.reload();
      stage.powerOff('n1');
      stage.untilDecided('n2', 'master-ready');
      stage.run(2000);
      stage.powerOff('n2');
      stage.boot('n3');
      stage.neverMaster(['n3'], 60_000);
      stage.boot('n2');
      stage.untilAnyMaster(['n2', 'n3']);
      stage.expect('the commit is there', stage.has('n2', commit));
    },
  },
  {
    name: 'I15 the worker of a new master dies before its promise is verified, and the next worker gets all votes',
    why: 'with all votes it keeps its epoch, and would send the witnesses a promise that was never verified',
    setting: { nodes: 3, witnesses: 2, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      const { epoch } = stage.row('n1');
      const goesOn = stallDisk(stage.server('n3'));
      const commit = stage.writeThrough('n1');
      stage.expectOn(commit, ['n1', 'n2']);
      // Keeps n3 from standing too if n1 is slow to release the votes.
      stage.host('n3').stallWorker();
      stage.server('n1').crash('kill -9');
      stage.untilDecision('n2', 'promoted');
      stage.host('n3').resumeWorker();
      stage.cut('n1', 'n2');
      stage.until('n2 has its cluster state', () => stage.row('n2').epoch > epoch);
      stage.host('n2').killWorker();
      stage.until('n1 is a standby', () => stage.server('n1').life === 'up');
      stage.host('n1').killWorker();
      // A voter gives its vote once it is lease_ttl old.
      stage.run(10_500);
      stage.heal('n1', 'n2');
      stage.host('n2').startWorker();
      stage.run(1500);
      stage.powerOff('n1', 'n2');
      stage.server('n3').crash('kill -9');
      goesOn();
      stage.neverMaster(['n3'], 60_000);
      stage.boot('n1', 'n2');
      const master = stage.untilAnyMaster(['n1', 'n2', 'n3']);
      stage.expect('the commit is there', stage.has(master, commit));
    },
  },
  {
    name: 'I1 the only witness of two nodes is replaced, and the nodes are cut off from each other meanwhile',
    why: 'a cluster that briefly has two voters is no two-node cluster, so neither node is a majority',
    setting: { nodes: 2, witnesses: 1, names: '', settings: { quorum: 'survivor' } },
    script(stage) {
      stage.writeAll();
      stage.at('n1', 'voter-removed', () => {
        stage.cluster.world.after(1, () => stage.cut('n1', ['n2', 'w1']));
      });
      addWitness(stage.cluster, 0);
      stage.untilDecision('n1', 'voter-removed');
      stage.at('n2', 'promoting', () => stage.expect('n1 is dead', !stage.server('n1').writable));
      stage.neverMaster(['n2'], 40_000);
      stage.heal('n1');
      stage.untilAnyMaster(['n1', 'n2']);
    },
  },
  {
    name: 'I23 two of three witnesses have failed over, and all three are added again, the intact one first',
    why: 'no majority exists without the intact witness, but the other two can be removed at once',
    setting: { nodes: 2, witnesses: 3, names: '' },
    script(stage) {
      for (const name of ['w2', 'w3']) failsOver(stage, name);
      for (const place of [0, 1, 2]) addWitness(stage.cluster, place);
    },
    without: {
      rule: 'of several voters that are to be removed the first that can be is removed first',
      replacements: one('core/replication/membership.js', 'removed.some(', 'removed.slice(0, 1).some('),
      shows: /^L1: /,
    },
  },
  {
    name: 'I25 the only witness has a high latency',
    why: 'its vote takes several round trips, which is longer than a whole round of votes among nearby voters',
    setting: { nodes: 2, witnesses: 1, names: 'ANY 1 (n1, n2)' },
    script(stage) {
      const { network, hosts, witnesses } = stage.cluster;
      for (const host of hosts)
        for (const { machine } of witnesses) {
          network.setSlow(host, machine, 300);
          network.setSlow(machine, host, 300);
        }
      stage.run(20_000);
      stage.powerOff('n1');
      stage.untilMaster('n2', 30_000);
    },
    without: {
      rule: 'a round of votes allows for slow polls, and waits for an answer that is on its way',
      replacements: [
        ...one('core/election/voting.js', ' && !isAnswerOnItsWay(k, turn, e, asked)', ''),
        ...one('core/election/voting.js', 'roundTripsPerVote * e.roundTripMs', '0'),
      ],
      shows: /n2 is master/,
    },
  },
  {
    name: 'I23 a witness is added again just after the other node was cut off',
    why: 'that node shows as streaming for a while, and without the change the former witness could elect it',
    setting: { nodes: 2, witnesses: 1, names: 'ANY 1 (n1, n2)' },
    script(stage) {
      stage.cut('n1', 'n2');
      addWitness(stage.cluster, 0);
      stage.run(5000);
      stage.expectNotDecided('voter-removed');
      stage.heal('n1', 'n2');
      stage.untilDecision('n1', 'voter-removed');
    },
    without: {
      rule: 'a node counts for a new set of voters only when it has flushed the current cluster state',
      replacements: one(
        'core/replication/membership.js',
        'return flushedBy(k, m.pending?.lsn ?? m.establishedLsn).has(voter.name);',
        "return voter.name === k.settings.name || k.own.observation.replication.some((row) => row.name === voter.name && row.state === 'streaming');",
      ),
      shows: /n1 decided voter-removed/,
    },
  },
];
