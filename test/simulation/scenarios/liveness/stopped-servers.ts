/**
 * Operators stop servers, with or without maintenance mode, and another host is then lost (I11, I20, I25,
 * I28).
 */

import { withMaintenance } from '../../model/planned-work.js';
import { one, type Scenario, seeds } from '../scenario.js';
import type { Stage } from '../stage.js';
import { askSwitchover, mustServe, writesOn } from '../steps/cluster.js';
import { withoutGuard } from '../steps/guards.js';

function maintain(stage: Stage, name: string): void {
  const row = stage.row('n1');
  stage.server('n1').writeRow({ ...withMaintenance(row, name, true), version: row.version + 1 });
  stage.host('n1').hint();
}

export const stoppedServers: readonly Scenario[] = [
  {
    name: 'I20 sync off: a master without a guard is cut off, and an operator restarts its server during its lease',
    why: 'another node is elected T after the cut, but the worker would fence the server only T after the stop',
    setting: { nodes: 3, names: '' },
    script(stage) {
      stage.writeAll();
      withoutGuard(stage.host('n1'));
      stage.isolate('n1');
      stage.run(6000);
      stage.server('n1').stop(() => undefined);
      const master = stage.untilAnyMaster(['n2', 'n3']);
      stage.run(1000);
      stage.server('n1').start();
      writesOn(stage, ['n1', master], 5000, undefined, 5);
      stage.heal('n1');
    },
    without: {
      rule: 'a stopped master is fenced when its lease is over',
      replacements: one(
        'core/own-server/own-server.js',
        "role.server === 'unknown' || role.server === 'stopped-clean'",
        "role.server === 'unknown'",
      ),
      shows: /^S1: /,
    },
  },
  {
    name: 'I25 a standby in maintenance is stopped, and a moment later the master is lost',
    why: 'the other nodes would wait for it until the maintenance is over',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3, n4, n5)' },
    script(stage) {
      stage.run(5000);
      maintain(stage, 'n2');
      stage.run(20_000);
      stage.server('n2').stop(() => undefined);
      stage.run(5000);
      stage.powerOff('n1');
      mustServe(stage, 60_000);
    },
    without: {
      rule: 'a standby that is stopped for maintenance leaves R at once',
      replacements: one(
        'core/replication/master-sync.js',
        'isTakenDown(k, registry, observation, name) ||',
        'false ||',
      ),
      shows: /^L1: /,
    },
  },
  {
    name: 'I25 the only synchronous standby runs in maintenance, and the master is lost just as its stream is reset',
    why: 'commits would go on without it at once, and every node would wait for the master',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2)' },
    script(stage) {
      stage.run(5000);
      maintain(stage, 'n2');
      stage.run(20_000);
      stage.forgetDecisions();
      const isAsync = () => stage.decisions('went-async', 'n1').length > 0;
      for (let i = 0; i < 30 && !isAsync(); i++) {
        stage.resetStream('n2');
        for (let ms = 0; ms < 700 && !isAsync(); ms += 10) stage.run(10);
      }
      stage.powerOff('n1');
      mustServe(stage, 60_000);
    },
    without: {
      rule: 'a node whose server answers does not count as stopped',
      replacements: one('core/replication/taken-down.js', "if (link?.session === 'open')", 'if (false)'),
      shows: /^L1: /,
    },
  },
  {
    name: 'I25 a node is promoted despite its maintenance, and crashes before the maintenance has ended',
    why: 'only that node has every commit, and only a master can end the maintenance',
    knownGap: {
      heading: 'A master in maintenance does not stand again',
      seeds,
      shows: /^L1: no writes .* n2 standby .* maintenance/,
    },
    setting: { nodes: 2, witnesses: 1, names: 'ANY 1 (n1, n2)' },
    script(stage) {
      maintain(stage, 'n2');
      stage.run(5000);
      stage.powerOff('n1');
      stage.server('n2').failoverRequest = false;
      stage.untilMaster('n2');
      stage.server('n2').failoverRequest = null;
      stage.writeThrough('n2');
      stage.server('n2').crash('the postmaster');
      stage.boot('n1');
      stage.neverMaster(['n1', 'n2'], 60_000);
    },
  },
  {
    name: 'I28 the new master of two nodes is lost some seconds after a switchover',
    why: 'until the old master streams, the cluster is degraded and that node may not take over',
    setting: { nodes: 2, witnesses: 1, names: 'ANY 1 (n1, n2)' },
    script(stage) {
      stage.server('n1').readsWalMs = 0;
      stage.run(5000);
      askSwitchover(stage, 'n2');
      stage.untilDecided('n2', 'master-ready');
      // The time to start and rewind the server is random. The test is that the worker loses no time in
      // between.
      stage.until('n1 is up as a standby', () => stage.server('n1').life === 'up');
      stage.run(500);
      if (stage.decisions('rejoin-started', 'n1').length > 0) stage.untilDecided('n1', 'rejoined');
      stage.run(2500);
      stage.powerOff('n2');
      mustServe(stage, 60_000);
    },
    without: {
      rule: 'the old master polls for the cluster state of the new one',
      replacements: one('core/roles/standby.js', 'observe(k, turn, successor, successorPollMs)', 'undefined'),
      shows: /^L1: /,
    },
  },
];
