/**
 * What becomes outdated while an election waits: an accepted data loss, or the result of an earlier
 * fencing_command (I6, I21).
 */

import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { acceptsNoSessions, writesOn } from '../steps/cluster.js';
import { acceptsAnyLoss } from './forced-failovers.js';

/** n2 has given up the other nodes, and is waiting for the lease of n1 when the partition heals. */
function healsInElection(stage: Stage): void {
  acceptsAnyLoss(stage, ['S1', 'S2']);
  stage.isolate('n2');
  stage.run(5000);
  stage.server('n2').failoverRequest = true;
  stage.untilDecision('n2', 'election-outwaits');
  // Otherwise the worker of n1 would show up on n2.
  acceptsNoSessions(stage, 'n2', ['n2']);
  stage.heal('n2');
  const commit = stage.writeThrough('n1');
  stage.until('n2 streams from n1 again', () => stage.has('n2', commit), 10_000);
  stage.expectNotDecided('promoting', 'n2');
  writesOn(stage, ['n1', 'n2'], 40_000, undefined, 100);
  stage.expectNotDecided('promoting', 'n2');
  stage.server('n2').failoverRequest = null;
}

export const changesDuringElection: readonly Scenario[] = [
  {
    name: 'I6 a standby with accepted data loss streams from the master again while its election waits',
    why: 'it would be promoted beside a healthy master that its own WAL receiver hears',
    setting: { nodes: 3, names: 'ANY 1 (n1, n3)' },
    script: healsInElection,
    without: {
      rule: 'a master that was given up is heard all the same',
      replacements: one('core/detection/suspicion.js', 'k.forced?.before ?? k.registry', 'k.registry'),
      shows: /^S[12]: |decided promoting/,
    },
  },
  {
    name: 'I6 with two nodes and a witness, a standby with accepted data loss streams from the master again during its election',
    why: 'the master has gone on degraded',
    setting: { nodes: 2, witnesses: 1, names: 'ANY 1 (n1, n2)' },
    script: healsInElection,
  },
  {
    name: 'I21 fencing_command of an abandoned election succeeds during the next election, whose own command fails',
    why: 'the old master may have been switched on again in between, or be another node by now',
    setting: { nodes: 3, names: 'ANY 1 (n2, n3)', neverMaster: ['n3'], settings: { fencingCommand: true } },
    script(stage) {
      const candidate = stage.host('n2');
      candidate.hookMs = 20_000;
      stage.powerOff('n1');
      stage.untilDecision('n2', 'votes-held');
      stage.run(10_000);
      candidate.hookWorks = false;
      stage.endSessionOn('n3', 'n2');
      stage.untilDecided('n2', 'election-aborted');
      stage.untilDecision('n2', 'command-failed');
      stage.run(10);
      stage.expectNotDecided('promoting', 'n2');
      candidate.hookWorks = true;
      candidate.hookMs = null;
    },
    without: {
      rule: 'an election goes by its own fencing_command',
      replacements: one('core/election/promotion.js', 'k.fencingRuns = true;', ''),
      shows: /decided promoting/,
    },
  },
];
