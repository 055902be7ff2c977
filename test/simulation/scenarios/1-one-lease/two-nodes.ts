/** I39 and I40: two voters with quorum = auto, without and with a fencing_command. */

import { installPowerSwitches } from '../../faults/pairs.js';
import { one, type Scenario, type Without } from '../scenario.js';
import type { Setting } from '../setting.js';
import type { Stage } from '../stage.js';
import {
  changeNodes,
  crashesForGood,
  onWrite,
  removeNode,
  restartWorker,
  writesOn,
} from '../steps/cluster.js';

const pair: Setting = { nodes: 2, names: '', gate: true, settings: { autoSync: true } };
const fencingWaitMs = 50_000;
const fenced: Setting = { ...pair, settings: { autoSync: true, fencingCommand: true, fencingWaitMs } };
const both = ['n1', 'n2'];

function without(rule: string, file: string, find: string, replace: string, shows = /S[1-4]/): Without {
  return { rule, replacements: one(`core/${file}.js`, find, replace), shows };
}

const write = (stage: Stage, forMs: number) => writesOn(stage, both, forMs, undefined, 250);

function goesOnAlone(stage: Stage) {
  stage.cut('n1', 'n2');
  stage.untilDecided('n1', 'went-async');
  return stage.writeThrough('n1');
}

/** A run must end with a cluster that has a standby. */
function addBack(stage: Stage): void {
  const master = stage.cluster.writable[0]?.name ?? '';
  if (stage.row(master).nodes.length === 1)
    changeNodes(stage, (nodes) => [...nodes, stage.cluster.nodeEntry('n2', 9)], master);
}

function withPowerSwitches(stage: Stage): void {
  installPowerSwitches(stage.cluster, () => 20_000);
}

