/** The worker of a host that was given up runs on beside its dead server, and another server has got its name (I21, I23). */
import { streamConninfo } from '../cluster.js';
import {
  changeNodes,
  crashesForGood,
  insistOnSwitchover,
  mustServe,
  removeNodes,
  writesOn,
} from './circumstances.js';
import { endHolder } from './left-sessions.js';
import { one, type Scenario } from './scenario.js';
import type { Stage } from './stage.js';

const others = ['n1', 'n2'];

/** Host n4 is node n3 at first. Its server dies for good, host n3 takes that name and becomes the master. */
function leadsBesideOldWorker(stage: Stage): void {
  const [old, node] = [stage.host('n4'), stage.host('n3')];
  const [fresh, spare] = stage.row('n1').nodes.slice(2);
  if (fresh === undefined || spare === undefined) throw new Error('four nodes');
  const register = (conninfo: string) => {
    changeNodes(stage, (nodes) => nodes.map((one) => (one.name === 'n3' ? { ...one, conninfo } : one)));
    stage.until('it votes', () => stage.row('n1').voters.some((voter) => voter.conninfo === conninfo));
    stage.run(20_000);
  };
  removeNodes(stage, 'n4');
  stage.until('three voters', () => stage.row('n1').voters.length === 3);
  old.killWorker();
  node.powerOff();
  stage.run(20_000);
  old.server.nodeName = 'n3';
  old.server.alterSystem({ primaryConninfo: streamConninfo('n3', 'n1') });
  old.server.reload();
  old.goesBy = 'n3';
  stage.run(10_000);
  register(spare.conninfo);
  old.startWorker();
  stage.run(20_000);
  // The story begins here.
  crashesForGood(stage, 'n4');
  stage.run(20_000);
  stage.boot('n3');
  register(fresh.conninfo);
  insistOnSwitchover(stage, 'n3');
  stage.untilMaster('n3');
  stage.run(60_000);
  stage.writeThrough('n3');
}

function stopOldWorker(stage: Stage): void {
  const old = stage.host('n4');
  old.killWorker();
  old.goesBy = null;
  old.server.nodeName = 'n4';
  old.server.alterSystem({ primaryConninfo: streamConninfo('n4', 'n1') });
  old.server.startFails = false;
}

const resignsAnyway = {
  rule: 'a worker does not resign for another server of its name',
  replacements: one('core/votes/resignation.js', ' && !leadsAnotherByItsName(k)', ''),
};

export const namesakes: readonly Scenario[] = [
  {
    name: 'I21 the worker of a replaced host runs on, its namesake is the master, and the votes of that one are reset',
    why: 'it resigns for a server that is not its own',
    setting: { nodes: 4, names: '' },
    play(stage) {
      leadsBesideOldWorker(stage);
      stage.cut('n3', others);
      stage.setPaths(others, ['n3'], 'reject');
      for (const name of others) {
        endHolder(stage, name);
        stage.resetStream(name);
        stage.endSessionOn('n3', name);
      }
      writesOn(stage, ['n3', ...others], 30_000);
      stopOldWorker(stage);
    },
    without: { ...resignsAnyway, shows: /^S1: / },
  },
  {
    name: 'I21 the worker of a replaced host runs on, its namesake is the master, and loses one session',
    why: 'each try for the vote of the master before has found that resignation again',
    setting: { nodes: 4, names: '' },
    play(stage) {
      leadsBesideOldWorker(stage);
      stage.forgetDecisions();
      endHolder(stage, 'n2');
      writesOn(stage, ['n3'], 20_000);
      stage.expectNotDecided('lease-lapsed');
      stopOldWorker(stage);
    },
    without: { ...resignsAnyway, shows: /lease-lapsed/ },
  },
  {
    name: 'I21 the worker of a replaced host runs on, its namesake is the master, and loses power',
    why: 'its looks pass for those of the master',
    setting: { nodes: 4, names: '' },
    play(stage) {
      leadsBesideOldWorker(stage);
      stage.powerOff('n3');
      mustServe(stage, 120_000);
      stopOldWorker(stage);
    },
    without: {
      rule: 'beside a dead server a worker is silent while another one leads under its name',
      replacements: one('core/own-server/own-server.js', 'if (!leadsAnotherByItsName(k))', 'if (true)'),
      shows: /^L1: /,
    },
  },
];
