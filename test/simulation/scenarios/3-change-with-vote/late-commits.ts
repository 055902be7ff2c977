/** Commits of the worker that are later than it thinks: one that goes on when its session is gone, one that waits for others. */
import { openRequest } from '../../../../src/core/model/plan.js';
import type { ReasonCode } from '../../../../src/core/model/reasons.js';
import { one, type Scenario, type Without } from '../scenario.js';
import type { Stage } from '../stage.js';
import { askSwitchover, comesBack, degrade, removeNodes, writeOften } from '../steps/cluster.js';

const alwaysNotifies: Without = {
  rule: 'the registry is written without NOTIFY under hold, and while somebody waits with one',
  replacements: [],
  inModel(cluster) {
    for (const { server } of cluster.hosts) server.alwaysNotifies = true;
  },
  shows: /n2 is master|n1 decides went-async/,
};

const shortLease = { nodes: 3, names: 'ANY 1 (n2, n3)', settings: { leaseTtlMs: 1000 } };

/** The row that n1 writes by that decision is flushed for longer than `shortLease`. */
function outlastsOwnVote(stage: Stage, decision: ReasonCode): void {
  const server = stage.server('n1');
  stage.at('n1', decision, () => {
    server.diskMs = 1500;
  });
  stage.until('the row is being flushed', () => server.diskMs === 1500 && server.committing !== null);
  server.diskMs = 0;
  stage.run(10_000);
}

function waitsForAnswer(file: string, test: string, shows: RegExp): Without {
  return {
    rule: 'what was asked on a session that has ended is not waited for',
    replacements: one(file, test, 'false'),
    shows,
  };
}

export const lateCommits: readonly Scenario[] = [
  {
    name: 'I5 the row that leaves degraded is flushed long after its session ended',
    why: 'what the next session reads is the row before: by that one nobody has to wait',
    setting: { nodes: 5, witnesses: 2, names: 'ANY 1 (n2, n3)' },
    play(stage) {
      degrade(stage);
      const { server } = stage.host('n1');
      stage.at('n1', 'sync-change', () => {
        server.diskMs = 9000;
      });
      comesBack(stage, 'n3');
      stage.until('the row is being flushed', () => server.committing !== null);
      server.diskMs = 0;
      // The member is there, and gets nothing that would tell it of a commit.
      stage.stallStream('n3');
      writeOften(stage, 'n1', 12_000);
      stage.powerOff('n1');
      stage.run(30_000);
    },
    without: {
      rule: 'a master changes nothing before it has its own vote again',
      replacements: one('core/roles/master.js', 'if (votersOf(k).length > 1 && !knowsOwnRow(k)', 'if (false'),
      shows: /^S[24]: /,
    },
  },
  {
    name: 'I25 an application that notifies writes on a server that is just promoted',
    why: 'its commit waits under hold, and whoever else notifies waits behind it: the row of the epoch must not',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    play(stage) {
      for (const { server } of stage.cluster.hosts) server.clientsNotify = true;
      stage.at('n2', 'promoted', () => stage.write('n2'));
      stage.powerOff('n1');
      stage.untilMaster('n2');
    },
    without: alwaysNotifies,
  },
  {
    name: 'I16 an application that notifies waits for the last standby, which is gone',
    why: 'its commit goes on when the registry says degraded, and that must not wait for it',
    setting: { nodes: 2, witnesses: 1, names: 'ANY 1 (n1, n2)' },
    play(stage) {
      for (const { server } of stage.cluster.hosts) server.clientsNotify = true;
      stage.powerOff('n2');
      const commit = stage.write('n1');
      stage.untilDecision('n1', 'went-async');
      stage.until('the commit is acknowledged', () => commit.acknowledged, 1000);
    },
    without: alwaysNotifies,
  },
  {
    name: 'I25 the own vote runs out while the row of a change is flushed, and the others keep the lease',
    why: 'the worker ends that session itself, nobody answers what was asked on it, and commits are held',
    setting: shortLease,
    play(stage) {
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
    name: 'I25 the same with the row of a switchover',
    why: 'its request would stay open, and no other one is taken meanwhile',
    setting: shortLease,
    play(stage) {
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
    name: 'I25 the same with the row that removes a voter',
    why: 'the next one has to be removed all the same',
    setting: { ...shortLease, nodes: 5 },
    play(stage) {
      removeNodes(stage, 'n4', 'n5');
      outlastsOwnVote(stage, 'voter-removed');
      stage.until('three voters are left', () => stage.row('n1').voters.length === 3);
    },
  },
];
