/**
 * A standby was asked to promote, and another node becomes master before it leaves recovery. PostgreSQL first
 * replays all received WAL, so the standby may show that master's cluster state while its own promotion is
 * still pending (I19, I21).
 */

import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { masterOutlivesRequest, removeNode, writesOn } from '../steps/cluster.js';
import { trustsAtOnce } from './slow-promotion-requests.js';

interface Course {
  /** Runs while n2 waits. */
  readonly meanwhile?: () => void;
  /** Runs when n2 shows the new cluster state. */
  readonly afterwards?: () => void;
  readonly bytesEach20Ms: number;
  readonly againWorker: boolean;
}

/** n2 is asked to promote, and then receives the WAL of the old master, which has stayed master. */
function outlived(stage: Stage, { meanwhile, afterwards, bytesEach20Ms, againWorker }: Course): void {
  const { server } = stage.host('n2');
  stage.run(20_000);
  const { replays, isNew } = masterOutlivesRequest(stage);
  if (!againWorker) stage.host('n2').guard.die();
  writesOn(stage, ['n1'], 1000);
  meanwhile?.();
  writesOn(stage, ['n1'], 3000);
  replays(bytesEach20Ms);
  writesOn(stage, ['n1'], 20_000, () => isNew('n2'));
  stage.expect('n2 shows the new cluster state in recovery', isNew('n2') && server.inRecovery);
  if (againWorker) {
    stage.host('n2').startWorker();
    writesOn(stage, ['n1'], 5000);
  }
  afterwards?.();
  writesOn(stage, ['n1'], 20_000, () => server.writable);
  const commit = stage.write('n2');
  writesOn(stage, ['n1', 'n2'], 10_000);
  // With sync off, the checkers excuse a server that has neither worker nor guard.
  stage.expect('n2 acknowledges nothing', !commit.acknowledged);
  if (!againWorker) stage.host('n2').startWorker();
  stage.run(30_000);
}

const setting = {
  nodes: 5,
  names: 'ANY 1 (n3, n4)',
  onlyOnMaster: true,
  neverMaster: ['n3', 'n4', 'n5'],
} as const;

export const overtakenPromotionRequests: readonly Scenario[] = [
  {
    name: "I19 a standby that was asked to promote replays the next master's cluster state, and is removed",
    why: 'that cluster state suggests that no promotion is pending, so the guard would stand down and the commit hold be lifted',
    setting,
    script(stage) {
      outlived(stage, {
        afterwards: () => removeNode(stage, 'n2', 'n1'),
        bytesEach20Ms: 50,
        againWorker: true,
      });
    },
    without: {
      rule: 'no cluster state of another master takes a promise back',
      replacements: [
        ...one(
          'core/history/ranking.js',
          'registry?.promotions.some(({ epoch }) => epoch === told.epoch) !== true',
          'told.epoch > (registry?.epoch ?? 0)',
        ),
        ...trustsAtOnce,
      ],
      shows: /^S[12]: /,
    },
  },
  {
    name: "I21 a standby that was asked to promote replays the next master's cluster state, and sync is switched off",
    why: 'that cluster state suggests that no promotion is pending, so the guard would stand down and the commit hold be lifted',
    setting,
    script(stage) {
      outlived(stage, {
        meanwhile: () => stage.configureStandbyNames(''),
        bytesEach20Ms: 50,
        againWorker: true,
      });
    },
    without: {
      rule: 'a new ballot still records every pending promotion',
      replacements: [
        ...one(
          'core/history/ranking.js',
          'toCome = observation.inRecovery ? promised(observation) : []',
          'toCome = []',
        ),
        ...trustsAtOnce,
      ],
      shows: /^S[12]: /,
    },
  },
  {
    name: 'I19 sync is switched off while a standby that was asked to promote has no worker',
    why: 'its guard is gone too, and the master would lift the commit hold as on any standby',
    setting,
    script(stage) {
      outlived(stage, {
        meanwhile: () => stage.configureStandbyNames(''),
        bytesEach20Ms: 80,
        againWorker: false,
      });
    },
    without: {
      rule: 'a standby that was asked to promote keeps the commit hold even with sync off',
      replacements: one('core/roles/reconcile-standbys.js', ' || isAskedToPromote(observation)', ''),
      shows: /n2 acknowledges nothing/,
    },
  },
];
