/**
 * An accepted data loss lapses although the master is not directly visible, or is cancelled before
 * fencing_command runs (I6).
 */

import { one, type Scenario } from '../scenario.js';
import { writesOn } from '../steps/cluster.js';
import { acceptsAnyLoss } from './forced-failovers.js';

const names = 'ANY 1 (n1, n2, n3)';

export const lapsedFailoverRequests: readonly Scenario[] = [
  {
    name: 'I6 data loss is accepted, only a peer sees the master again, and the standby is cut off much later',
    why: 'the peer has shown all the time that it streams from that master',
    setting: { nodes: 3, names },
    script(stage) {
      stage.cut('n2', ['n1', 'n3']);
      stage.run(5000);
      stage.server('n2').failoverRequest = true;
      stage.run(2500);
      stage.heal('n2', 'n3');
      writesOn(stage, ['n1'], 60_000, undefined, 1000);
      stage.expect('n1 goes on', stage.isMaster('n1'));
      acceptsAnyLoss(stage, ['S1', 'S2']);
      stage.isolate('n2');
      writesOn(stage, ['n1', 'n2'], 40_000, undefined, 100);
      stage.server('n2').failoverRequest = null;
    },
    without: {
      rule: 'a master that a peer hears is seen',
      replacements: one('core/election/failover-request.js', 'heardAt > request.since', 'false'),
      shows: /^S[12]: /,
    },
  },
  {
    name: "I6 data loss is accepted, and the other nodes start a new epoch while the standby's worker hangs",
    why: 'a voter that was not polled was not silent, and no operator has given up the commits of that epoch',
    setting: { nodes: 3, names },
    script(stage) {
      stage.powerOff('n1', 'n3');
      stage.cut('n2', 'n1');
      stage.run(3000);
      stage.server('n2').failoverRequest = true;
      stage.run(1500);
      stage.isolate('n2');
      stage.host('n2').stallWorker();
      stage.boot('n1', 'n3');
      const master = stage.untilAnyMaster(['n1', 'n3']);
      const peer = master === 'n1' ? 'n3' : 'n1';
      stage.cut('n2', master);
      stage.heal('n2', peer);
      stage.host('n2').resumeWorker();
      writesOn(stage, [master], 60_000, undefined, 1000);
      stage.expect('it goes on', stage.isMaster(master));
      acceptsAnyLoss(stage, ['S1', 'S2']);
      stage.isolate('n2');
      writesOn(stage, [master, 'n2'], 40_000, undefined, 100);
      stage.server('n2').failoverRequest = null;
    },
    without: {
      rule: 'a silence counts only while the worker runs',
      replacements: one('core/election/failover-request.js', 'k.awakeSince', 'k.startedAt'),
      shows: /^S[123]: /,
    },
  },
  {
    name: 'I6 an operator cancels the failover request before fencing_command has run',
    why: 'the command would stop a healthy master for an election that is abandoned right after',
    setting: { nodes: 3, names, settings: { fencingCommand: true } },
    script(stage) {
      stage.isolate('n2');
      stage.run(20_000);
      stage.server('n2').failoverRequest = true;
      stage.untilDecision('n2', 'operator-failover');
      stage.server('n2').failoverRequest = null;
      stage.run(30_000);
      stage.expectNotDecided('command-done', 'n2');
      stage.expectNotDecided('command-failed', 'n2');
    },
    without: {
      rule: 'the failover request is read again before fencing_command',
      replacements: one(
        'core/election/promotion.js',
        'k.fencingRuns || awaitsFailoverRequest(k, turn, e)',
        'k.fencingRuns',
      ),
      shows: /n2 decided command-/,
    },
  },
];
