/** Sync off: a paused master is started anew beside its successor, and its worker does not take that for a start (I29). */

import { barmanStreams } from '../5-joint-configuration/changed-settings.js';
import type { Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { writesOn } from '../steps/cluster.js';
import { anySession, pausedAndAlone, servesAfterCut, withoutEnd } from '../steps/pauses.js';

/** By a word that is true, and is taken back before n1 is started again. */
export function isReplaced(stage: Stage, afterMs = 8000): void {
  stage.run(afterMs);
  stage.server('n2').overruled = stage.row('n2').version;
  stage.untilMaster('n2', 30_000);
  stage.server('n2').overruled = null;
  stage.writeThrough('n2');
}

/** Clients have taken every connection, or a password was changed. They write only long after the start. */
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

/** Stopped, replaced and started again while its worker stands still. */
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

/** It was marked, and comes up read-only: its people take the signal away, and start it once more. */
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
    name: 'I29 a paused master is stopped, replaced, started again, and lets its worker not in',
    why: 'a server that runs and does not answer is left alone in a pause, and the guard stands down again',
    setting: { nodes: 3, names: '', neverMaster: ['n3'] },
    play(stage) {
      pausedAndAlone(stage);
      stage.server('n1').stop(() => undefined);
      isReplaced(stage);
      startsAndRefusesWorker(stage);
    },
    without: withoutEnd,
  },
  {
    name: 'I29 the same after a crash',
    why: 'it never passes for stopped',
    setting: { nodes: 3, names: '', neverMaster: ['n3'] },
    play(stage) {
      pausedAndAlone(stage);
      stage.server('n1').crash('kill -9');
      isReplaced(stage);
      startsAndRefusesWorker(stage);
    },
    without: withoutEnd,
  },
  {
    name: 'I29 a paused master is stopped, replaced and started again while its worker stands still',
    why: 'the worker ends its old session itself, for the vote that has run out, and goes on as the master in a new one',
    setting: { nodes: 3, names: '', neverMaster: ['n3'] },
    play(stage) {
      pausedAndAlone(stage);
      isReplacedUnseen(stage);
    },
    without: anySession,
  },
  {
    name: 'I29 a paused master is replaced, comes up as a standby, is made writable by hand, and its checkpointer is busy',
    why: 'its claim ends as a paused master, without a guard and without a proof of the hold',
    setting: { nodes: 3, names: '', neverMaster: ['n3'] },
    play(stage) {
      pausedAndAlone(stage);
      isStartedTwice(stage);
      stage.server('n1').checkpointerBusyUntil = stage.now + 90_000;
      stage.run(60_000);
      writesOn(stage, ['n2', 'n1'], 5000);
    },
    without: anySession,
  },
  {
    name: 'I29 the same, and no checkpointer is busy: its names ask for a receiver that is no node',
    why: 'no hold is set at all',
    setting: { nodes: 6, names: '', neverMaster: ['n3', 'n4', 'n5'] },
    play(stage) {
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
    name: 'I25 a paused master that is cut off is restarted twice',
    why: 'the second stop meets a claim under a proven hold, and no pause that counts',
    setting: { nodes: 3, names: '' },
    play(stage) {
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
    name: 'I25 a paused master that is cut off loses the session of its worker twice',
    why: 'its server was never down',
    setting: { nodes: 3, names: '' },
    play(stage) {
      pausedAndAlone(stage);
      for (let i = 0; i < 2; i++) {
        stage.endSessionOn('n1', 'n1');
        stage.run(60_000);
      }
      servesAfterCut(stage);
    },
  },
];
