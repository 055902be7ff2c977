/** Sync off: a paused master is started anew beside its successor, and its worker does not take that for a start (I29). */
import { writesOn } from './circumstances.js';
import { one, type Scenario, type Without } from './scenario.js';
import type { Stage } from './stage.js';
import { guardTrustsPause, pauses } from './unheld-pauses.js';

function pausedAndAlone(stage: Stage): void {
  pauses(stage);
  stage.run(5000);
  stage.isolate('n1');
  stage.run(40_000);
}

/** By a word that is true, and is taken back before n1 is started again. */
function isReplaced(stage: Stage): void {
  stage.run(8000);
  stage.server('n2').overruled = stage.row('n2').version;
  stage.untilMaster('n2', 30_000);
  stage.server('n2').overruled = null;
  stage.writeThrough('n2');
}

/** Clients have taken every connection, or a password was changed. They write only long after the start. */
function startsAndRefusesWorker(stage: Stage): void {
  const n1 = stage.server('n1');
  const accept = n1.accept.bind(n1);
  n1.accept = (connection, kind, database, answer) =>
    kind === 'client' || n1.life !== 'up' ? accept(connection, kind, database, answer) : answer('speaks');
  n1.start();
  stage.run(60_000);
  writesOn(stage, ['n2', 'n1'], 5000);
  n1.accept = accept;
}

const withoutEnd: Without = {
  rule: 'a pause stands for the lease of a server that takes no session for T only',
  replacements: [
    ...one('core/own-server/own-server.js', ' && !due(k, turn, role.since + failoverTimeMs(k.settings))', ''),
    ...guardTrustsPause,
  ],
  shows: /^S1: /,
};

export const unseenStarts: readonly Scenario[] = [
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
      stage.host('n1').stallWorker();
      stage.run(5000);
      stage.server('n1').stop(() => undefined);
      isReplaced(stage);
      stage.server('n1').start();
      stage.run(5000);
      stage.host('n1').resumeWorker();
      stage.run(60_000);
      writesOn(stage, ['n2', 'n1'], 5000);
    },
    without: {
      rule: 'a start that was missed is found by its time',
      replacements: one('core/roles/master.js', 'own.obs?.startedAt !== m.serverStartedAt', 'false'),
      shows: /^S1: /,
    },
  },
];
