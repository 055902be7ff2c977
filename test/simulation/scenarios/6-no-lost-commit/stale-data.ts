/** I36: a node that began a rewind or copy is not promoted on its old data. */

import { replicationConninfo } from '../../../../src/core/detection/replication-host.js';
import { one, type Scenario, type Without } from '../scenario.js';
import type { Setting } from '../setting.js';
import type { Stage } from '../stage.js';

const pair: Setting = { nodes: 2, names: 'ANY 1 (*)', settings: { quorum: 'survivor' } };

function without(rule: string, find: string): Without {
  return { rule, replacements: one('core/history/stale-data.js', find, 'true'), shows: /becomes master/ };
}

/** n2 begins a copy of n1 that takes `copyMs`. */
function rebuild(stage: Stage, copyMs: number): void {
  const { epoch, nodes } = stage.row('n1');
  const host = stage.host('n2');
  host.copyMs = copyMs;
  host.run(() =>
    host.worker?.rebuild({
      master: 'n1',
      epoch,
      source: nodes.filter(({ name }) => name === 'n1').map(replicationConninfo)[0] ?? '',
      mode: 'copy-asked',
      follow: stage.server('n2').configuration.primaryConninfo,
      mayEmpty: false,
    }),
  );
  stage.untilDecided('n2', 'rejoin-started');
}

/** Returns a commit that n1 acknowledged during the copy. */
function loseMasterDuringCopy(stage: Stage) {
  rebuild(stage, 90_000);
  stage.run(45_000);
  const commit = stage.writeThrough('n1');
  stage.powerOff('n1');
  stage.untilDecided('n2', 'rejoin-failed');
  return commit;
}

export const staleData: readonly Scenario[] = [
  {
    name: 'one of two nodes is not promoted after a failed copy, also after a reboot',
    why: 'its old cluster state still says that it has every commit',
    setting: pair,
    script(stage) {
      const commit = loseMasterDuringCopy(stage);
      stage.neverMaster(['n2'], 90_000);
      stage.expectDecided('election-stale');
      stage.powerOff('n2');
      stage.boot('n2');
      stage.server('n2').failoverRequest = false;
      stage.neverMaster(['n2'], 120_000);
      stage.server('n2').failoverRequest = null;
      stage.boot('n1');
      stage.expect('the new master has the commit', stage.has(stage.untilAnyMaster(['n1', 'n2']), commit));
    },
    without: without('stale data need a real majority', '2 * voters > registry.voters.length'),
  },
  {
    name: 'with sync off, two stale nodes wait for the master or an operator',
    why: 'they are a majority, but neither can show what the other lacks',
    setting: { nodes: 3, names: '' },
    script(stage) {
      loseMasterDuringCopy(stage);
      // An earlier rejoin of n3 has failed too.
      stage.host('n3').killWorker();
      stage.server('n3').isStale = true;
      stage.host('n3').startWorker();
      stage.neverMaster(['n2', 'n3'], 120_000);
      stage.server('n2').failoverRequest = false;
      stage.untilMaster('n2');
      stage.server('n2').failoverRequest = null;
    },
    without: without('stale data need a current node', 'registry.syncWished > 0 || hasCurrentNode'),
  },
  {
    name: 'one of two nodes is promoted once it has caught up after its copy',
    why: 'the mark must not outlast the repair',
    setting: pair,
    script(stage) {
      rebuild(stage, 60_000);
      stage.untilDecided('n2', 'rejoined');
      stage.run(30_000);
      const commit = stage.writeThrough('n1');
      stage.powerOff('n1');
      stage.untilMaster('n2');
      stage.expectOn(commit, ['n1', 'n2']);
    },
  },
  ...['ANY 1 (*)', ''].map(
    (names): Scenario => ({
      name: `a stale node catches up from a third one, and is promoted, with sync ${names ? 'on' : 'off'}`,
      why: 'it is the only node that may lead, so the rule would cause an outage',
      setting: { nodes: 3, names, neverMaster: ['n3'] },
      script(stage) {
        loseMasterDuringCopy(stage);
        const { end } = stage.server('n3');
        stage.untilMaster('n2');
        stage.expect('n2 has all WAL of n3', stage.server('n2').end >= end);
      },
    }),
  ),
];
