/** A master that is heard again while an election by an accepted loss is under way (decision (o)). */
import { acceptsAnyLoss } from './by-hand.js';
import { takesNobody, writesOn } from './circumstances.js';
import type { Scenario } from './scenario.js';
import type { Stage } from './stage.js';

/** n2 has given the others up, and waits for the lease of n1 when the cut ends. */
function healsInElection(stage: Stage): void {
  acceptsAnyLoss(stage, ['S1', 'S2']);
  stage.isolate('n2');
  stage.run(5000);
  stage.server('n2').operatorWord = true;
  stage.untilDecision('n2', 'election-outwaits');
  // Else the worker of n1 would tell of itself there.
  takesNobody(stage, 'n2', ['n2']);
  stage.heal('n2');
  const commit = stage.writeThrough('n1');
  stage.until('n2 streams from n1 again', () => stage.has('n2', commit), 10_000);
  stage.expectNotDecided('promoting', 'n2');
  writesOn(stage, ['n1', 'n2'], 40_000, undefined, 100);
  stage.expectNotDecided('promoting', 'n2');
  stage.server('n2').operatorWord = null;
}

export const heardMeanwhile: readonly Scenario[] = [
  {
    name: 'I6 a loss is accepted, and that standby streams from the master again while its election waits',
    why: 'it would be promoted beside a healthy master that its own WAL receiver hears',
    setting: { nodes: 3, names: 'ANY 1 (n1, n3)' },
    play: healsInElection,
  },
  {
    name: 'I6 the same with two nodes and a witness',
    why: 'the master has gone on degraded',
    setting: { nodes: 2, witnesses: 1, names: 'ANY 1 (n1, n2)' },
    play: healsInElection,
  },
];