export const twoNodes: readonly Scenario[] = [
  {
    name: 'I39 in a cut, the master of two nodes goes on and the standby waits',
    why: 'to the standby, a cut looks like the loss of the host',
    setting: pair,
    script(stage) {
      stage.cut('n1', 'n2');
      write(stage, 60_000);
      stage.writeThrough('n1');
      stage.expectDecided('no-tie-break', 'n2');
      stage.expectNotDecided('promoting');
    },
    without: without(
      'a standby needs a hand-over',
      'lease/tie-break',
      '.includes(handOverName(registry)) === true',
      ' !== undefined',
    ),
  },
  {
    name: 'I39 the standby takes over at once from a server that crashes',
    why: "the master's worker hands the tie-break over",
    setting: pair,
    script(stage) {
      const commit = stage.writeThrough('n1');
      crashesForGood(stage, 'n1');
      stage.untilMaster('n2', 3000);
      stage.expect('n2 has the commit', stage.has('n2', commit));
      stage.writeThrough('n2');
    },
  },
  {
    name: 'I39 a master that has handed over does not come back alone',
    why: 'the standby may have been promoted',
    setting: pair,
    script(stage) {
      stage.at('n2', 'promoting', () => stage.cut('n1', 'n2'));
      stage.server('n1').crash('kill -9');
      stage.untilMaster('n2');
      write(stage, 60_000);
      stage.powerOff('n1');
      stage.boot('n1');
      write(stage, 60_000);
      stage.expectNotDecided('promoting', 'n1');
    },
    without: without('only a degraded master comes back alone', 'lease/tie-break', 'isDegraded(ours) &&', ''),
  },
  {
    name: 'I39 a master that went on alone does not hand over, and comes back after a reboot',
    why: 'the standby lacks its commits, and does not know it',
    setting: pair,
    script(stage) {
      const commit = goesOnAlone(stage);
      crashesForGood(stage, 'n1');
      stage.resetStream('n2');
      stage.heal('n1');
      stage.neverMaster(['n2'], 60_000);
      stage.cut('n1', 'n2');
      stage.powerOff('n1');
      stage.server('n1').startFails = false;
      stage.boot('n1');
      stage.untilMaster('n1');
      stage.expectOn(commit, ['n1']);
    },
  },
  {
    name: 'I39 a master that crashes as it records that it is alone does not hand over',
    why: 'it comes back alone if the write has survived',
    setting: pair,
    script(stage) {
      onWrite(
        stage,
        'n1',
        ({ syncNeeded }) => syncNeeded === 0,
        () => {
          stage.cluster.world.after(0.01, () => {
            stage.server('n1').crash('kill -9');
            stage.heal('n1');
          });
          stage.at('n2', 'promoting', () => stage.cut('n1', 'n2'));
        },
      );
      stage.cut('n1', 'n2');
      stage.untilDecided('n1', 'server-retired');
      write(stage, 60_000);
    },
  },
  {
    name: 'I39 a master that reboots needs the other node',
    why: 'an operator may have promoted that node meanwhile',
    setting: pair,
    script(stage) {
      stage.powerOff('n1');
      stage.cut('n1', 'n2');
      stage.bootServerFirst('n1');
      stage.neverMaster(both, 90_000);
    },
  },
  {
    name: 'I39 with sync off, a master that is alone survives a restart of its worker',
    why: 'no cluster state records that it is alone',
    setting: { ...pair, settings: { autoSync: false } },
    script(stage) {
      stage.powerOff('n2');
      stage.run(60_000);
      restartWorker(stage);
      stage.run(60_000);
      stage.writeThrough('n1');
      stage.expectNotDecided('server-retired');
    },
  },
  {
    name: 'I39 a node that was removed while it was down never promotes itself',
    why: 'its cluster state still has two voters',
    setting: pair,
    script(stage) {
      stage.powerOff('n2');
      stage.cut('n1', 'n2');
      removeNode(stage, 'n2');
      stage.untilDecided('n1', 'voter-removed');
      stage.boot('n2');
      write(stage, 90_000);
      stage.expectNotDecided('promoting');
      stage.writeThrough('n1');
      stage.heal('n1');
      addBack(stage);
    },
  },
  {
    name: 'I39 the master has no tie-break until the other node knows that a third has left',
    why: 'those two are a majority of the old voters',
    setting: { ...pair, nodes: 3 },
    script(stage) {
      onWrite(
        stage,
        'n1',
        ({ voters }) => voters.length === 2,
        () => stage.isolate('n1'),
      );
      removeNode(stage, 'n3');
      stage.untilDecided('n1', 'voter-removed');
      write(stage, 90_000);
      stage.expectNotDecided('went-async', 'n1');
    },
  },
  {
    name: 'I40 the standby fences a silent master, and takes over',
    why: 'the master has not committed alone yet',
    setting: fenced,
    script(stage) {
      withPowerSwitches(stage);
      stage.cut('n1', 'n2');
      write(stage, 90_000);
      stage.expect('n2 is master', stage.isMaster('n2'));
      stage.expectNotDecided('went-async', 'n1');
    },
  },
  {
    name: 'I40 the standby fences a host whose worker died before its server',
    why: 'the last poll of that server shows no wait, because the worker publishes it',
    setting: fenced,
    script(stage) {
      withPowerSwitches(stage);
      stage.host('n1').killWorker();
      stage.run(5000);
      stage.powerOff('n1');
      stage.untilMaster('n2', 30_000);
      stage.boot('n1');
    },
  },
  {
    name: 'I40 the master waits for a slow power switch',
    why: 'its commits would be lost with it',
    setting: fenced,
    script(stage) {
      withPowerSwitches(stage);
      stage.host('n2').hookMs = 25_000;
      stage.cut('n1', 'n2');
      write(stage, 90_000);
      stage.expect('n2 is master', stage.isMaster('n2'));
    },
    without: without(
      'the master waits for fencing',
      'replication/sync-change',
      'fencingEndsAt(k, k.now) > k.now',
      'false',
    ),
  },
  {
    name: 'I40 a fencing_command that succeeds too late promotes nobody',
    why: 'the master has committed alone meanwhile',
    setting: fenced,
    script(stage) {
      withPowerSwitches(stage);
      stage.host('n2').hookMs = fencingWaitMs + 10_000;
      stage.cut('n1', 'n2');
      write(stage, 150_000);
      stage.expectNotDecided('promoting', 'n2');
      stage.untilMaster('n1');
    },
    without: without('fencing counts only in time', 'election/promotion', 'k.now < e.fencedBy', 'true'),
  },
  {
    name: 'I40 the standby is removed while it fences the master',
    why: 'as the only voter, the master would commit alone and come back beside the standby',
    setting: fenced,
    script(stage) {
      withPowerSwitches(stage);
      stage.host('n2').hookMs = 15_000;
      stage.cut('n1', 'n2');
      removeNode(stage, 'n2');
      write(stage, 120_000);
      stage.expect('n2 is master', stage.isMaster('n2'));
    },
    without: without(
      'a removal waits for fencing',
      'roles/master',
      'awaitsFencingBeforeChange(k, turn, m)',
      'false',
    ),
  },
  {
    name: 'I40 a broken power switch only delays the master',
    why: 'the master never runs the command, and the standby stops trying',
    setting: fenced,
    script(stage) {
      withPowerSwitches(stage);
      for (const host of stage.cluster.hosts) host.hookWorks = false;
      goesOnAlone(stage);
      stage.host('n2').hookWorks = true;
      write(stage, 60_000);
      stage.expect('n1 is still master', stage.isMaster('n1'));
      stage.expectNotDecided('command-failed', 'n1');
    },
  },
  {
    name: 'I40 a forced failover goes on although the power switch is dead',
    why: 'the switch often loses its power together with the host',
    setting: fenced,
    script(stage) {
      stage.host('n2').hookWorks = false;
      stage.powerOff('n1');
      stage.untilDecided('n2', 'no-tie-break');
      stage.server('n2').failoverRequest = true;
      stage.until('n2 takes writes', () => stage.decisions('master-ready', 'n2').length > 0);
      stage.server('n2').failoverRequest = null;
      stage.writeThrough('n2');
      stage.boot('n1');
      changeNodes(stage, (nodes) => [...nodes, stage.cluster.nodeEntry('n1', 9)], 'n2');
    },
  },
  {
    name: 'I40 commits go on when the standby returns during the wait',
    why: 'the wait is long, and needless by then',
    setting: fenced,
    script(stage) {
      stage.powerOff('n2');
      stage.untilDecided('n1', 'awaits-fencing');
      const commit = stage.write('n1');
      stage.boot('n2');
      stage.until('the commit is acknowledged', () => commit.acknowledged, fencingWaitMs / 2);
      stage.expectNotDecided('went-async');
    },
  },
];
