/**
 * Sync off: a paused master restarts beside its successor, and its worker does not notice the restart (I29).
 */

import { barmanStreams } from '../5-joint-configuration/changed-settings.js';
import type { Scenario } from '../scenario.js';
import { one } from '../scenario.js';
import type { Stage } from '../stage.js';
import { writesOn } from '../steps/cluster.js';
import { anySession, pausedAndAlone, servesAfterCut, withoutEnd } from '../steps/pauses.js';

/** An operator rightly declares n1 down, and withdraws that before n1 restarts. */
export function isReplaced(stage: Stage, afterMs = 8000): void {
  stage.run(afterMs);
  stage.server('n2').overruled = stage.row('n2').version;
  stage.untilMaster('n2', 30_000);
  stage.server('n2').overruled = null;
  stage.writeThrough('n2');
}

/**
 * n1 starts and refuses its worker, as when clients take every connection or a password has changed. Clients
 * write only long after the start.
 */
export function startsAndRefusesWorker(stage: Stage): void {
  const n1 = stage.server('n1');
  const accept = n1.accept.bind(n1);
  n1.accept = (connection, kind, database, answer) =>
    kind === 'client' || n1.life !== 'up' ? accept(connection, kind, database, answer) : answer('speaks');
  n1.start();
  stage.run(60_000);
  writesOn(stage, ['n2', 'n1'], 5000);
  n1.accept = accept;
}

/** n1 is stopped, replaced and restarted while its worker hangs. */
export function isReplacedUnseen(stage: Stage): void {
  stage.host('n1').stallWorker();
  stage.run(5000);
  stage.server('n1').stop(() => undefined);
  isReplaced(stage);
  stage.server('n1').start();
  stage.run(5000);
  stage.host('n1').resumeWorker();
  stage.run(60_000);
  writesOn(stage, ['n2', 'n1'], 5000);
}

/** n1 was fenced and comes up read-only. An operator removes standby.signal and starts it again. */
function isStartedTwice(stage: Stage): void {
  const n1 = stage.server('n1');
  n1.stop(() => undefined);
  isReplaced(stage, 30_000);
  n1.start();
  stage.run(20_000);
  stage.expect('n1 is a standby', n1.life === 'up' && n1.inRecovery);
  n1.stop(() => undefined);
  stage.until('n1 is down', () => n1.life === 'down');
  n1.standbySignal = false;
  n1.start();
  stage.until('n1 is up', () => n1.life === 'up');
}

export const unnoticedRestartsInPause: readonly Scenario[] = [
  {
    name: 'I29 a paused master is stopped, replaced and restarted, and refuses its worker',
    why: 'a server that runs and does not answer is left alone in a pause, and the guard stands down again',
    setting: { nodes: 3, names: '', neverMaster: ['n3'] },
    script(stage) {
      pausedAndAlone(stage);
      stage.server('n1').stop(() => undefined);
      isReplaced(stage);
      startsAndRefusesWorker(stage);
    },
    without: withoutEnd,
  },
  {
    name: 'I29 a paused master crashes, is replaced and restarted, and refuses its worker',
    why: 'the server never counts as stopped',
    setting: { nodes: 3, names: '', neverMaster: ['n3'] },
    script(stage) {
      pausedAndAlone(stage);
      stage.server('n1').crash('kill -9');
      isReplaced(stage);
      startsAndRefusesWorker(stage);
    },
    without: withoutEnd,
  },
  {
    name: 'I29 a paused master is stopped, replaced and restarted while its worker hangs',
    why: 'the worker ends its old session because the vote has expired, and would go on as master in a new one',
    setting: { nodes: 3, names: '', neverMaster: ['n3'] },
    script(stage) {
      pausedAndAlone(stage);
      isReplacedUnseen(stage);
    },
    without: {
      ...anySession,
      // A session that is kept for its poll would report the restart. One that has sent a write is not kept.
      replacements: [
        ...anySession.replacements,
        ...one('core/lease/lease.js', 'if (outlastsVote(k, link))', 'if (false)'),
      ],
    },
  },
  {
    name: 'I29 a paused master is replaced, comes up as a standby, and is made writable by hand while its checkpointer is busy',
    why: 'its claim ends as a paused master, without a guard and without a proof of the hold',
    setting: { nodes: 3, names: '', neverMaster: ['n3'] },
    script(stage) {
      pausedAndAlone(stage);
      isStartedTwice(stage);
      stage.server('n1').checkpointerBusyUntil = stage.now + 90_000;
      stage.run(60_000);
      writesOn(stage, ['n2', 'n1'], 5000);
    },
    without: anySession,
  },
  {
    name: 'I29 a paused master with an external synchronous receiver is replaced, comes up as a standby, and is made writable by hand',
    why: 'no hold is set at all',
    setting: { nodes: 6, names: '', neverMaster: ['n3', 'n4', 'n5'] },
    script(stage) {
      barmanStreams(stage);
      stage.configureStandbyNames('barman');
      stage.run(30_000);
      pausedAndAlone(stage, 'n6');
      // That receiver is cut off with n1.
      stage.server('n2').alterSystem({ userNames: '' });
      stage.server('n2').reload();
      isStartedTwice(stage);
      stage.run(60_000);
      writesOn(stage, ['n2', 'n1'], 5000);
      stage.configureStandbyNames('');
    },
    without: anySession,
  },
  {
    name: 'I25 a paused master that is cut off restarts twice',
    why: 'the second stop meets a claim under a proven hold, and no pause that counts',
    setting: { nodes: 3, names: '' },
    script(stage) {
      const n1 = stage.server('n1');
      pausedAndAlone(stage);
      for (let i = 0; i < 2; i++) {
        n1.stop(() => n1.start());
        stage.run(60_000);
      }
      servesAfterCut(stage);
    },
  },
  {
    name: "I25 a paused master that is cut off loses its worker's session twice",
    why: 'its server was never down',
    setting: { nodes: 3, names: '' },
    script(stage) {
      pausedAndAlone(stage);
      for (let i = 0; i < 2; i++) {
        stage.endSessionOn('n1', 'n1');
        stage.run(60_000);
      }
      servesAfterCut(stage);
    },
  },
];
