/** max_failover_lag: with sync off, a standby that lacks too much WAL waits for the master or an operator. */

import { one, type Scenario, type Without } from '../scenario.js';
import type { Setting } from '../setting.js';
import type { Stage } from '../stage.js';
import { insistOnSwitchover } from '../steps/cluster.js';
import { stallDisk } from '../steps/streams.js';

const limit = 1_000_000;
const setting: Setting = { nodes: 3, names: '', settings: { maxFailoverLagBytes: limit } };
const file = 'core/election/failover-lag.js';

function without(rule: string, find: string, replace: string): Without {
  return { rule, replacements: one(file, find, replace), shows: /becomes master/ };
}

/** The standbys flush nothing of what n1 writes next. The returned function ends that. */
function writeAlone(stage: Stage, standbys: readonly string[], bytes: number): () => void {
  const ends = standbys.map((name) => stallDisk(stage.server(name)));
  stage.server('n1').append(bytes);
  return () => {
    for (const end of ends) end();
  };
}

/** n1 writes that much alone, runs for one more heartbeat, and is lost. */
function loseMasterAhead(stage: Stage, standbys: readonly string[], bytes: number): void {
  const endStall = writeAlone(stage, standbys, bytes);
  stage.run(6000);
  stage.powerOff('n1');
  stage.run(100);
  endStall();
}

export const failoverLag: readonly Scenario[] = [
  {
    name: 'standbys beyond max_failover_lag wait, and the master that returns loses nothing',
    why: 'with sync off, no count of members applies',
    setting,
    script(stage) {
      loseMasterAhead(stage, ['n2', 'n3'], 2 * limit);
      const { end } = stage.server('n1');
      stage.neverMaster(['n2', 'n3'], 90_000);
      stage.expectDecided('election-lagging');
      stage.boot('n1');
      const master = stage.untilAnyMaster(['n1', 'n2', 'n3']);
      stage.expect('the new master has all WAL', stage.server(master).end >= end);
    },
    without: without('a candidate checks its lag', 'bytes !== null && bytes <= limit', 'true'),
  },
  {
    name: 'a restart of the workers does not lift max_failover_lag, and an operator does',
    why: "the master's position is only in the memory of the workers",
    setting,
    script(stage) {
      loseMasterAhead(stage, ['n2', 'n3'], 2 * limit);
      for (const name of ['n2', 'n3']) {
        stage.host(name).killWorker();
        stage.host(name).startWorker();
      }
      stage.neverMaster(['n2', 'n3'], 120_000);
      stage.server('n3').failoverRequest = false;
      stage.untilMaster('n3');
      stage.server('n3').failoverRequest = null;
    },
    without: without('an unknown lag is too large', 'bytes !== null && bytes', 'bytes === null || bytes'),
  },
  {
    name: 'a worker that hung does not trust the position that it knew before',
    why: 'the master wrote far more meanwhile',
    setting,
    script(stage) {
      for (const name of ['n2', 'n3']) stage.host(name).stallWorker();
      stage.run(20_000);
      loseMasterAhead(stage, ['n2', 'n3'], 2 * limit);
      // The WAL receivers give up, and so show no later message of the master.
      stage.run(70_000);
      for (const name of ['n2', 'n3']) stage.host(name).resumeWorker();
      stage.neverMaster(['n2', 'n3'], 90_000);
    },
    without: without('a position from before a hang is unknown', ' || known.at < awakeSince', ''),
  },
  {
    name: 'a worker that was cut off from the master does not trust the position that it knew before',
    why: 'the other standby knows that it is too far behind, and this one would take its place',
    setting,
    script(stage) {
      stage.cut('n1', 'n2');
      stage.writeAll();
      stage.run(60_000);
      stage.cluster.stopWriters();
      loseMasterAhead(stage, ['n3'], 2 * limit);
      stage.neverMaster(['n2', 'n3'], 90_000);
    },
    without: without(
      'a position is outdated once the master is heard T later',
      'k.masterPosition = null',
      '',
    ),
  },
  {
    name: 'one standby within max_failover_lag is enough, even if its worker has just restarted',
    why: 'the other candidate knows the position, and streams the difference from that standby',
    setting,
    script(stage) {
      loseMasterAhead(stage, ['n2'], 2 * limit);
      stage.host('n3').killWorker();
      stage.host('n3').startWorker();
      const { end } = stage.server('n1');
      const master = stage.untilAnyMaster(['n2', 'n3']);
      stage.expect('the new master has all WAL', stage.server(master).end >= end);
    },
  },
  {
    name: 'a lag within max_failover_lag delays no failover and no switchover',
    why: 'the limit must not cause an outage',
    setting,
    script(stage) {
      insistOnSwitchover(stage, 'n2');
      stage.untilMaster('n2');
      stage.run(30_000);
      stage.powerOff('n2');
      stage.untilAnyMaster(['n1', 'n3']);
      stage.expectNotDecided('election-lagging');
    },
  },
];
