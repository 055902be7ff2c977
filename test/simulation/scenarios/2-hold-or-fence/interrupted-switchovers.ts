/**
 * A switchover or the end of a pause is interrupted, for example between the stop of the master and the
 * target's election (I28, I29).
 */
import { openRequest, pauseOf } from '../../../../src/core/model/plan.js';
import type { Registry } from '../../../../src/core/model/types.js';
import { withPriority } from '../../model/planned-work.js';
import { one, type Scenario, type Without } from '../scenario.js';
import type { Stage } from '../stage.js';
import { askSwitchover, insistOnSwitchover, isFull, onWrite, resetVotes } from '../steps/cluster.js';
import { anyPause, paused, writePause } from '../steps/pauses.js';
import { remembersLetGo } from '../steps/removed-lease-waits.js';
import { isStartedAsMaster, makesStandbyMaster } from './cancelled-handovers.js';

function workerDiesBeforeCut(stage: Stage): void {
  stage.host('n1').killWorker();
  stage.run(500);
  stage.isolate('n1');
  stage.run(60_000);
}

const pauseIsBelieved: Without = {
  rule: 'after a worker sends a cluster state that allows elections, no pause counts until a later poll',
  replacements: [
    ...one('core/lease/pause.js', 'k.pausedAt = inDoubt(k, k.registry.epoch)', ''),
    ...anyPause.replacements,
  ],
  shows: /S1/,
};

