/** A second fault strikes before the cluster has recovered, and writes must still resume soon (L1, L4, I17). */
import { failoverTimeMs } from '../../../../src/core/model/types.js';
import { one, type Scenario } from '../scenario.js';
import { neverLeads, type Setting } from '../setting.js';
import type { Stage } from '../stage.js';
import { crashesForGood, mustServe, restartWorker, workerStartsServer } from '../steps/cluster.js';
import { takesNoStandby } from '../steps/streams.js';

const setting: Setting = { nodes: 3, names: 'ANY 1 (n1, n2, n3)' };

/** n1 loses power with WAL that no other node has, and n2 takes over. */
function losesPowerWithWal(stage: Stage): void {
  stage.isolate('n1');
  for (let i = 0; i < 20; i++) stage.write('n1');
  stage.run(50);
  stage.powerOff('n1');
  stage.heal('n1');
  stage.untilMaster('n2');
  stage.writeThrough('n2');
  stage.run(5000);
}

/** Expects a write within T + the rejoin of `name` + lease_ttl + 2 s from now. */
function expectWritesAfterRejoin(stage: Stage, name: string): void {
  const { settings } = stage.host(name);
  const since = stage.now;
  stage.forgetDecisions();
  stage.run(100);
  mustServe(stage, 120_000);
  const rejoinMs = Number(stage.expectDecided('rejoined', name).details['tookMs']);
  const timeoutMs = failoverTimeMs(settings) + rejoinMs + settings.leaseTtlMs + 2000;
  const tookMs = Math.round(stage.now - since);
  stage.expect(`writes resume within ${timeoutMs} ms, not ${tookMs} ms`, tookMs <= timeoutMs);
}

const waitsForSilentVoter = {
  rule: 'a rejoin does not wait for a voter that has been silent for T',
  replacements: one('core/roles/rejoin-order.js', 'Math.min(since, lastAlive)', 'since'),
  shows: /writes resume within/,
};

