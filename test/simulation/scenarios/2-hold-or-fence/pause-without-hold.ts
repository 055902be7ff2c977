/**
 * Sync off: a paused master restarts beside its successor. It must not go on without a guard under a commit
 * hold that is not in force (I4, I29).
 */

import { barmanStreams } from '../5-joint-configuration/changed-settings.js';
import type { Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { writesOn } from '../steps/cluster.js';
import { anyPause, anySession, pausedAndAlone, writePause } from '../steps/pauses.js';

const standbys = ['n2', 'n3'];

/**
 * The checkpointer of n1 is in a long fsync. Clients write only when more than T has passed since the start.
 */
function writesLongAfterStart(stage: Stage, meanwhile: () => void = () => undefined): void {
  const n1 = stage.server('n1');
  stage.until('n1 is up', () => n1.life === 'up');
  n1.checkpointerBusyUntil = stage.now + 60_000;
  meanwhile();
  stage.run(20_000);
  writesOn(stage, ['n2', 'n1'], 10_000);
}

/**
 * n1 loses power with a pause that no standby has. It comes back while fencing_command of n2 runs for 20 s.
 */
function bootsWhileFencing(stage: Stage, others: readonly string[]): void {
  stage.run(30_000);
  stage.writeThrough('n1');
  stage.cut('n1', others);
  writePause(stage, 'on');
  stage.host('n1').hint();
  stage.run(100);
  stage.powerOff('n1');
  stage.host('n2').hookMs = 20_000;
  stage.untilDecision('n2', 'nodes-frozen');
  stage.heal('n1');
  stage.bootServerFirst('n1');
}

/** Cuts n1 off again once the standbys have streamed the pause. */
function isCutAgain(stage: Stage, others: readonly string[]): void {
  stage.resetStream('n2');
  stage.run(13_000);
  stage.cut('n1', others);
}

export const pauseWithoutHold: readonly Scenario[] = [
  {
    name: 'I4 a pause is ended elsewhere while the master is down, and the master restarts with a busy checkpointer',
    why: 'its claim has no deadline and no guard, and the commit hold shows but does not block commits yet',
    setting: { nodes: 3, names: '' },
    script(stage) {
      pausedAndAlone(stage);
      stage.server('n1').stop(() => undefined);
      stage.run(8000);
      stage.server('n2').overruled = stage.row('n2').version;
      stage.untilMaster('n2', 5000);
      stage.server('n2').overruled = null;
      stage.writeThrough('n2');
      stage.server('n1').start();
      writesLongAfterStart(stage);
    },
    without: anyPause,
  },
  {
    name: 'I29 a master boots with a pause that no standby had, and the candidate receives that pause during fencing_command',
    why: 'the pause is then on a majority, but the election has decided without it',
    setting: { nodes: 3, names: '', neverMaster: ['n3'], settings: { fencingCommand: true } },
    script(stage) {
      bootsWhileFencing(stage, standbys);
      writesLongAfterStart(stage, () => isCutAgain(stage, standbys));
    },
    without: anySession,
  },
  {
    name: 'I29 a master with an external synchronous receiver boots with a pause, which the candidate receives during fencing_command',
    why: 'a claim with a deadline leaves those standby names alone, and the pause removes the deadline',
    setting: { nodes: 6, names: '', neverMaster: ['n3', 'n4', 'n5'], settings: { fencingCommand: true } },
    script(stage) {
      barmanStreams(stage);
      stage.configureStandbyNames('barman');
      const others = ['n2', 'n3', 'n4', 'n5'];
      bootsWhileFencing(stage, others);
      isCutAgain(stage, others);
      stage.untilMaster('n2');
      stage.run(20_000);
      writesOn(stage, ['n2', 'n1'], 10_000);
      stage.configureStandbyNames('');
    },
    without: anySession,
  },
];
