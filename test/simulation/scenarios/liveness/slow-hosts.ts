/** Elections on hosts that lack CPU time. */
import { starveHost } from '../../faults/process-faults.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { mustServe } from '../steps/cluster.js';
import { failoverMs, installed } from '../steps/permits.js';

/** The master's host is lost while the others are starved. The first promotion must last. */
function electsSlowly(stage: Stage): void {
  stage.run(20_000);
  const standbys = ['n2', 'n3'];
  const ends = standbys.map((name) => starveHost(stage.cluster, stage.host(name), 450));
  stage.powerOff('n1');
  const next = stage.untilAnyMaster(standbys, 150_000);
  stage.expectNotDecided('server-retired');
  stage.expect('commits wait for a standby', stage.row(next).syncNeeded === 1);
  mustServe(stage, 30_000);
  for (const end of ends) end();
}

export const slowHosts: readonly Scenario[] = [
  {
    name: 'L1 starved hosts elect a master',
    why: 'every round would run into the same timeouts',
    setting: installed(),
    script: electsSlowly,
    without: {
      rule: 'timeouts grow while slow hosts have no master',
      replacements: one('core/links/patience.js', 'return ms * k.patience.factor', 'return ms'),
      shows: /is master|commits wait for a standby|server-retired/,
    },
  },
  {
    name: 'L1 a promotion on a starved host takes longer than lease_ttl',
    why: 'each new master would lose its own vote, and be fenced',
    setting: installed(),
    script: electsSlowly,
    without: {
      rule: "each statement of a promotion renews the candidate's own vote",
      replacements: one('core/links/links.js', 'busy?.id === id &&', 'false &&'),
      shows: /is master|server-retired/,
    },
  },
  {
    name: 'I37 the worker of a master that starved hosts have just elected gets no CPU time for 2 T',
    why: 'its lease would lapse before it has a permit, and each new master would be fenced',
    setting: installed(),
    script(stage) {
      stage.run(20_000);
      const standbys = ['n2', 'n3'];
      const ends = standbys.map((name) => starveHost(stage.cluster, stage.host(name), 450));
      stage.powerOff('n1');
      const next = stage.untilAnyMaster(standbys, 150_000);
      const { incarnation } = stage.server(next);
      stage.run(1200);
      for (const end of ends) end();
      stage.host(next).stallWorker();
      stage.run(500);
      stage.host(next).stallWorker();
      stage.run(2 * failoverMs);
      stage.host(next).resumeWorker(true);
      mustServe(stage, 30_000);
      stage.expect('the new master keeps its server', stage.server(next).incarnation === incarnation);
    },
    without: {
      rule: 'the first permit rests on the polls of the election',
      replacements: one('core/election/new-master.js', 'k.safeNames !== null', 'false'),
      shows: /keeps its server/,
    },
  },
  {
    name: 'L1 the session that asks for the promotion ends before pg_promote',
    why: 'the candidate keeps a majority without its own vote, and would wait five minutes for nothing',
    // With a short lease, the vote runs out before the command does.
    setting: installed({
      nodes: 5,
      settings: { keepaliveTimeMs: 2000, keepaliveCount: 2, leaseTtlMs: 1000 },
    }),
    script(stage) {
      stage.run(20_000);
      const server = stage.server('n2');
      stage.at('n2', 'promoting', () => {
        server.answerMs = 3000;
        stage.cluster.world.after(100, () => {
          server.answerMs = 0;
        });
      });
      stage.server('n1').crash('kill -9');
      stage.untilDecision('n2', 'promoting');
      stage.untilDecision('n2', 'promotion-failed', 2 * failoverMs);
      mustServe(stage, 30_000);
    },
    without: {
      rule: 'a request to promote that the server does not show gets only T',
      replacements: one('core/election/promotion.js', 'isLost &&', 'false &&'),
      shows: /promotion-failed/,
    },
  },
];
