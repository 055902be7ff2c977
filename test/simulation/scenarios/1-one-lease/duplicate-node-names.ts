/**
 * A host was given up, and its worker keeps running beside the dead server. Another server has taken over its
 * node name (I21, I23).
 */
import { streamConninfo } from '../../model/cluster.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import {
  changeNodes,
  crashesForGood,
  insistOnSwitchover,
  mustServe,
  removeNodes,
  writesOn,
} from '../steps/cluster.js';
import { endHolder } from './abandoned-sessions.js';

const others = ['n1', 'n2'];

function registerN3(stage: Stage, conninfo: string, master: string): void {
  changeNodes(stage, (nodes) => nodes.map((one) => (one.name === 'n3' ? { ...one, conninfo } : one)), master);
  stage.until('it votes', () => stage.row(master).voters.some((voter) => voter.conninfo === conninfo));
  stage.run(20_000);
}

/**
 * Makes `host` node n3, and powers host n3 off. The returned step gives the name back to host n3 once it has
 * booted.
 */
export function runsAsN3(stage: Stage, host: string): (master: string) => void {
  const old = stage.host(host);
  const { nodes, voters } = stage.row('n1');
  const conninfoOf = (name: string) => nodes.find((node) => node.name === name)?.conninfo ?? '';
  removeNodes(stage, host);
  stage.until('it votes no more', () => stage.row('n1').voters.length < voters.length);
  old.killWorker();
  stage.powerOff('n3');
  stage.run(20_000);
  old.server.nodeName = 'n3';
  old.server.alterSystem({ primaryConninfo: streamConninfo('n3', 'n1') });
  old.server.reload();
  old.goesBy = 'n3';
  stage.run(10_000);
  registerN3(stage, conninfoOf(host), 'n1');
  old.startWorker();
  stage.run(20_000);
  return (master) => registerN3(stage, conninfoOf('n3'), master);
}

/** Host n4 starts as node n3. Its server dies for good. Host n3 takes over the name and becomes master. */
function leadsBesideOldWorker(stage: Stage): void {
  const takesName = runsAsN3(stage, 'n4');
  // The setup ends here.
  crashesForGood(stage, 'n4');
  stage.run(20_000);
  stage.boot('n3');
  takesName('n1');
  insistOnSwitchover(stage, 'n3');
  stage.untilMaster('n3');
  stage.run(60_000);
  stage.writeThrough('n3');
}

export function stopOldWorker(stage: Stage, host: string, primaryConninfo: string): void {
  const old = stage.host(host);
  old.killWorker();
  old.goesBy = null;
  old.server.nodeName = host;
  old.server.alterSystem({ primaryConninfo });
  old.server.startFails = false;
}

const resignsAnyway = {
  rule: 'a worker does not resign for another server of its name',
  replacements: one('core/resignation.js', ' && !isNameTakenByVoter(k)', ''),
};

export const duplicateNodeNames: readonly Scenario[] = [
  {
    name: 'I21 the worker of a replaced host keeps running, and the master with the same node name has its votes reset',
    why: 'the old worker would resign for a server that is not its own',
    setting: { nodes: 4, names: '' },
    script(stage) {
      leadsBesideOldWorker(stage);
      stage.cut('n3', others);
      stage.setPaths(others, ['n3'], 'reject');
      for (const name of others) {
        endHolder(stage, name);
        stage.resetStream(name);
        stage.endSessionOn('n3', name);
      }
      writesOn(stage, ['n3', ...others], 30_000);
      stopOldWorker(stage, 'n4', streamConninfo('n4', 'n1'));
    },
    without: { ...resignsAnyway, shows: /^S1: / },
  },
  {
    name: 'I21 the worker of a replaced host keeps running, and the master with the same node name loses one session',
    why: "each of the master's vote requests would find the old worker's resignation again",
    setting: { nodes: 4, names: '' },
    script(stage) {
      leadsBesideOldWorker(stage);
      stage.forgetDecisions();
      endHolder(stage, 'n2');
      writesOn(stage, ['n3'], 20_000);
      stage.expectNotDecided('lease-lapsed');
      stopOldWorker(stage, 'n4', streamConninfo('n4', 'n1'));
    },
    without: { ...resignsAnyway, shows: /lease-lapsed/ },
  },
  {
    name: 'I21 the worker of a replaced host keeps running, and the master with the same node name loses power',
    why: "the old worker's polls pass for those of the master",
    setting: { nodes: 4, names: '' },
    script(stage) {
      leadsBesideOldWorker(stage);
      stage.powerOff('n3');
      mustServe(stage, 120_000);
      stopOldWorker(stage, 'n4', streamConninfo('n4', 'n1'));
    },
    without: {
      rule: 'the worker of a dead server stays silent while another node leads under its name',
      replacements: one('core/detection/polling.js', 'if (!isNameTakenByMaster(k))', 'if (true)'),
      shows: /^L1: /,
    },
  },
];
