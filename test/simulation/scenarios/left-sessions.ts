/** Sync off: a session that its worker has lost stays on the voter, old and without the lock, while that worker takes the vote by a new one (I21). */
import type { ReasonCode } from '../../../src/core/reasons.js';
import { takesNobody, writesOn } from './circumstances.js';
import type { Scenario, Without } from './scenario.js';
import type { Stage } from './stage.js';
import { takesNoStandby } from './streams.js';

const others = ['n3', 'n4', 'n5'];

const without: Without = {
  rule: 'who takes a vote ends the sessions that it has left behind there',
  replacements: [],
  inModel(cluster) {
    for (const host of cluster.hosts) host.mistakes.add('left-sessions-stay');
  },
  shows: /^S1: /,
};

/** n1 is lost. For a moment what n2 sends is answered by resets, of which the voters hear nothing; it connects anew and is elected. */
function electedOnNewSessions(stage: Stage, until: ReasonCode): void {
  stage.at('n2', 'election-first', () => {
    stage.setPaths(['n2'], others, 'reject');
    stage.host('n3').stallWorker();
    stage.cluster.world.after(5, () => stage.setPaths(['n2'], others, 'up'));
  });
  stage.run(16_000);
  stage.server('n1').startFails = true;
  stage.server('n1').crash('kill -9');
  stage.untilDecision('n2', until);
}

/** Its side of the network hears nothing. The voters end the sessions that are in use, and find it dead. */
function losesItsVotes(stage: Stage): void {
  stage.cut('n2', ['n1', ...others]);
  stage.setPaths(others, ['n2'], 'reject');
  for (const name of others) {
    const server = stage.server(name);
    for (const session of [...server.locks.values()]) server.endSession(session, 'cut', 'ended by the voter');
    stage.resetStream(name);
  }
}

export const leftSessions: readonly Scenario[] = [
  {
    name: 'I21 the sessions of a candidate are reset on its side, it is promoted by new ones, and those are reset on the voters',
    why: 'the ones that it left behind are old, without the lock, and were used just now',
    setting: { nodes: 5, names: '', neverMaster: ['n4', 'n5'] },
    play(stage) {
      stage.at('n2', 'promoting', () => {
        losesItsVotes(stage);
        stage.host('n3').resumeWorker();
      });
      electedOnNewSessions(stage, 'promoted');
      writesOn(stage, ['n2', 'n3'], 30_000);
      stage.server('n1').startFails = false;
    },
    without,
  },
  {
    name: 'I21 the same when it has just become master',
    why: 'it is no rival any more, and passes for a master that has let go',
    setting: { nodes: 5, names: '', neverMaster: ['n4', 'n5'] },
    play(stage) {
      stage.at('n2', 'promoting', () => stage.host('n3').resumeWorker());
      electedOnNewSessions(stage, 'master-ready');
      writesOn(stage, ['n2'], 400);
      stage.setPaths(['n3'], ['n2'], 'reject');
      stage.endSessionOn('n2', 'n3');
      stage.run(1);
      losesItsVotes(stage);
      writesOn(stage, ['n2', 'n3'], 30_000);
      stage.server('n1').startFails = false;
    },
    without,
  },
  {
    name: 'I21 a master takes the vote of a stray back by a new session, leaves others theirs, and the new one is reset',
    why: 'the session that it left behind on that stray is old, without the lock, and was used just now',
    setting: { nodes: 5, names: '', neverMaster: ['n3', 'n4', 'n5'] },
    play(stage) {
      const { server } = stage.host('n1');
      const holder = (voter: string) => [...stage.server(voter).locks.values()][0]?.owner;
      stage.writeAll();
      takesNobody(stage, 'n1');
      stage.run(19_700);
      const takesStandbys = takesNoStandby(server);
      try {
        stage.until('n1 leaves n3 its vote', () => holder('n3') !== 'n1');
        const takenBackAt = stage.now + 5000;
        stage.run(1500);
        stage.untilDecision('n2', 'master-suspected');
        stage.run(50);
        stage.host('n2').stallWorker();
        stage.run(Math.max(0, takenBackAt - 20 - stage.now));
        stage.setPaths(['n1'], ['n2', 'n3'], 'reject');
        stage.run(25);
        stage.setPaths(['n1'], ['n2', 'n3'], 'up');
        stage.until('n1 leaves n4 and n5', () => holder('n4') !== 'n1' && holder('n5') !== 'n1', 2000);
        stage.run(10);
        stage.cut('n1', ['n2', ...others]);
        for (const name of ['n2', 'n3'])
          for (const session of [...stage.server(name).locks.values()])
            stage.server(name).endSession(session, 'cut', 'ended by the voter');
        stage.host('n2').resumeWorker();
        writesOn(stage, ['n1', 'n2'], 20_000);
      } finally {
        takesStandbys();
        Reflect.deleteProperty(server, 'accept');
      }
    },
    without,
  },
];
