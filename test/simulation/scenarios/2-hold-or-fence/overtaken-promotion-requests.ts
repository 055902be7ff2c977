/**
 * A standby was asked to promote, and somebody else is master before it has left recovery. PostgreSQL replays all it has received first, so the row
 * of that master may show there while the promotion is still to come (I19, I21).
 */

import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { masterOutlivesRequest, removeNode, writesOn } from '../steps/cluster.js';
import { trustsAtOnce } from './slow-promotion-requests.js';

interface Course {
  /** While n2 waits. */
  readonly meanwhile?: () => void;
  /** When the new row shows on n2. */
  readonly afterwards?: () => void;
  readonly bytesEach20Ms: number;
  readonly againWorker: boolean;
}

/** n2 gets the WAL of a master that outlived its request. */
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
  stage.expect('n2 shows the new row in recovery', isNew('n2') && server.inRecovery);
  if (againWorker) {
    stage.host('n2').startWorker();
    writesOn(stage, ['n1'], 5000);
  }
  afterwards?.();
  writesOn(stage, ['n1'], 20_000, () => server.writable);
  const commit = stage.write('n2');
  writesOn(stage, ['n1', 'n2'], 10_000);
  // With sync off the checkers excuse a server that has neither worker nor guard.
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
    name: 'I19 who was asked to promote has the row of the next master, and is removed',
    why: 'the promotion seemed to be over by that row: its guard stood down, and its hold was taken away',
    setting,
    play(stage) {
      outlived(stage, {
        afterwards: () => removeNode(stage, 'n2', 'n1'),
        bytesEach20Ms: 50,
        againWorker: true,
      });
    },
    without: {
      rule: 'no row of another master takes a promise back',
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
    name: 'I21 who was asked to promote has the row of the next master, and sync is switched off',
    why: 'the same, without a removal',
    setting,
    play(stage) {
      outlived(stage, {
        meanwhile: () => stage.configureStandbyNames(''),
        bytesEach20Ms: 50,
        againWorker: true,
      });
    },
    without: {
      rule: 'a new ballot goes on to tell of every promotion that may come',
      replacements: [
        ...one('core/history/ranking.js', 'toCome = obs.inRecovery ? promised(obs) : []', 'toCome = []'),
        ...trustsAtOnce,
      ],
      shows: /^S[12]: /,
    },
  },
  {
    name: 'I19 the same, and its worker stays away',
    why: 'its guard is gone as well, and the master took the hold away as from any standby',
    setting,
    play(stage) {
      outlived(stage, {
        meanwhile: () => stage.configureStandbyNames(''),
        bytesEach20Ms: 80,
        againWorker: false,
      });
    },
    without: {
      rule: 'who was asked to promote rests under hold with sync off, too',
      replacements: one('core/roles/reconcile-standbys.js', ' || isAskedToPromote(obs)', ''),
      shows: /n2 acknowledges nothing/,
    },
  },
];
