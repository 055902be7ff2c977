/**
 * A worker's commit is later than the worker assumes: it outlives its session, or it waits for other commits.
 */
import { openRequest } from '../../../../src/core/model/plan.js';
import type { ReasonCode } from '../../../../src/core/model/reasons.js';
import { one, type Scenario, type Without } from '../scenario.js';
import type { Stage } from '../stage.js';
import { askSwitchover, comesBack, degrade, removeNodes, writeOften } from '../steps/cluster.js';

const alwaysNotifies: Without = {
  rule: 'the registry is written without NOTIFY under the commit hold, and while a notifying commit waits',
  replacements: [],
  inModel(cluster) {
    for (const { server } of cluster.hosts) server.alwaysNotifies = true;
  },
  shows: /n2 is master|server-retired|n1 decides went-async/,
};

const shortLease = { nodes: 3, names: 'ANY 1 (n2, n3)', settings: { leaseTtlMs: 1000 } };

/** The cluster state that n1 writes after `decision` takes longer to flush than `shortLease`. */
function outlastsOwnVote(stage: Stage, decision: ReasonCode): void {
  const server = stage.server('n1');
  stage.at('n1', decision, () => {
    server.diskMs = 1500;
  });
  stage.until(
    'the cluster state is being flushed',
    () => server.diskMs === 1500 && server.committing !== null,
  );
  server.diskMs = 0;
  stage.run(10_000);
}

function waitsForAnswer(file: string, test: string, shows: RegExp): Without {
  return {
    rule: 'a worker does not wait for an answer on a session that has ended',
    replacements: one(file, test, 'false'),
    shows,
  };
}

export const lateCommits: readonly Scenario[] = [
  {
    name: 'I5 the cluster state that ends degraded mode is flushed long after its session ended',
    why: 'the next session reads the previous cluster state, by which no commit has to wait',
    setting: { nodes: 5, witnesses: 2, names: 'ANY 1 (n2, n3)' },
    script(stage) {
      degrade(stage);
      const { server } = stage.host('n1');
      stage.at('n1', 'sync-change', () => {
        server.diskMs = 15_000;
      });
      comesBack(stage, 'n3');
      stage.until('the cluster state is being flushed', () => server.committing !== null);
      server.diskMs = 0;
      // The member is connected, but receives no further commit.
      stage.stallStream('n3');
      writeOften(stage, 'n1', 18_000);
      stage.powerOff('n1');
      stage.run(30_000);
    },
    without: {
      rule: 'a master changes nothing before it has its local vote again',
      replacements: one(
        'core/roles/master.js',
        'if (votersOf(k).length > 1 && !trustsLocalClusterState(k)',
        'if (false',
      ),
      shows: /^S[24]: /,
    },
  },
  {
    name: 'I25 an application that uses NOTIFY writes on a server that was just promoted',
    why: 'its commit waits under the hold and blocks every other NOTIFY, but the new epoch must still be written',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      for (const { server } of stage.cluster.hosts) server.clientsNotify = true;
      stage.at('n2', 'promoted', () => stage.write('n2'));
      stage.powerOff('n1');
      stage.untilMaster('n2');
      stage.expectNotDecided('server-retired', 'n2');
    },
    without: alwaysNotifies,
  },
  {
    name: 'I16 a commit that uses NOTIFY waits for the last standby, which is gone',
    why: 'the commit returns once the cluster state says degraded, so that write must not wait for it',
    setting: { nodes: 2, witnesses: 1, names: 'ANY 1 (n1, n2)' },
    script(stage) {
      for (const { server } of stage.cluster.hosts) server.clientsNotify = true;
      stage.powerOff('n2');
      const commit = stage.write('n1');
      stage.untilDecision('n1', 'went-async');
      stage.until('the commit is acknowledged', () => commit.acknowledged, 1000);
    },
    without: alwaysNotifies,
  },
  {
    name: 'I25 the local vote expires while a sync change is flushed, and the other votes keep the lease',
    why: 'the worker ends that session itself, so its request gets no answer while commits are held',
    setting: shortLease,
    script(stage) {
      stage.configureStandbyNames('ANY 2 (n2, n3)');
      outlastsOwnVote(stage, 'sync-change');
      stage.writeThrough('n1');
    },
    without: waitsForAnswer(
      'core/replication/sync-change.js',
      'change.sent && isIdle(link)',
      /n1 acknowledges/,
    ),
  },
  {
    name: 'I25 the local vote expires while the cluster state of a switchover is flushed',
    why: 'the request would stay open and block every other request',
    setting: shortLease,
    script(stage) {
      askSwitchover(stage, 'n2');
      outlastsOwnVote(stage, 'switchover-started');
      stage.until('the request is ended', () => openRequest(stage.row('n1')) === null);
    },
    without: waitsForAnswer(
      'core/switchover/switchover.js',
      'h.sent && isIdle(ownLink(k))',
      /request is ended/,
    ),
  },
  {
    name: 'I25 the local vote expires while the removal of a voter is flushed',
    why: 'the next voter must still be removed',
    setting: { ...shortLease, nodes: 5 },
    script(stage) {
      removeNodes(stage, 'n4', 'n5');
      outlastsOwnVote(stage, 'voter-removed');
      stage.until('three voters are left', () => stage.row('n1').voters.length === 3);
    },
  },
];
