/** Switchovers that somebody disturbs between the stop of the master and the votes of its target (I28). */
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
  rule: 'when a row goes out by which others may stand no pause counts until a later look',
  replacements: [
    ...one('core/lease/pause.js', 'k.pausedAt = inDoubt(k, k.registry.epoch)', ''),
    ...anyPause.replacements,
  ],
  shows: /S1/,
};

export const interruptedSwitchovers: readonly Scenario[] = [
  {
    name: 'I28 a supervisor starts the master again while its target is asked',
    why: 'it would take writes under the old lease which the target is then said to have',
    setting: { nodes: 3, names: '' },
    play(stage) {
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
    name: 'I28 the same, and the target never answers',
    why: 'others have taken that server for a standby that stays one',
    setting: { nodes: 5, names: '' },
    play(stage) {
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
    name: 'I28 a handover that is broken off leaves the master writable',
    why: 'the stop leaves a sign in the files that only a standby may start there',
    setting: { nodes: 3, names: '' },
    play(stage) {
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
    name: 'I25 a switchover asked for between two WAL receivers of its target',
    why: 'a standby that begins to use its slot ends its receiver and starts the next one seconds later: nothing is wrong with it',
    setting: { nodes: 3, names: '' },
    play(stage) {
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
        '!late && isStreamOnItsWay(k, turn, obs, names, since)',
        'false',
      ),
      shows: /n1 decides switchover-started/,
    },
  },
  {
    name: 'I29 a paused cluster, and the master is cut off when its target has the row that hands the place over',
    why: 'by that row the target may be promoted, and because of the pause the master would go on without its lease',
    setting: { nodes: 3, names: '' },
    play(stage) {
      paused(stage);
      askSwitchover(stage, 'n2');
      stage.until('n2 has the row', () => openRequest(stage.row('n2'))?.state === 'handing-over');
      stage.isolate('n1');
      stage.writeAll();
      stage.untilMaster('n2', 120_000);
      stage.run(10_000);
    },
    without: {
      // The second one is for a worker that writes such a row, the first one for who is started after that.
      rule: 'a row that gives the place away is no pause for the master',
      replacements: [
        ...one('core/lease/pause.js', 'handoverIn(registry) !== null || ', ''),
        ...pauseIsBelieved.replacements,
      ],
      shows: /S1/,
    },
  },
  {
    name: 'I21 a master that hands over is seen as a standby, its votes are reset, and the handover is called off',
    why: 'a standby has let go for good',
    setting: { nodes: 3, names: '' },
    play(stage) {
      stage.writeAll();
      const { server } = stage.host('n1');
      stage.at('n1', 'handing-over', () => stage.resetStream('n2'));
      // A supervisor starts it.
      stage.at('n1', 'handover-stopped', () => server.start());
      askSwitchover(stage, 'n2');
      stage.untilDecision('n1', 'handover-stopped');
      stage.until('n1 is up as a standby', () => server.life === 'up' && server.inRecovery);
      // n2 looks at everybody when it tries anew, 3 s after its first try.
      stage.run(3600);
      stage.cut('n1', ['n2', 'n3']);
      resetVotes(stage, 'n1', ['n2', 'n3']);
      if (!isStartedAsMaster(stage)) return;
      stage.until('n1 is the master again', () => server.writable, 5000);
      // Its guard ends the server when the lease is over.
      stage.host('n1').stallWorker();
      stage.run(20_000);
    },
    // Asked again in the freeze, that session is over in this play.
    without: { ...makesStandbyMaster(/S1/), replacements: remembersLetGo },
  },
  {
    name: 'I29 a worker dies as it ends the pause, and its server is cut off later',
    why: 'the row without a pause is on the others, who elect by it; the guard was told to stand down',
    setting: { nodes: 3, names: '' },
    play(stage) {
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
    name: 'I29 a worker dies in a pause as it gives the place away, and its server is cut off later',
    why: 'by that row its target may be promoted; the guard was told to stand down',
    setting: { nodes: 3, names: '' },
    play(stage) {
      paused(stage);
      stage.writeAll();
      const givesAway = (row: Registry) => openRequest(row)?.state === 'handing-over';
      // Before it hears that the row is written.
      onWrite(stage, 'n1', givesAway, () => stage.host('n1').stallWorker());
      askSwitchover(stage, 'n2');
      stage.until('the place is given away', () => givesAway(stage.row('n1')));
      workerDiesBeforeCut(stage);
    },
    without: pauseIsBelieved,
  },
  {
    name: 'I29 the same, and its worker lives and never hears that the row is written',
    why: 'it knows only the row before, by which the pause is on a majority',
    setting: { nodes: 3, names: '' },
    play(stage) {
      paused(stage);
      stage.writeAll();
      const givesAway = (row: Registry) => openRequest(row)?.state === 'handing-over';
      onWrite(stage, 'n1', givesAway, () => {
        isFull(stage, 'n1', 100_000);
        stage.endSessionOn('n1', 'n1');
      });
      askSwitchover(stage, 'n2');
      stage.until('n2 has the row', () => givesAway(stage.row('n2')));
      stage.isolate('n1');
      stage.run(120_000);
    },
    without: pauseIsBelieved,
  },
  {
    name: 'I29 the answer to the end of a pause is lost, and an operator pauses again before the worker looks',
    why: 'the new pause is on this server alone, and the others elect by the row between the two',
    setting: { nodes: 3, names: '' },
    play(stage) {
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
    name: 'I29 somebody sets a priority while the end of a pause is written, the worker dies, and its server is cut off',
    why: 'the end gets a later version than its worker expected, and the row of the priority still has the pause',
    setting: { nodes: 3, names: '', settings: { keepaliveTimeMs: 1000, leaseTtlMs: 2000 } },
    play(stage) {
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
    name: 'I29 the worker dies while it ends a pause, and the next one sees the row before',
    why: 'the commit outlives the session that wrote it, and the next worker knows of no doubt',
    setting: { nodes: 3, names: '', settings: { keepaliveTimeMs: 1000, leaseTtlMs: 2000 } },
    play(stage) {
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
    name: 'I29 the row that gives the place away was never written, and the master is cut off later',
    why: 'the pause goes on, and in a pause nobody would take the place of a master that is ended',
    setting: { nodes: 3, names: '' },
    play(stage) {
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
      rule: 'a pause in the place of a row in doubt counts',
      replacements: one('core/lease/pause.js', 'isDoubtOver(k, k.pausedAt.doubtedAt)', 'false'),
      shows: /n1 takes writes in the pause/,
    },
  },
];
