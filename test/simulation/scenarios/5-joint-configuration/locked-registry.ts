/** The master's registry is locked, so its worker goes by the cluster state that it read last (I10, I29). */
import { handoverIn } from '../../../../src/core/model/plan.js';
import type { Registry } from '../../../../src/core/model/types.js';
import { withPause } from '../../model/planned-work.js';
import { one, type Scenario, type Without } from '../scenario.js';
import type { Stage } from '../stage.js';
import { alterStandbyNames, askSwitchover, onWrite, writeOften, writesOn } from '../steps/cluster.js';
import { takesNoStandby } from '../steps/streams.js';
import { withoutHoldAgain } from './emptied-standby-names.js';

/** The commit of a matching cluster state outlives its session, and an exclusive lock is queued behind it. */
function lockedAfter(stage: Stage, isIt: (row: Registry) => boolean): void {
  const { recovery } = stage.server('n1');
  onWrite(stage, 'n1', isIt, () => {
    recovery.registryIsLocked = true;
    stage.cluster.world.after(0, () => stage.endSessionOn('n1', 'n1'));
  });
}

/** n1 dies much later, and no standby has its last commits. */
function diesUnderLock(stage: Stage, others: readonly string[]): void {
  stage.run(20_000);
  stage.isolate('n1');
  writeOften(stage, 'n1', 1000);
  stage.powerOff('n1');
  stage.server('n1').recovery.registryIsLocked = false;
  stage.untilAnyMaster(others);
}

const isBelieved: Without = {
  rule: 'after an unanswered write, a remembered cluster state is not trusted',
  replacements: [
    ...one('core/links/local-cluster-state.js', '!(clusterStateInDoubt &&', '!(false &&'),
    // The commit hold would return once a standby shows that cluster state. Commits acknowledged until then
    // are on the master alone.
    ...withoutHoldAgain,
  ],
  shows: /^S[1-4]: /,
};

export const lockedRegistry: readonly Scenario[] = [
  {
    name: 'I10 the answer to the write that switches sync on is lost, and the registry is locked',
    why: 'by the last cluster state that was read, the commit hold is a leftover and no commit has to wait',
    setting: { nodes: 3, names: '' },
    script(stage) {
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
    name: 'I10 the answer to the write that ends degraded mode is lost, and the registry is locked',
    why: 'by the last cluster state that was read, no standby has to confirm',
    setting: { nodes: 2, witnesses: 1, names: 'ANY 1 (n1, n2)' },
    script(stage) {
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
    name: 'I29 sync off: the answer to a handover in a pause is lost, the registry is locked, and the worker dies before a cut',
    why: 'by the last cluster state that was read, no other node is promoted, so the guard stands down',
    setting: { nodes: 3, names: '' },
    script(stage) {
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
    script(stage) {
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
      rule: 'a remembered cluster state is trusted if every write was answered',
      replacements: one('core/links/local-cluster-state.js', 'writesClusterState(command) || ', ''),
      shows: /^L1: /,
    },
  },
];
