/** Sync off: a master that was fenced once and still has that mark, since its role may not take it away (I21). */
import { insistOnSwitchover, resetVotes, restartWorker, takesNobody, writesOn } from './circumstances.js';
import { one, type Scenario } from './scenario.js';
import type { Stage } from './stage.js';

const others = ['n3', 'n4', 'n5'];

/** n1 crashes and is elected again. Its worker has no right to reset pg_keeper.fenced, which the adapter puts up with. */
function leadsAgainWithItsMark(stage: Stage): void {
  const server = stage.server('n1');
  const alterSystem = server.alterSystem.bind(server);
  server.alterSystem = (change) => {
    if (change.fenced !== false || server.life !== 'up') alterSystem(change);
  };
  stage.host('n2').stallWorker();
  server.crash('kill -9');
  stage.untilDecision('n1', 'master-ready');
  stage.host('n2').resumeWorker();
  stage.run(40_000);
  stage.expect('n1 is master, and marked', stage.isMaster('n1') && server.configuration.fenced);
}

export const oldMarks: readonly Scenario[] = [
  {
    name: 'I21 a master with an old mark hands over, a supervisor starts its server, and the handover is called off',
    why: 'it passes for a standby that is fenced, and is started as the master again under its lease',
    setting: { nodes: 5, names: '', neverMaster: others },
    play(stage) {
      const server = stage.server('n1');
      leadsAgainWithItsMark(stage);
      stage.at('n1', 'handing-over', () => takesNobody(stage, 'n2', others));
      stage.at('n1', 'handover-stopped', () => {
        server.start();
        // In the second round of n2, shortly before n1 gives up on it.
        stage.cluster.world.after(3500, () => {
          stage.cut('n1', others);
          resetVotes(stage, 'n1', others);
          stage.at('n2', 'promoting', () => stage.cut('n1', 'n2'));
        });
      });
      insistOnSwitchover(stage, 'n2');
      try {
        writesOn(stage, ['n1', 'n2'], 20_000);
        stage.expectDecided('switchover-refused', 'n1');
      } finally {
        Reflect.deleteProperty(stage.server('n2'), 'accept');
        Reflect.deleteProperty(server, 'alterSystem');
        // The right is given, and the worker started again.
        restartWorker(stage);
      }
    },
    without: {
      rule: 'a master that has the mark of a fenced server does not hand over',
      replacements: one('core/handover/handover-target.js', 'if (obs.fenced)', 'if (false)'),
      shows: /^S[13]: /,
    },
  },
];