export const interruptedSwitchovers: readonly Scenario[] = [
  {
    name: 'I28 a supervisor starts the old master again while the handover waits for its target',
    why: 'the server would accept writes under the lease that is being passed to the target',
    setting: { nodes: 3, names: '' },
    script(stage) {
      stage.writeAll();
      stage.at('n1', 'handover-stopped', () => {
        stage.server('n2').freeze();
        stage.server('n1').start();
      });
      askSwitchover(stage, 'n2');
      stage.untilDecision('n1', 'handover-stopped');
      stage.until('the server of n1 is up', () => stage.server('n1').life === 'up');
      stage.run(400);
      stage.expect('it came back as a standby', !stage.server('n1').writable);
      stage.server('n2').thaw();
      const master = stage.untilAnyMaster(['n1', 'n2', 'n3']);
      stage.writeThrough(master);
    },
  },
  {
    name: 'I28 a supervisor restarts the old master during a handover, and the target never answers',
    why: 'other nodes have seen that server as a standby, and assume that it stays one',
    setting: { nodes: 5, names: '' },
    script(stage) {
      const commit = stage.writeThrough('n1');
      stage.at('n1', 'handover-stopped', () => {
        stage.cut('n1', 'n2');
        stage.server('n1').start();
      });
      insistOnSwitchover(stage, 'n2');
      stage.expect('it is fenced', !isStartedAsMaster(stage));
      const master = stage.untilAnyMaster(['n1', 'n2', 'n3', 'n4', 'n5']);
      stage.expect('nothing is lost', stage.has(master, commit));
      stage.heal('n1', 'n2');
    },
    without: makesStandbyMaster(/it is fenced/),
  },
  {
    name: 'I28 a cancelled handover leaves the master writable',
    why: 'the stop leaves a marker in the files that lets the server start only as a standby',
    setting: { nodes: 3, names: '' },
    script(stage) {
      const { epoch } = stage.row('n1');
      stage.at('n1', 'handing-over', () => stage.stallStream('n2'));
      askSwitchover(stage, 'n2');
      stage.untilDecision('n1', 'handover-broken-off');
      stage.untilMaster('n1');
      stage.expect('under the same lease', stage.row('n1').epoch === epoch);
      stage.writeThrough('n1');
    },
  },
  {
    name: 'I25 a switchover is requested while its target is between two WAL receivers',
    why: 'a healthy standby that begins to use its slot ends its receiver, and starts the next one seconds later',
    setting: { nodes: 3, names: '' },
    script(stage) {
      stage.resetStream('n2');
      stage.run(2500);
      stage.expect('the target does not stream', stage.server('n2').recovery.receiver === null);
      askSwitchover(stage, 'n2');
      stage.untilDecision('n1', 'switchover-started');
      stage.expectNotDecided('switchover-refused');
    },
    without: {
      rule: 'a target that is about to stream again is waited for',
      replacements: one(
        'core/switchover/switchover-target.js',
        '!late && isStreamOnItsWay(k, turn, observation, names, since)',
        'false',
      ),
      shows: /n1 decides switchover-started/,
    },
  },
  {
    name: 'I29 a paused master is cut off just as its switchover target gets the cluster state of the handover',
    why: 'that cluster state lets the target be promoted, while the pause would let the master go on without its lease',
    setting: { nodes: 3, names: '' },
    script(stage) {
      paused(stage);
      askSwitchover(stage, 'n2');
      stage.until('n2 has the cluster state', () => openRequest(stage.row('n2'))?.state === 'handing-over');
      stage.isolate('n1');
      stage.writeAll();
      stage.untilMaster('n2', 120_000);
      stage.run(10_000);
    },
    without: {
      // The second replacement covers the worker that writes this cluster state. The first covers a worker
      // that starts later.
      rule: 'a cluster state with a handover does not count as a pause for the master',
      replacements: [
        ...one('core/lease/pause.js', 'handoverIn(registry) !== null || ', ''),
        ...pauseIsBelieved.replacements,
      ],
      shows: /S1/,
    },
  },
  {
    name: 'I21 a master in a handover is seen as a standby, its votes are reset, and the handover is cancelled',
    why: 'a candidate assumes that a standby has given up its lease for good',
    setting: { nodes: 3, names: '' },
    script(stage) {
      stage.writeAll();
      const { server } = stage.host('n1');
      stage.at('n1', 'handing-over', () => stage.resetStream('n2'));
      // A supervisor restarts the server.
      stage.at('n1', 'handover-stopped', () => server.start());
      askSwitchover(stage, 'n2');
      stage.untilDecision('n1', 'handover-stopped');
      stage.until('n1 is up as a standby', () => server.life === 'up' && server.inRecovery);
      // n2 polls every voter when it retries, 3 s after its first try.
      stage.run(3600);
      stage.cut('n1', ['n2', 'n3']);
      resetVotes(stage, 'n1', ['n2', 'n3']);
      if (!isStartedAsMaster(stage)) return;
      stage.until('n1 is the master again', () => server.writable, 5000);
      // The guard of n1 stops the server when the lease ends.
      stage.host('n1').stallWorker();
      stage.run(20_000);
    },
    // The core checks again while re-pointing, and in this scenario the session has ended by then.
    without: { ...makesStandbyMaster(/S1/), replacements: remembersLetGo },
  },
  {
    name: 'I29 a worker dies as it ends the pause, and its server is cut off later',
    why: 'the other nodes have the cluster state without the pause and elect by it, while the guard has stood down',
    setting: { nodes: 3, names: '' },
    script(stage) {
      paused(stage);
      stage.writeAll();
      writePause(stage, 'ending');
      stage.host('n1').hint();
      stage.until('the pause is over', () => pauseOf(stage.row('n1')) === null);
      workerDiesBeforeCut(stage);
    },
    without: pauseIsBelieved,
  },
  {
    name: 'I29 a worker dies as it starts a handover in a pause, and its server is cut off later',
    why: 'that cluster state lets the target be promoted, while the guard has stood down',
    setting: { nodes: 3, names: '' },
    script(stage) {
      paused(stage);
      stage.writeAll();
      const givesAway = (row: Registry) => openRequest(row)?.state === 'handing-over';
      // The worker hangs before it learns that the cluster state is written.
      onWrite(stage, 'n1', givesAway, () => stage.host('n1').stallWorker());
      askSwitchover(stage, 'n2');
      stage.until('the place is given away', () => givesAway(stage.row('n1')));
      workerDiesBeforeCut(stage);
    },
    without: pauseIsBelieved,
  },
  {
    name: 'I29 a worker starts a handover in a pause, and never learns that the cluster state was written',
    why: 'the worker knows only the previous cluster state, in which the pause is established',
    setting: { nodes: 3, names: '' },
    script(stage) {
      paused(stage);
      stage.writeAll();
      const givesAway = (row: Registry) => openRequest(row)?.state === 'handing-over';
      onWrite(stage, 'n1', givesAway, () => {
        isFull(stage, 'n1', 100_000);
        stage.endSessionOn('n1', 'n1');
      });
      askSwitchover(stage, 'n2');
      stage.until('n2 has the cluster state', () => givesAway(stage.row('n2')));
      stage.isolate('n1');
      stage.run(120_000);
    },
    without: pauseIsBelieved,
  },
  {
    name: 'I29 the answer to the end of a pause is lost, and an operator pauses again before the next poll',
    why: 'the new pause is on this server alone, and the others elect by the cluster state between the two pauses',
    setting: { nodes: 3, names: '' },
    script(stage) {
      paused(stage);
      stage.writeAll();
      writePause(stage, 'ending');
      onWrite(
        stage,
        'n1',
        (written) => pauseOf(written) === null,
        () => {
          isFull(stage, 'n1', 30);
          stage.endSessionOn('n1', 'n1');
        },
      );
      stage.host('n1').hint();
      const isOver = (name: string) => pauseOf(stage.row(name)) === null;
      stage.until('all have the end of the pause', () => ['n1', 'n2', 'n3'].every(isOver));
      stage.isolate('n1');
      writePause(stage, 'on');
      stage.run(120_000);
    },
    without: pauseIsBelieved,
  },
  {
    name: 'I29 an operator sets a priority while the end of a pause is written, the worker dies, and its server is cut off',
    why: 'the end of the pause gets a later version than the worker expected, and the version in between is still paused',
    setting: { nodes: 3, names: '', settings: { keepaliveTimeMs: 1000, leaseTtlMs: 2000 } },
    script(stage) {
      paused(stage);
      stage.writeAll();
      const server = stage.server('n1');
      server.diskMs = 700;
      writePause(stage, 'ending');
      stage.host('n1').hint();
      stage.until('the end of the pause is on its way', () => server.committing !== null);
      const row = stage.row('n1');
      server.writeRow(withPriority({ ...row, version: row.version + 1 }, 'n3', 50));
      const isOver = (written: Registry) => pauseOf(written) === null;
      onWrite(stage, 'n1', isOver, () => stage.host('n1').killWorker());
      stage.until('the pause is over', () => isOver(stage.row('n1')));
      server.diskMs = 0;
      stage.run(500);
      stage.isolate('n1');
      stage.run(60_000);
    },
    without: pauseIsBelieved,
  },
  {
    name: 'I29 a worker dies while it ends a pause, and the next worker reads the previous cluster state',
    why: 'the commit outlives the session that wrote it, and the next worker has no reason for doubt',
    setting: { nodes: 3, names: '', settings: { keepaliveTimeMs: 1000, leaseTtlMs: 2000 } },
    script(stage) {
      paused(stage);
      stage.writeAll();
      const host = stage.host('n1');
      host.server.diskMs = 300;
      writePause(stage, 'ending');
      host.hint();
      stage.until('the end of the pause is on its way', () => host.server.committing !== null);
      const isOver = (written: Registry) => pauseOf(written) === null;
      onWrite(stage, 'n1', isOver, () => {
        isFull(stage, 'n1', 100_000);
        stage.endSessionOn('n1', 'n1');
      });
      host.killWorker();
      stage.run(100);
      host.startWorker();
      stage.until('all know the end', () => ['n1', 'n2', 'n3'].every((name) => isOver(stage.row(name))));
      host.server.diskMs = 0;
      stage.isolate('n1');
      stage.run(60_000);
    },
    without: {
      rule: 'a pause that a worker has not seen before is in doubt',
      replacements: [
        ...anyPause.replacements,
        ...one('core/lease/pause.js', ' || k.pausedAt?.epoch !== epoch', ''),
        ...one('core/lease/pause.js', 'isDoubtOver(k, k.pausedAt.doubtedAt)', 'k.pausedAt?.epoch !== epoch'),
      ],
      shows: /S1/,
    },
  },
  {
    name: 'I29 the cluster state of a handover in a pause is never written, and the master is cut off later',
    why: 'the pause goes on, so no node would replace the master if it were fenced',
    setting: { nodes: 3, names: '' },
    script(stage) {
      paused(stage);
      stage.writeAll();
      const { server } = stage.host('n1');
      const writeRow = server.writeRow.bind(server);
      let done = false;
      server.writeRow = (row, basis) => {
        if (done || openRequest(row)?.state !== 'handing-over') return writeRow(row, basis);
        done = true;
        stage.endSessionOn('n1', 'n1');
        return server.end;
      };
      askSwitchover(stage, 'n2');
      stage.run(60_000);
      stage.isolate('n1');
      stage.run(60_000);
      stage.expect('n1 takes writes in the pause', stage.server('n1').writable);
    },
    without: {
      rule: 'a pause counts again once the doubt about a write is resolved',
      replacements: one('core/lease/pause.js', 'isDoubtOver(k, k.pausedAt.doubtedAt)', 'false'),
      shows: /n1 takes writes in the pause/,
    },
  },
];
