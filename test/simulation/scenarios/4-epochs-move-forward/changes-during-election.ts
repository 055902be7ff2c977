/** What gets old while an election waits: a loss that was accepted (decision (o)), and what fencing_command did for the election before. */

import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { acceptsNoSessions, writesOn } from '../steps/cluster.js';
import { acceptsAnyLoss } from './forced-failovers.js';

/** n2 has given the others up, and waits for the lease of n1 when the cut ends. */
function healsInElection(stage: Stage): void {
  acceptsAnyLoss(stage, ['S1', 'S2']);
  stage.isolate('n2');
  stage.run(5000);
  stage.server('n2').operatorWord = true;
  stage.untilDecision('n2', 'election-outwaits');
  // Else the worker of n1 would tell of itself there.
  acceptsNoSessions(stage, 'n2', ['n2']);
  stage.heal('n2');
  const commit = stage.writeThrough('n1');
  stage.until('n2 streams from n1 again', () => stage.has('n2', commit), 10_000);
  stage.expectNotDecided('promoting', 'n2');
  writesOn(stage, ['n1', 'n2'], 40_000, undefined, 100);
  stage.expectNotDecided('promoting', 'n2');
  stage.server('n2').operatorWord = null;
}

export const changesDuringElection: readonly Scenario[] = [
  {
    name: 'I6 a loss is accepted, and that standby streams from the master again while its election waits',
    why: 'it would be promoted beside a healthy master that its own WAL receiver hears',
    setting: { nodes: 3, names: 'ANY 1 (n1, n3)' },
    play: healsInElection,
    without: {
      rule: 'a master that was given up is heard all the same',
      replacements: one('core/detection/suspicion.js', 'k.forced?.before ?? k.registry', 'k.registry'),
      shows: /^S[12]: |decided promoting/,
    },
  },
  {
    name: 'I6 the same with two nodes and a witness',
    why: 'the master has gone on degraded',
    setting: { nodes: 2, witnesses: 1, names: 'ANY 1 (n1, n2)' },
    play: healsInElection,
  },
  {
    name: 'I21 fencing_command of an election that was given up ends well during the next one, whose own fails',
    why: 'the old master may have been switched on again in between, or be another node by now',
    setting: { nodes: 3, names: 'ANY 1 (n2, n3)', neverMaster: ['n3'], settings: { fencingCommand: true } },
    play(stage) {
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
