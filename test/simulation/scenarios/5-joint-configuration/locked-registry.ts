/** The registry of the master is locked, and its worker goes on by the row that it read last (I10, I29). */
import { handoverIn } from '../../../../src/core/model/plan.js';
import type { Registry } from '../../../../src/core/model/types.js';
import { withPause } from '../../model/planned-work.js';
import { one, type Scenario, type Without } from '../scenario.js';
import type { Stage } from '../stage.js';
import { alterStandbyNames, askSwitchover, onWrite, writeOften, writesOn } from '../steps/cluster.js';
import { takesNoStandby } from '../steps/streams.js';
import { withoutHoldAgain } from './emptied-standby-names.js';

/** The commit of such a row outlives its session, and an exclusive lock has queued up behind it. */
function lockedAfter(stage: Stage, isIt: (row: Registry) => boolean): void {
  const { recovery } = stage.server('n1');
  onWrite(stage, 'n1', isIt, () => {
    recovery.registryIsLocked = true;
    stage.cluster.world.after(0, () => stage.endSessionOn('n1', 'n1'));
  });
}

/** Long after, and its last commits have got to nobody. */
function diesUnderLock(stage: Stage, others: readonly string[]): void {
  stage.run(20_000);
  stage.isolate('n1');
  writeOften(stage, 'n1', 1000);
  stage.powerOff('n1');
  stage.server('n1').recovery.registryIsLocked = false;
  stage.untilAnyMaster(others);
}

const isBelieved: Without = {
  rule: 'after a write without an answer a row that is only remembered tells nothing',
  replacements: [
    ...one('core/links/local-cluster-state.js', '!(rowInDoubt &&', '!(false &&'),
    // The hold would come back once a standby shows that row; what was acknowledged until then is on the master alone.
    ...withoutHoldAgain,
  ],
  shows: /^S[1-4]: /,
};

export const lockedRegistry: readonly Scenario[] = [
  {
    name: 'I10 the answer to the row that switches sync on gets lost, and the registry is locked',
    why: 'by the row that was read last the hold is left over, and nobody has to wait',
    setting: { nodes: 3, names: '' },
    play(stage) {
      const n1 = stage.server('n1');
      stage.run(20_000);
      lockedAfter(stage, (row) => row.syncNeeded > 0);
      alterStandbyNames(stage, 'ANY 1 (n2, n3)');
      stage.until('the registry is locked', () => n1.recovery.registryIsLocked);
      diesUnderLock(stage, ['n2', 'n3']);
    },
    without: isBelieved,
  },
  {
    name: 'I10 the same with the row that leaves degraded',
    why: 'by the row that was read last no standby is asked',
    setting: { nodes: 2, witnesses: 1, names: 'ANY 1 (n1, n2)' },
    play(stage) {
      const { recovery } = stage.server('n1');
      const takesStandbys = takesNoStandby(stage.server('n1'));
      stage.untilDecision('n1', 'went-async');
      lockedAfter(stage, (row) => row.syncNeeded > 0);
      takesStandbys();
      stage.until('the registry is locked', () => recovery.registryIsLocked);
      diesUnderLock(stage, ['n2']);
    },
    without: isBelieved,
  },
  {
    name: 'I29 sync off: the same with the row of a switchover in a pause, then the worker dies before a cut',
    why: 'by the row that was read last nobody is promoted beside it, and its guard stands down',
    setting: { nodes: 3, names: '' },
    play(stage) {
      const n1 = stage.server('n1');
      const row = stage.row('n1');
      n1.writeRow(withPause({ ...row, version: row.version + 1 }, 'on'));
      stage.host('n1').hint();
      stage.run(20_000);
      lockedAfter(stage, (next) => handoverIn(next) !== null);
      askSwitchover(stage, 'n2');
      stage.until('the registry is locked', () => n1.recovery.registryIsLocked);
      stage.run(500);
      stage.host('n1').killWorker();
      stage.isolate('n1');
      writesOn(stage, ['n1', 'n2', 'n3'], 60_000, undefined, 200);
      n1.recovery.registryIsLocked = false;
    },
    without: isBelieved,
  },
  {
    name: 'I26 the registry is locked while sync is switched on',
    why: 'the change is abandoned, and commits must not wait for the end of that lock',
    setting: { nodes: 3, names: '' },
    play(stage) {
      const { recovery } = stage.server('n1');
      stage.run(20_000);
      stage.at('n1', 'sync-change', () => {
        recovery.registryIsLocked = true;
      });
      stage.configureStandbyNames('ANY 1 (n2, n3)');
      stage.untilDecided('n1', 'sync-change-abandoned');
      stage.writeThrough('n1');
      recovery.registryIsLocked = false;
    },
    without: {
      rule: 'a row that is remembered tells where every write was answered',
      replacements: one('core/links/local-cluster-state.js', 'writesRow(command) || ', ''),
      shows: /^L1: /,
    },
  },
];
