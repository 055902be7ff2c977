/**
 * A standby is promoted by hand and writes more WAL than the others have. That does not put it ahead (I13).
 */
import { fileBytes } from '../../model/replication.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import type { Commit } from '../steps/streams.js';

/** As if the timeline history file could not be read. Other rules must then keep such a node from leading. */
export const forkUnknown = one('core/history/ranking.js', 'observation.forkedAt === undefined', 'true');

/** The master is lost before it has taken n3 out of the synchronous set. Returns a commit that n3 lacks. */
function promoteCutOffStandby(stage: Stage): Commit {
  const host = stage.host('n3');
  stage.isolate('n3');
  host.killWorker();
  stage.resetStream('n3');
  host.server.recovery.requestPromotion();
  stage.until('n3 is promoted', () => host.server.writable);
  host.server.append(2 * fileBytes);
  const commit = stage.writeThrough('n1');
  stage.run(100);
  stage.powerOff('n1');
  stage.heal('n3');
  host.startWorker();
  return commit;
}

function expectSuccessor(stage: Stage): void {
  const commit = promoteCutOffStandby(stage);
  stage.untilMaster('n2', 180_000);
  stage.expect('n2 has the commit', stage.has('n2', commit));
  stage.expectNotDecided('promoting', 'n3');
}

export const manualPromotions: readonly Scenario[] = [
  {
    name: 'I11 a member of R is promoted by hand, and the master dies',
    why: 'it cannot follow the candidate, but everything that it confirmed lies before its fork',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    script: expectSuccessor,
    without: {
      rule: 'a member that forked off before the end of the candidate counts',
      replacements: one('core/election/repoint.js', '...forkedOff(k, e, observation), ', ''),
      shows: /n2 is master/,
    },
  },
  {
    name: 'I13 sync off: a standby is promoted by hand, and the master dies',
    why: 'its log is the longer one and on the later timeline, and it lacks what the other standby has',
    setting: { nodes: 3, names: '' },
    script: expectSuccessor,
    without: {
      rule: 'a manual promotion is compared by its fork',
      replacements: forkUnknown,
      shows: /n2 is master|n2 has the commit|n3 decided promoting/,
    },
  },
];
