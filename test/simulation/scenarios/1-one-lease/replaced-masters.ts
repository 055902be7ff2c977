/**
 * Sync off: a master's server dies and its host is given up. Its worker keeps running, and another server
 * gets its node name (I21).
 */
import { streamConninfo } from '../../model/cluster.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { crashesForGood, mustServe, writesOn } from '../steps/cluster.js';
import { endHolder } from './abandoned-sessions.js';
import { runsAsN3, stopOldWorker } from './duplicate-node-names.js';

const others = ['n1', 'n2', 'n4', 'n5'];
const setting = { nodes: 6, names: '', neverMaster: ['n4', 'n5'] };

/**
 * Host n6 starts as node n3 and becomes master. Its server dies for good, and host n3 takes over the name.
 * Returns the next master.
 */
function replacesDeadMaster(stage: Stage): string {
  const takesName = runsAsN3(stage, 'n6');
  stage.powerOff('n1');
  stage.host('n2').stallWorker();
  stage.untilMaster('n6');
  stage.host('n2').resumeWorker();
  stage.boot('n1');
  stage.run(60_000);
  // The setup ends here.
  crashesForGood(stage, 'n6');
  const master = stage.untilAnyMaster(['n1', 'n2']);
  stage.run(20_000);
  stage.server('n3').alterSystem({ primaryConninfo: streamConninfo('n3', master) });
  stage.boot('n3');
  takesName(master);
  return master;
}

const resignsUntilItLeads = {
  rule: 'a worker does not resign once another server votes under its name',
  replacements: one(
    'core/resignation.js',
    '!isNameTakenByVoter(k)',
    '!(k.registry?.master === k.settings.name && isNameTakenByVoter(k))',
  ),
};

export const replacedMasters: readonly Scenario[] = [
  {
    name: 'I21 the worker of a replaced master keeps running, and the new node of that name is elected and has its votes reset',
    why: 'the old worker has resigned under that name since its server died, and does so again in each new session',
    setting,
    script(stage) {
      const master = replacesDeadMaster(stage);
      const rival = master === 'n1' ? 'n2' : 'n1';
      stage.host(rival).stallWorker();
      // The old worker needs longer for a new session than the candidate for its next vote request.
      stage.powerOff(master);
      stage.untilDecision('n3', 'election-waits');
      stage.host('n6').stallWorker();
      stage.untilDecision('n3', 'promoting');
      stage.host('n6').resumeWorker();
      stage.untilMaster('n3');
      stage.run(50);
      stage.isolate('n6');
      stage.host(rival).resumeWorker();
      writesOn(stage, ['n3'], 6000);
      stage.cut('n3', others);
      stage.setPaths(others, ['n3'], 'reject');
      for (const name of others) {
        endHolder(stage, name);
        if (name !== master) stage.resetStream(name);
        stage.endSessionOn('n3', name);
      }
      writesOn(stage, ['n3', ...others], 30_000);
      stopOldWorker(stage, 'n6', '');
    },
    without: { ...resignsUntilItLeads, shows: /^S1: / },
  },
  {
    name: 'I21 the worker of a replaced master keeps running, and the new node of that name is the only candidate',
    why: "each vote request ends the old worker's resignation, and finds it again the next time",
    setting,
    script(stage) {
      const master = replacesDeadMaster(stage);
      stage.host(master === 'n1' ? 'n2' : 'n1').stallWorker();
      stage.powerOff(master);
      stage.run(100);
      mustServe(stage, 120_000);
      stopOldWorker(stage, 'n6', '');
    },
    without: { ...resignsUntilItLeads, shows: /^L1: / },
  },
];