export const secondFaults: readonly Scenario[] = [
  {
    name: 'L1 a former master boots with WAL that nobody has, and its successor loses power',
    why: 'the third node commits nothing until the former master is rewound',
    setting,
    script(stage) {
      losesPowerWithWal(stage);
      stage.bootServerFirst('n1');
      stage.powerOff('n2');
      expectWritesAfterRejoin(stage, 'n1');
    },
    without: waitsForSilentVoter,
  },
  {
    name: 'L1 a former master boots with WAL that nobody has, and the server of its successor cannot start',
    why: 'a voter that refuses connections is as absent as a silent one',
    setting,
    script(stage) {
      losesPowerWithWal(stage);
      stage.bootServerFirst('n1');
      stage.run(300);
      crashesForGood(stage, 'n2');
      expectWritesAfterRejoin(stage, 'n1');
    },
  },
  {
    name: 'L1 a standby that was promoted by hand returns as the master loses power',
    why: 'the third node commits nothing until that standby is copied',
    setting,
    script(stage) {
      stage.host('n3').killWorker();
      stage.isolate('n3');
      stage.server('n3').recovery.requestPromotion();
      stage.until('n3 is promoted', () => stage.server('n3').writable);
      stage.run(20_000);
      stage.writeThrough('n1');
      stage.powerOff('n1');
      stage.heal('n3');
      stage.host('n3').startWorker();
      expectWritesAfterRejoin(stage, 'n3');
    },
    without: waitsForSilentVoter,
  },
  {
    name: 'I17 the source dies while its only standby is rewound',
    why: 'the half-rewound server cannot start, so the two other nodes must elect a master with every commit',
    setting,
    script(stage) {
      losesPowerWithWal(stage);
      const commit = stage.writeThrough('n2');
      stage.boot('n1');
      stage.powerOff('n2');
      stage.until('n1 is half rewound', () => stage.server('n1').broken);
      stage.powerOff('n3');
      stage.run(30_000);
      stage.boot('n2');
      stage.neverMaster(['n1', 'n2'], 60_000);
      stage.boot('n3');
      mustServe(stage, 60_000);
      stage.until('n1 is whole', () => !stage.server('n1').broken, 180_000);
      stage.expectOn(commit, ['n1', 'n2', 'n3']);
    },
  },
  {
    name: 'L4 the source of a rewind loses power, and a master appears much later',
    why: 'a new worker knows no cluster state, and looks for a master only when it tries to start the server',
    setting,
    script(stage) {
      losesPowerWithWal(stage);
      stage.boot('n1');
      stage.powerOff('n2');
      stage.until('n1 is half rewound', () => stage.server('n1').broken);
      stage.powerOff('n3');
      restartWorker(stage);
      stage.run(150_000);
      stage.untilDecision('n1', 'server-start-failed');
      stage.host('n1').copyMs = 1000;
      stage.boot('n2', 'n3');
      stage.untilAnyMaster(['n2', 'n3']);
      stage.run(5000);
      stage.expect('n1 is whole', !stage.server('n1').broken);
    },
    without: {
      rule: 'an unfinished rejoin is repeated as soon as there is a master',
      replacements: one('core/own-server/own-server.js', 'event.lacksSource === true', 'false'),
      shows: /n1 is whole/,
    },
  },
  {
    name: 'S2 a new master has waited for the rejoin of its only standby',
    why: 'its epoch has no member of R, so its first commits would be on no standby',
    setting,
    script(stage) {
      losesPowerWithWal(stage);
      stage.bootServerFirst('n1');
      stage.powerOff('n2');
      stage.untilDecision('n3', 'promoted');
      const commit = stage.write('n3');
      stage.until('the commit is acknowledged', () => commit.acknowledged);
      stage.expect('commits wait for a standby', stage.row('n3').syncNeeded === 1);
    },
    without: {
      rule: 'commits wait for a streaming standby to join R',
      replacements: one('core/election/new-epoch.js', 'streaming !== undefined', 'false'),
      shows: /commits wait for a standby/,
    },
  },
  {
    name: 'L4 the master loses power for a moment, and its standbys keep their dead connections',
    why: 'a claim that keeps its epoch re-points nobody, so commits would wait until those connections time out',
    setting: { ...setting, settings: { leaseTtlMs: 4000 } },
    script(stage) {
      stage.writeThrough('n1');
      stage.powerOff('n1');
      stage.run(1000);
      stage.bootServerFirst('n1');
      mustServe(stage, 6000);
    },
    without: {
      rule: 'a claim takes a new epoch if its standbys wait on dead connections',
      replacements: one('core/election/repoint.js', '!waitsOnDeadStreams(k)', 'true'),
      shows: /^L1: /,
    },
  },
  {
    name: "L4 the master is lost while the standbys' workers restart",
    why: 'they have never seen that master, but their servers show that the cluster is not booting',
    setting,
    script(stage) {
      stage.run(30_000);
      for (const name of ['n2', 'n3']) stage.host(name).killWorker();
      stage.powerOff('n1');
      for (const name of ['n2', 'n3']) stage.host(name).startWorker();
      mustServe(stage, failoverTimeMs(stage.host('n2').settings) + 2000);
    },
    without: {
      rule: 'startup_grace counts from the start of the node that has been up longest',
      replacements: one('core/detection/suspicion.js', 'if (mayLead)', 'if (false)'),
      shows: /^L1: /,
    },
  },
  {
    name: 'L2 the master boots 20 s after its standby, and the third node has priority 0',
    why: 'that node has been up for long, but would never have replaced the master',
    setting,
    script(stage) {
      neverLeads(stage.host('n3'));
      stage.server('n3').reload();
      stage.run(40_000);
      stage.powerOff('n1', 'n2');
      stage.run(5000);
      stage.boot('n2');
      stage.neverMaster(['n2', 'n3'], 20_000);
      stage.boot('n1');
      stage.untilMaster('n1');
    },
    without: {
      rule: 'only a node that may lead ends startup_grace',
      replacements: one('core/detection/suspicion.js', 'if (mayLead)', 'if (true)'),
      shows: /should not be/,
    },
  },
  {
    name: 'L4 a fenced node follows the new master only after that master has freed its votes',
    why: 'the master would leave the vote to the node for a rewind, while the node waits to be unfenced',
    setting,
    script(stage) {
      stage.powerOff('n1');
      stage.untilMaster('n2');
      stage.writeThrough('n2');
      stage.powerOff('n2');
      workerStartsServer(stage, 'n1');
      const takesStandbys = takesNoStandby(stage.server('n3'));
      stage.at('n3', 'promoted', () => stage.host('n1').stallWorker());
      stage.untilDecision('n3', 'promoted');
      stage.run(100);
      stage.expectDecided('election-aborted', 'n3');
      takesStandbys();
      stage.until('n1 has the promotion', () => stage.row('n1').master === 'n3');
      stage.host('n1').resumeWorker();
      mustServe(stage, 10_000);
    },
    without: {
      rule: 'a claim asks for the vote of a fenced node that follows it',
      replacements: one('core/election/voting.js', 'if (hasPromotion &&', 'if (false &&'),
      shows: /^L1: /,
    },
  },
];
